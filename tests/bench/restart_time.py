"""Time a planned restart, from SIGTERM until devices are served and PLCs are polled again. Exits with 1 on a miss.

100 devices with generated passwords each publish once a second at QoS 1, and try to connect every 100 ms while the
gateway is away. Ten Modbus PLCs are polled each second. The web UI and an output to PostgreSQL start too.
"""

import argparse
import contextlib
import statistics
import sys
import tempfile
import threading
import time
from pathlib import Path

from gateway.common.auth.passwords import Passwords, generate
from tests.bench.goals import Goal, judge
from tests.bench.measuring import interpreted_modules
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.system.small_board.board import SmallBoard

DEVICES, PLCS = 100, 10
RETRY_S, TARGET_S, SETTLE_S = 0.1, 3, 3
PATIENCE_S = 60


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
    """Return the seconds until the process has ended, until the devices are served, and until the PLCs are polled."""
    time.sleep(SETTLE_S)
    began = time.monotonic()
    assert board.broker.sigterm() == 0
    stop_s = time.monotonic() - began
    board.broker.start(wait=False)
    return stop_s, served_again_s(board, devices, DEVICES, began), served_again_s(board, [watcher], PLCS, began)


def measure(folder, rounds):
    passwords, logins = Passwords(folder / "passwords"), {f"dev{number}": generate() for number in range(DEVICES)}
    for name, password in logins.items():
        passwords.add(name, password)
    with SmallBoard(folder, "pi-4", plcs=PLCS, factor=1) as board:
        board.broker.settings["password_file"] = passwords.path
        board.start()
        devices = [Device(board, name, username=name, password=password.decode()) for name, password in logins.items()]
        watcher = PollWatcher(board, "watcher")
        served_again_s(board, [*devices, watcher], DEVICES + PLCS, 0)
        times = [restart(board, devices, watcher) for _ in range(rounds)]
    stop_s, devices_s, polls_s = map(statistics.median, zip(*times, strict=True))
    return [
        Goal("From SIGTERM until the process has ended, s", stop_s),
        Goal(f"From SIGTERM until {DEVICES} devices are served, s", devices_s, most=TARGET_S),
        Goal(f"From SIGTERM until {PLCS} PLCs are polled, s", polls_s, most=TARGET_S),
    ]


def main(arguments=None):
    parser = argparse.ArgumentParser(prog="restart_time", description=__doc__)
    parser.add_argument("--rounds", type=int, default=3, help="each figure is their median")
    options = parser.parse_args(arguments)
    print(f"A planned restart, {'INTERPRETED' if interpreted_modules() else 'compiled'}", flush=True)
    with tempfile.TemporaryDirectory(prefix="forebay-bench-") as folder:
        return judge(measure(Path(folder), options.rounds))


if __name__ == "__main__":
    sys.exit(main())
