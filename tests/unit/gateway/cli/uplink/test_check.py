"""``forebay uplink test`` reports each successful step and the one that fails."""

import json
from pathlib import Path

from tests.support.process.command import Forebay
from tests.support.process.harness import Broker, free_port


def settings(tmp_path: Path, *addresses: str, **keys: object) -> tuple[str, str]:
    """Return command options that configure an uplink named "far" with these addresses."""
    rules = [{"direction": "out", "filter": "#"}]
    row = {"name": "far", "addresses": list(addresses), "rules": rules, **keys}
    return "--set", f"uplink={json.dumps([row])}"


def test_uplink_test_reports_every_step_as_ok(forebay: Forebay, tmp_path: Path) -> None:
    with Broker(tmp_path / "far") as far:
        for version in ("5", "3.1.1"):
            options = settings(tmp_path, f"mqtt://127.0.0.1:{far.port}", version=version, status_topics="both")
            code, out, err = forebay("uplink", "test", "far", *options)
            assert (code, err) == (0, "")
            first, *lines = out.splitlines()
            assert first == f"mqtt://127.0.0.1:{far.port} (not encrypted)"
            assert [line.split()[:2] for line in lines] == [
                [step, "ok"] for step in ("DNS", "TCP", "CONNECT", "SUBSCRIBE", "PUBLISH", "heartbeat", "status")
            ]


def test_every_address_is_tried_and_the_step_that_fails_is_named(forebay: Forebay, tmp_path: Path) -> None:
    with Broker(tmp_path / "far", {"allow_anonymous": "false"}) as far:
        nobody = free_port()
        options = settings(tmp_path, f"mqtt://127.0.0.1:{nobody}", f"mqtt://127.0.0.1:{far.port}")
        code, out, _ = forebay("uplink", "test", "far", *options)
        assert code == 1
        assert f"  TCP        FAILED  127.0.0.1 port {nobody}: Connection refused" in out
        assert "  CONNECT    FAILED  not authorized (0x87)" in out
        code, out, _ = forebay("uplink", "test", "far", "--json", *options)
        found = json.loads(out)
        assert code == 1
        assert [(one["works"], one["failed"]) for one in found] == [(False, "TCP"), (False, "CONNECT")]
        assert [step["step"] for step in found[1]["steps"]] == ["DNS", "TCP"]


def test_unknown_uplink_name_is_an_error(forebay: Forebay, tmp_path: Path) -> None:
    code, out, err = forebay("uplink", "test", "other", *settings(tmp_path, "mqtt://h"))
    assert (code, out, err) == (2, "", "forebay: other: no such uplink; forebay uplink list shows them\n")
