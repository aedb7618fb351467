"""The broker under a systemd-like supervisor: readiness, watchdog, and sockets that stay open across restarts."""

import contextlib
import os
import signal
import socket
import sys
from pathlib import Path

import pytest

from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.process.harness import REPO, build_c, free_port, gateway_root
from tests.support.process.supervisor import Supervisor
from tests.system.install.clients import FOREVER, Knocking, Queue

WATCHDOG_S = 8.0  # longer than a busy machine keeps a process that is alive from saying so


def supervised(
    folder: Path, port: int, *more: str, watchdog_s: float = 0.0, env: dict[str, str] | None = None
) -> Supervisor:
    line = [sys.executable, "-m", "gateway", "run", "--listen", f"127.0.0.1:{port}", *more]
    line += ["--data-dir", str(folder / "data")]
    path = {"PYTHONPATH": os.pathsep.join([str(gateway_root()), str(REPO)]), **(env or {})}
    handed = [("forebay.socket", ("127.0.0.1", port))]
    return Supervisor(folder, lambda: line, handed, path, watchdog_s)


@pytest.fixture
def port() -> int:
    return free_port()


@pytest.fixture
def queue(port: int) -> Queue:
    return Queue(port)


def test_broker_notifies_systemd_when_it_is_ready_and_when_it_stops(tmp_path: Path, port: int) -> None:
    with supervised(tmp_path, port) as unit:
        Wire.connect(port).close()
        assert unit.messages == ["READY=1", f"STATUS=listening on 127.0.0.1:{port}"]
        unit.restart()
        assert unit.messages[2:] == ["STOPPING=1", "STATUS=stopping", *unit.messages[:2]]
        assert unit.endings == [0]


def test_a_reload_is_reported_to_systemd_and_ends_with_ready(tmp_path: Path, port: int) -> None:
    config = tmp_path / "forebay.toml"
    config.write_text("")
    with supervised(tmp_path, port, "--config", str(config)) as unit:
        for text, said in (("", "STATUS=reloaded"), ("listen = 5", "STATUS=not reloaded: ")):
            config.write_text(text)
            unit.messages.clear()
            os.kill(unit.pid, signal.SIGHUP)
            unit.wait_for(lambda: len(unit.messages) == 4, "says nothing of the reload")
            assert unit.messages[0] == "RELOADING=1"
            assert unit.messages[1].startswith("MONOTONIC_USEC=")
            assert unit.messages[2] == "READY=1"
            assert unit.messages[3].startswith(said)
        Wire.connect(port).close()


def test_status_page_does_not_notify_systemd(tmp_path: Path, port: int) -> None:
    page = free_port()
    with supervised(tmp_path, port, "--set", f"http.listen=127.0.0.1:{page}", watchdog_s=WATCHDOG_S) as unit:
        unit.wait_for(lambda: served(page), "no status page")
        unit.wait_for(lambda: unit.messages.count("WATCHDOG=1") >= 3, "nobody feeds the watchdog")
        assert not [message for message in unit.messages if message.startswith("not from")]


def served(port: int) -> bool:
    with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port), 1):
        return True
    return False


def test_watchdog_kills_a_frozen_process_without_message_loss(tmp_path: Path, port: int, queue: Queue) -> None:
    with supervised(tmp_path, port, watchdog_s=WATCHDOG_S) as unit:
        queue.open()
        queue.publish(b"before")
        os.kill(unit.pid, signal.SIGSTOP)
        unit.wait_for(lambda: unit.starts == 2, "is left frozen")
        unit.wait_ready()
        queue.publish(b"after")
        queue.check()
        assert unit.endings == [-signal.SIGKILL]  # a stopped process does not take the SIGABRT


def test_watchdog_kills_a_hung_event_loop(tmp_path: Path, port: int) -> None:
    """The store's thread still responds, but the event loop hangs."""
    (tmp_path / "spin").mkdir()
    (tmp_path / "spin" / "sitecustomize.py").write_text(SPIN)
    flag = tmp_path / "flag"
    path = os.pathsep.join([str(tmp_path / "spin"), str(gateway_root()), str(REPO)])
    with supervised(tmp_path, port, watchdog_s=WATCHDOG_S, env={"PYTHONPATH": path, "SPIN": str(flag)}) as unit:
        flag.touch()
        os.kill(unit.pid, signal.SIGHUP)
        unit.wait_for(lambda: unit.starts == 2, "is left spinning")
        unit.wait_ready()
        assert unit.endings == [-signal.SIGABRT]
        assert "in spin" in unit.log(), "the stacks are not in the log"


