"""The stacks in the support bundle of a real broker."""

import json
import signal
import stat
import zipfile
from pathlib import Path
from typing import Any

from gateway.broker_access.control_client import ask
from gateway.common.control.stacks import SOCKET, stacks
from tests.support.process.command import Forebay
from tests.support.process.harness import Broker, running_first
from tests.support.process.waiting import wait_for

HANGS_ON_A_SIGNAL = """
import signal

def spin(*_):
    password = "local-secret"
    print("spinning", flush=True)
    while True:
        pass

signal.signal(signal.SIGUSR2, spin)
"""


def bundled_stacks(forebay: Forebay, broker: Broker, file: Path) -> Any:
    result = forebay("support-bundle", str(file), "--data-dir", str(broker.data_dir))
    assert result.code == 0, result
    with zipfile.ZipFile(file) as archive:
        return json.loads(archive.read("stacks.json"))


def test_the_bundle_has_the_threads_and_tasks_or_says_why_not(forebay: Forebay, tmp_path: Path) -> None:
    with Broker(tmp_path / "data") as broker:
        assert stat.S_IMODE((broker.data_dir / SOCKET).stat().st_mode) == 0o600
        found = bundled_stacks(forebay, broker, tmp_path / "running.zip")
        assert {"MainThread", "stacks"} < {thread["name"] for thread in found["threads"]}
        assert any(task["frames"][-1].endswith(" in Broker.serve") for task in found["tasks"])
        assert broker.sigterm() == 0
    assert not (broker.data_dir / SOCKET).exists()
    assert "no broker is running" in bundled_stacks(forebay, broker, tmp_path / "stopped.zip")["error"]


def test_a_loop_that_hangs_shows_its_place_and_no_value(tmp_path: Path) -> None:
    with Broker(tmp_path / "data", env=running_first(tmp_path, HANGS_ON_A_SIGNAL)) as broker:
        assert broker.process is not None
        broker.process.send_signal(signal.SIGUSR2)
        wait_for(lambda: "spinning" in broker.log())
        found = ask(broker.data_dir / SOCKET, stacks.call())
    main = found["threads"][0]
    assert main["name"] == "MainThread" and main["frames"][0].endswith(" in spin")
    assert found["tasks"] and "local-secret" not in json.dumps(found)


def test_the_broker_runs_without_the_socket(forebay: Forebay, tmp_path: Path) -> None:
    (tmp_path / "data" / SOCKET).mkdir(parents=True)
    with Broker(tmp_path / "data") as broker:
        assert "a support bundle will have no stacks" in broker.log()
        assert SOCKET in bundled_stacks(forebay, broker, tmp_path / "bundle.zip")["error"]
