"""``forebay token``."""

import json
from pathlib import Path

from gateway.common.auth.tokens import Tokens
from tests.support.process.command import Forebay


def test_tokens_are_added_listed_and_revoked(forebay: Forebay, tmp_path: Path) -> None:
    data = ("--data-dir", str(tmp_path / "data"))
    code, out, err = forebay("token", "add", "ann", "--role", "operator", *data)
    assert code == 0
    assert "http.listen_tls" in err
    holder = Tokens(tmp_path / "data" / "tokens").holder(out.strip())
    assert (holder.name, holder.role) == ("ann", "operator")
    told = json.loads(forebay("token", "add", "monitor", "--json", *data).out)
    assert Tokens(tmp_path / "data" / "tokens").holder(told["token"])[:2] == ("monitor", told["role"])
    assert forebay("token", "list", *data).out == "ann (operator)\nmonitor (read-only)\n"
    shown = forebay("token", "list", "--json", *data)
    assert json.loads(shown.out)[0] == {"name": "ann", "role": "operator"}
    assert out.strip() not in shown.out
    assert forebay("token", "revoke", "ann", *data) == (0, "ann: revoked\n", "")
    assert forebay("token", "list", *data).out == "monitor (read-only)\n"


def test_failures_give_a_one_line_error(forebay: Forebay, tmp_path: Path) -> None:
    data = ("--data-dir", str(tmp_path / "data"))
    for command, expected in ((("revoke", "ann"), 1), (("add", "ann", "--role", "root"), 2), (("add", "a:b"), 2)):
        code, out, err = forebay("token", *command, *data)
        assert (code, out) == (expected, ""), command
        assert err.startswith("forebay: ") and err.count("\n") == 1
    (tmp_path / "data" / "tokens").write_text("rubbish\n")
    code, out, err = forebay("token", "list", *data)
    assert (code, out) == (0, "")
    assert "line 1: not NAME:ROLE:HASH" in err
