"""The health check against a real broker."""

import contextlib
import json
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from gateway.appliance.updates.health import UnhealthyError, round_trip, wait_for_health
from gateway.broker.net.control import elsewhere, listen
from gateway.broker_access.control_client import ask
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.process.harness import Broker
from tests.system.disks import MIB, fill, small_disk

pytestmark = pytest.mark.slow


def control(folder: Path) -> Path:
    return folder / "control.sock"


def test_running_gateway_passes_the_health_check(tmp_path: Path) -> None:
    data = tmp_path / "data"
    with Broker(data) as broker, Wire.connect(broker.port, "collector") as wire:
        wire.subscribe("#", qos=1)
        for _ in range(2):
            assert wait_for_health(control(data), 0) == ""
        with Wire.connect(broker.port, "machine") as machine:
            machine.publish_done("t", b"seen", qos=1)
        assert wire.expect(mqtt.PUBLISH)["payload"] == b"seen"  # and nothing of the round trips before
        assert [row["client_id"] for row in ask(control(data), {"cmd": "sessions"})] == ["collector"]
        assert ask(control(data), {"cmd": "status"})["store"]["commits"] > 0


def test_health_check_is_no_destination_of_the_report(tmp_path: Path) -> None:
    """Otherwise the time between two updates would be a gap, and raise an alarm."""
    data = tmp_path / "data"
    with Broker(data):
        for _ in range(2):
            round_trip(control(data))
        command = [sys.executable, "-m", "gateway", "report", "--json", "--data-dir", data]
        report = json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=False).stdout)
    assert (report["destinations"], report["gaps"]) == ([], [])


def test_acl_and_users_do_not_block_the_health_check(tmp_path: Path) -> None:
    """The check needs no user, because access to the control socket grants full control."""
    data = tmp_path / "data"
    settings = {"allow_anonymous": "false", "acl": "allow write a/#"}
    with Broker(data, settings=settings):
        assert wait_for_health(control(data), 0) == ""


def test_health_check_fails_if_no_broker_is_running(tmp_path: Path) -> None:
    with pytest.raises(UnhealthyError, match="the broker is not running"):
        round_trip(control(tmp_path))
    assert "is not running" in wait_for_health(control(tmp_path), 0.01)


def test_health_check_waits_for_a_starting_broker(tmp_path: Path) -> None:
    broker = Broker(tmp_path / "data")
    broker.start(wait=False)
    try:
        assert wait_for_health(control(tmp_path / "data"), 30) == ""
    finally:
        broker.kill9()


def test_health_check_fails_if_the_broker_process_is_suspended(tmp_path: Path) -> None:
    with Broker(tmp_path / "data") as broker:
        os.kill(broker.pid, signal.SIGSTOP)
        try:
            with pytest.raises(UnhealthyError, match=r"does not answer within 0\.2 s"):
                round_trip(control(tmp_path / "data"), 0.2)
        finally:
            os.kill(broker.pid, signal.SIGCONT)


def test_health_check_fails_on_a_full_disk(tmp_path: Path) -> None:
    with small_disk(tmp_path / "data", 16 * MIB) as data, Broker(data, {"store.min_free_bytes": "1MiB"}):
        assert wait_for_health(control(data), 0) == ""
        (data / "forebay.db.spare").unlink(missing_ok=True)
        fill(data / "ballast")
        with pytest.raises(UnhealthyError, match=r"answer within 2 s|\(0x97\)"):
            round_trip(control(data), 2)


def test_health_check_fails_if_the_data_folder_is_not_writable(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The control socket is then at its fallback path, and acknowledged messages are not stored."""
    monkeypatch.setenv("RUNTIME_DIRECTORY", str(tmp_path))
    with contextlib.closing(listen(elsewhere(control(tmp_path / "data")))):
        assert wait_for_health(control(tmp_path / "data"), 0) == f"the broker cannot write to {tmp_path}/data"
