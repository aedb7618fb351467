"""Time a planned restart, from SIGTERM until devices are served and PLCs are polled again.

100 devices with generated passwords each publish once a second at QoS 1, and try to connect every 100 ms while the
gateway is away. Ten Modbus PLCs are polled each second. The web UI and an output to PostgreSQL start too.
"""

import contextlib
import statistics
import tempfile
import threading
import time
from pathlib import Path

from gateway.common.auth.passwords import Passwords, generate
from tests.bench.comparison import Benchmark, Figure, in_turns
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.system.small_board.board import SmallBoard

DEVICES, PLCS = 100, 10
RETRY_S, TARGET_S, SETTLE_S = 0.1, 3, 3
PATIENCE_S, RESTARTS = 60, 3


class Client(threading.Thread):
    """Connects again and again. ``served_at`` has the time of each subject's first success on the last connection."""

    def __init__(self, board, client_id, **login):
        super().__init__(daemon=True)
        self.served_at, self.must_stop = {}, threading.Event()
        self._port, self._client_id, self._login = board.broker.port, client_id, login
        board.callback(self.must_stop.set)
        self.start()

    def run(self):
        while not self.must_stop.wait(RETRY_S):
            with contextlib.suppress(OSError, EOFError, AssertionError, mqtt.WireError):  # the gateway is away
                with Wire.connect(self._port, self._client_id, timeout=PATIENCE_S, **self._login) as wire:
                    self.served_at = {}
                    while not self.must_stop.is_set():
                        self.served_at.setdefault(self.work(wire), time.monotonic())


class Device(Client):
    def work(self, wire):
        if self.served_at:
            time.sleep(1)
        wire.send(mqtt.publish(f"plant/{self._client_id}", b'{"level":1}', 1, pid=1))
        wire.wait_for(mqtt.PUBACK)
        return self._client_id


class PollWatcher(Client):
    def work(self, wire):
        if not self.served_at:
            wire.subscribe("inputs/+")
        while (packet := wire.wait_for(mqtt.PUBLISH))["retain"]:
            pass
        return packet["topic"]


def served_again_s(board, clients, count, began):
    """Wait until so many subjects have been served since ``began``, and return how long the last one took."""

    def times():
        return [at for client in clients for at in list(client.served_at.values()) if at > began]

    board.until(lambda: len(times()) == count, "all are served again")
    return max(times()) - began


def restart(board, devices, watcher):
    """Return the seconds until the devices are served, and until the PLCs are polled."""
    time.sleep(SETTLE_S)
    began = time.monotonic()
    assert board.broker.sigterm() == 0
    board.broker.start(wait=False)
    return served_again_s(board, devices, DEVICES, began), served_again_s(board, [watcher], PLCS, began)


def measure(build):
    logins = {f"dev{number}": generate() for number in range(DEVICES)}
    with tempfile.TemporaryDirectory() as folder, SmallBoard(Path(folder), "pi-4", plcs=PLCS, factor=1) as board:
        passwords = Passwords(Path(folder, "passwords"))
        for name, password in logins.items():
            passwords.add(name, password)
        board.use_build(build)
        board.broker.settings["password_file"] = passwords.path
        board.start()
        devices = [Device(board, name, username=name, password=password.decode()) for name, password in logins.items()]
        watcher = PollWatcher(board, "watcher")
        served_again_s(board, [*devices, watcher], DEVICES + PLCS, 0)
        times = [restart(board, devices, watcher) for _ in range(RESTARTS)]
    devices_s, polls_s = map(statistics.median, zip(*times, strict=True))
    return {"devices_s": devices_s, "polls_s": polls_s}


FIGURES = [
    Figure("devices_s", "Seconds until all devices have a PUBACK", TARGET_S),
    Figure("polls_s", "Seconds until all PLCs are polled", TARGET_S),
]
BENCHMARKS = [Benchmark("restart", in_turns(measure), FIGURES, rounds=1)]
