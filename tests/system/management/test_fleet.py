"""Settings as code, summaries and rolling updates on several gateways."""

import contextlib
import json
import threading
import tomllib
from pathlib import Path

import pytest

from gateway.appliance.updates.update_history import CONFIRMED, ROLLED_BACK, Version, read_history
from gateway.broker.store.db.migrations import MIGRATIONS, SCHEMA
from tests.support.appliance.root_service import commands
from tests.support.appliance.signed_bundles import bundle, needs_rauc
from tests.support.process.command import Forebay, Result
from tests.support.process.harness import free_port
from tests.support.process.managed_gateway import PASSWORD, Managed, managed
from tests.support.process.waiting import wait_for

UPLINK = """
[[uplink]]
name = "cloud"
addresses = ["mqtt://127.0.0.1:{port}"]
client_id = "{id}"
user = "admin"
password = "{password}"
rules = [{{ direction = "out", filter = "line/#" }}]
"""


def log_in(forebay: Forebay, gateway: Managed, name: str) -> Managed:
    assert forebay(*gateway.login(name, "--setup-code", gateway.code), stdin=PASSWORD.encode()).code == 0
    return gateway


def test_three_gateways_follow_one_file(forebay: Forebay, tmp_path: Path) -> None:
    def on(names: str, *words: str, stdin: bytes = b"") -> Result:
        return forebay("--gateway", names, *words, stdin=stdin)

    def apply(text: str, *more: str, names: str = "line-*") -> Result:
        (tmp_path / "other.toml").write_text(text)
        return on(names, "config", "apply", "other.toml", "--yes", *more)

    def refused(text: str) -> str:
        before = settings()
        code, _, err = apply(text)
        assert code and settings() == before, err
        return err

    def settings() -> list[str]:
        return [one.system.config.read_text() + one.system.places.access.read_text() for one in lines]

    with contextlib.ExitStack() as stack:
        lines = [log_in(forebay, stack.enter_context(managed(with_root_service=False)), f"line-{n}") for n in (1, 2, 3)]
        assert on("line-1", "config", "set", "mqtt.max_inflight=77", "alarms.offline_after=1h").code == 0
        assert on("line-1", "acl", "deny", "write", "recipe/#", "--user", "plc").code == 0
        assert on("line-1", "user", "role", "plc", "device").code == 0
        assert on("line-1", "config", "export", "--out", "plant.toml").code == 0
        assert on("line-*", "config", "diff", "plant.toml").code == 1
        before = settings()
        assert on("line-*", "config", "apply", "plant.toml", stdin=b"n\n").code == 1 and settings() == before
        code, out, err = on("line-*", "config", "apply", "plant.toml", stdin=b"y\n")
        assert code == 0 and "+ mqtt.max_inflight = 77" in out and "line-3: saved and applied" in out, err
        assert on("line-*", "config", "diff", "plant.toml").code == 0
        assert on("line-3", "config", "get", "mqtt.max_inflight").out == "77\n"
        assert on("line-3", "acl", "check", "write", "recipe/1", "--user", "plc").code == 1

        assert on("line-2", "config", "set", "mqtt.max_inflight=5").code == 0
        code, out, _ = on("line-*", "config", "diff", "plant.toml")
        assert (code, out.split("== ")[2]) == (1, "line-2 ==\n- mqtt.max_inflight = 5\n+ mqtt.max_inflight = 77\n")

        good, port = "mqtt.max_inflight = 9\naccess.roles.new = 'device'\n", lines[0].broker.port
        assert "unknown key" in refused(f"{good}mqtt.max_inflite = 1")
        assert "no admin" in refused(f"{good}access.roles.admin = 'device'")
        assert "line-3: " in refused(f"{good}listeners.ws = ['127.0.0.1:{lines[2].https}']")
        assert "the client id same" in refused(good + UPLINK.format(port=port, id="same", password="x"))
        assert "has none" in refused(good + UPLINK.format(port=port, id="{gateway}", password="***"))

        code, out, err = apply(UPLINK.format(port=port, id="{gateway}", password=PASSWORD), names="line-[23]")
        assert code == 0 and PASSWORD not in out + err + on("line-2", "config", "export").out
        wait_for(lambda: "uplink" not in on("line-*", "status", "--summary").out)
        code, _, err = apply(UPLINK.format(port=free_port(), id="{gateway}", password="***"), "--wait=0", names="*[23]")
        assert code == 1 and "line-2: not healthy afterwards: the broker cloud" in err and "not changed: line-3" in err
        kept = tomllib.loads(lines[2].system.config.read_text())["uplink"][0]
        assert (kept["addresses"], kept["client_id"]) == ([f"mqtt://127.0.0.1:{port}"], "line-3")

        assert "cannot share one file" in on("line-*", "backup", "same.backup").err
        lines[1].broker.sigterm()
        assert "line-2: https://" in refused(good)
        code, out, _ = on("*", "status", "--summary")
        rows = out.splitlines()[1:]
        assert code == 3 and [row.split()[0] for row in rows] == ["line-1", "line-2", "line-3"]
        assert ["failed: " in row for row in rows] == [False, True, False]
        assert json.loads(on("*-1", "status", "--summary", "--json").out)["line-1"]["result"]["problems"] == []


@needs_rauc
def test_rolling_update_stops_at_a_rollback(
    gateway: Managed, forebay: Forebay, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("gateway.cli.system.update.POLL_S", 0.1)

    def boot(one: Managed, outcome: str) -> None:
        wait_for(lambda: any("reboot" in line for line in commands(one.system)))
        (state,) = one.system.root.rglob("state.json")
        history = read_history(state.parent)
        history.end("1.3.0", outcome, "as the test wishes", "now")
        history.write()

    with managed() as second:
        log_in(forebay, second, "two")
        assert forebay(*second.login("three", "--user", "admin"), stdin=PASSWORD.encode()).code == 0
        boots = [threading.Thread(target=boot, args=one) for one in ((gateway, CONFIRMED), (second, ROLLED_BACK))]
        for name, one, thread in zip(("gw", "two"), (gateway, second), boots, strict=True):
            bundle(tmp_path / f"{name}.raucb", one.keys, Version("1.3.0", SCHEMA, MIGRATIONS[-1][1]))
            thread.start()
        code, out, err = forebay("--gateway", "gw,two,three", "update", "install", "{gateway}.raucb", "--rolling")
        for thread in boots:
            thread.join()
    assert code == 1 and "gw: version 1.3.0 is confirmed and healthy\ntwo: " in out, err
    assert "two: version 1.3.0: rolled back" in err and "not changed: three" in err
