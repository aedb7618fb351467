"""``forebay demo`` fails on a loss, and leaves nothing behind. tests/system/install/test_readme.py has a good run."""

import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from gateway.cli.demo import outage
from gateway.cli.demo.process import environment
from tests.support.process.command import Forebay
from tests.support.process.harness import gateway_root
from tests.unit.gateway.cli.conftest import forebay as forebay


@pytest.mark.slow
def test_demo_fails_if_the_store_loses_one_message(
    forebay: Forebay, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    for name in ("_VALUES_ONLINE", "_VALUES_OFFLINE", "_VALUES_AFTER_CRASH"):
        monkeypatch.setattr(outage, name, 100)
    start, run, demos = outage.DemoGateway.start, outage.Demo.run, []

    def remember_and_run(demo: outage.Demo, is_plotted: bool):
        demos.append(demo)
        return run(demo)

    async def start_and_lose_one(gateway: outage.DemoGateway) -> None:
        await start(gateway)
        if gateway.backlog("historian"):  # after the crash
            rows = await gateway.command("queue", "peek", "historian", "--count", "1000")
            # The queue also has messages that were collected just before the crash, and ones that their device repeats.
            tally = demos[0].tallies[outage.PLAIN]
            only_queued = tally.acknowledged.keys() - {key for key, _ in tally.deliveries}
            plain = [row for row in rows if row["topic"].startswith("line/")]
            victim = next(row for row in plain if (row["topic"].split("/")[1], int(row["payload"])) in only_queued)
            await gateway.command("queue", "drop", "historian", "--position", str(victim["position"]), "--yes")

    monkeypatch.setattr(outage.Demo, "run", remember_and_run)
    monkeypatch.setattr(outage.DemoGateway, "start", start_and_lose_one)
    code, out, _ = forebay("demo", "--json")
    result = json.loads(out)
    assert (code, result["passed"]) == (1, False)
    assert {kind: counts["lost"] for kind, counts in result["devices"].items()} == {"plain MQTT": 1, "Sparkplug": 0}
    assert list(tmp_path.iterdir()) == []


@pytest.mark.slow
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_signal_ends_the_gateway_and_removes_its_folder(tmp_path: Path, number: signal.Signals) -> None:
    env = {**os.environ, "PYTHONPATH": str(gateway_root()), "TMPDIR": str(tmp_path)}
    with subprocess.Popen([sys.executable, "-P", "-m", "gateway", "demo"], env=env, stdout=subprocess.PIPE) as demo:
        assert demo.stdout.readline().startswith(b"1. ")
        tasks = Path(f"/proc/{demo.pid}/task")
        (gateway,) = [pid for task in tasks.iterdir() for pid in (task / "children").read_text().split()]
        demo.send_signal(number)
        assert demo.wait(60) == 128 + number
    assert not Path("/proc", gateway).exists()
    assert list(tmp_path.iterdir()) == []


def test_small_temporary_folder_is_refused_before_the_store_evicts(
    forebay: Forebay, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    small = shutil.disk_usage(tmp_path)._replace(free=64 << 20)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: small)
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    code, out, err = forebay("demo")
    assert (code, out) == (1, "") and f"{tmp_path} has 64 MiB free" in err and "TMPDIR" in err
    assert list(tmp_path.iterdir()) == []


def test_gateway_inherits_no_settings_state_or_sockets(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    names = ("FOREBAY_CONFIG", "FOREBAY_DATA_DIR", "MQTT_BUFFERED_IDLE_FLUSH_MS", "NOTIFY_SOCKET", "LISTEN_FDS")
    for name in names:
        monkeypatch.setenv(name, "1")
    found = environment(tmp_path)
    assert not found.keys() & set(names)
    assert found["XDG_STATE_HOME"] == found["XDG_CONFIG_HOME"] == str(tmp_path)