SPIN = """
import os, pathlib, time
import gateway.common.settings.table
def spin(self, reload=gateway.common.settings.table.Settings.reload):
    flag = pathlib.Path(os.environ["SPIN"])
    if flag.exists():
        flag.unlink()
        while True:
            time.sleep(1)
    return reload(self)
gateway.common.settings.table.Settings.reload = spin
"""


def test_watchdog_kills_a_broker_with_a_hung_disk(tmp_path: Path, port: int, queue: Queue) -> None:
    """The event loop keeps running, but the commit thread hangs."""
    library = build_c(REPO / "tests/system/hang.c", tmp_path / "hang.so", "-shared", "-fPIC")
    flag = tmp_path / "hangs"
    env = {"LD_PRELOAD": str(library), "HANG": str(flag)}
    with supervised(tmp_path, port, watchdog_s=WATCHDOG_S, env=env) as unit:
        queue.open()
        queue.publish(b"before")
        with Wire.connect(port, "stuck", 5) as wire:
            flag.touch()
            wire.publish("kept", b"never acknowledged", 1)
            wire.send(mqtt.frame(0xC0, b""))
            wire.expect(mqtt.PINGRESP)  # the loop is alive
            unit.wait_for(lambda: unit.endings, "is left with its hanging disk")
        flag.unlink()
        unit.wait_ready()
        assert unit.endings[0] == -signal.SIGABRT
        with Wire.connect(port, "reader", 5, clean=False, props=FOREVER, present=1) as wire:
            assert wire.expect(mqtt.PUBLISH)["payload"] == b"before"


def test_slow_creation_of_the_journal_does_not_trigger_the_watchdog(tmp_path: Path, port: int, queue: Queue) -> None:
    (tmp_path / "slow").mkdir()
    (tmp_path / "slow" / "sitecustomize.py").write_text(SLOW_JOURNAL)
    path = os.pathsep.join([str(tmp_path / "slow"), str(gateway_root()), str(REPO)])
    with supervised(tmp_path, port, watchdog_s=WATCHDOG_S, env={"PYTHONPATH": path}) as unit:
        unit.wait_for(lambda: unit.endings or "WATCHDOG=1" in unit.messages, "nobody feeds the watchdog")
        assert unit.endings == []
        assert "the journal is slow" in unit.log()
        queue.open()
        queue.publish(b"after")
        queue.check()


SLOW_JOURNAL = f"""
import os, sys, time
def slow(descriptor, data, offset, pwrite=os.pwrite):
    if offset == 0 and os.readlink(f"/proc/self/fd/{{descriptor}}").endswith(".journal"):
        print("the journal is slow", file=sys.stderr, flush=True)
        time.sleep({WATCHDOG_S + 2})
    return pwrite(descriptor, data, offset)
os.pwrite = slow
"""


@pytest.mark.parametrize("turns", [1, 3])
def test_no_connection_is_refused_during_a_restart_or_crash(
    tmp_path: Path, port: int, queue: Queue, turns: int
) -> None:
    with supervised(tmp_path, port) as unit:
        queue.open()
        with Knocking(port) as knocking:
            for turn in range(turns):
                queue.publish(b"%d" % turn)
                unit.restart()
                os.kill(unit.pid, signal.SIGKILL)
                unit.wait_for(lambda turn=turn: unit.starts == 2 * turn + 3, "is not started again")  # type: ignore[misc]
                unit.wait_ready()
            came_in = knocking.came_in
            unit.wait_for(lambda: knocking.came_in > came_in, "nobody comes in any more")
        assert knocking.refused == []
        assert len(knocking.cut) <= 2 * turns, knocking.cut  # one for each end: who had just been let in
        queue.check()


def test_inherited_sockets_are_matched_to_listeners_by_address_and_name(tmp_path: Path, port: int) -> None:
    by_name, nobodys = free_port(), free_port()
    line = [sys.executable, "-m", "gateway", "run", "--listen", f"127.0.0.1:{port}", "--data-dir", str(tmp_path / "d")]
    handed = [(name, ("127.0.0.1", at)) for name, at in (("x", port), ("tcp", by_name), ("y", nobodys))]
    path = {"PYTHONPATH": os.pathsep.join([str(gateway_root()), str(REPO)])}
    with Supervisor(tmp_path, lambda: line, handed, path) as unit:
        for at in (port, by_name):
            Wire.connect(at).close()
        assert f"127.0.0.1:{nobodys} was opened by systemd but is unused" in unit.log()
