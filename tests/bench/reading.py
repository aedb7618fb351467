"""Compare the CPU time for a message of 20 values: ``python -m tests.bench.reading BASELINE [CANDIDATE]``.

Each build is a git revision, a folder that contains gateway/, or "installed". Both brokers run at once, each with a
Telegraf collector of values, and get the same messages in alternating rounds. Exits with 1 if a target is missed.
"""

import argparse
import contextlib
import json
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

from gateway.common.auth.passwords import Passwords
from gateway.common.util.times import utc_ms
from tests.bench import builds
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.process.harness import Broker

RATIO_MAX: Final = 1.15
TOPICS: Final = 10
WINDOW: Final = 20  # messages that are sent before their acknowledgements are awaited
WARM_S: Final = 3  # in which the plans, and the offset of a clock, are learned
PASSWORD: Final = "bench"
COLLECTOR: Final = '[{ name = "db", topics = ["plant/#"], product = "telegraf", values = true, exact_times = true }]'


def readings(number: int) -> dict[str, float]:
    return {f"tag{at}": round(20 + (number * 7 + at * 13) % 1000 / 8, 2) for at in range(20)}


def zoneless() -> str:
    return time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime())


SHAPES: Final[dict[str, Callable[[int], object]]] = {
    "dated": lambda n: readings(n) | {"timestamp": utc_ms()},
    "undated": readings,
    "quoted": lambda n: {name: str(number) for name, number in readings(n).items()} | {"timestamp": utc_ms()},
    "id-and-quality": lambda n: {"meter_id": "m1", "quality": 192, **readings(n), "timestamp": utc_ms()},
    "two-devices": lambda n: {"meter_id": f"m{n // TOPICS % 2}", **readings(n), "timestamp": utc_ms()},
    "clock-ahead": lambda n: readings(n) | {"timestamp": utc_ms() + 3_600_000 * (n % TOPICS > 0)},
    "no-zone": lambda n: readings(n) | {"time": zoneless()},
}


class Contestant:
    def __init__(self, broker: Broker, device: Wire) -> None:
        self._broker, self._device = broker, device
        self._sent = 0

    def cpu_us(self) -> float:
        tasks = Path(f"/proc/{self._broker.pid}/task").iterdir()
        return sum(int((task / "schedstat").read_text().split()[0]) for task in tasks) / 1000

    def send(self, shape: Callable[[int], object], count: int) -> None:
        for _ in range(count // WINDOW):
            for number in range(self._sent, self._sent + WINDOW):
                payload = json.dumps(shape(number), separators=(",", ":")).encode()
                self._device.publish(f"plant/machine{number % TOPICS}", payload, qos=1)
            self._sent += WINDOW
            for _ in range(WINDOW):
                self._device.wait_for(mqtt.PUBACK)


@contextlib.contextmanager
def started(build: Path) -> Iterator[Contestant]:
    with tempfile.TemporaryDirectory() as folder:
        data = Path(folder, "data")
        data.mkdir()
        for user in ("db", "plc"):
            Passwords(data / "passwd").add(user, PASSWORD.encode())
        with Broker(data, {"collector": COLLECTOR}, root=build) as broker:
            login = ["-p", str(broker.port), "-i", "db", "-u", "db", "-P", PASSWORD]
            command = ["mosquitto_sub", "-h", "127.0.0.1", *login, "-c", "-q", "1", "-t", "plant/#"]
            with subprocess.Popen(command, stdout=subprocess.DEVNULL) as collector:
                try:
                    with Wire.connect(broker.port, "plc", username="plc", password=PASSWORD) as device:
                        yield Contestant(broker, device)
                    if collector.poll() is not None:
                        raise RuntimeError("the collector has ended early")
                finally:
                    collector.kill()


def measure(both: list[Path], shape: Callable[[int], object], rounds: int, count: int) -> list[float]:
    """Return each build's µs per message. Work that is put off, such as the history's, counts too."""
    with contextlib.ExitStack() as stack:
        contestants = [stack.enter_context(started(build)) for build in both]
        warm_until = time.monotonic() + WARM_S
        while time.monotonic() < warm_until:
            for contestant in contestants:
                contestant.send(shape, 10 * WINDOW)
        before = [contestant.cpu_us() for contestant in contestants]
        for _ in range(rounds):
            for contestant in contestants:
                contestant.send(shape, count)
        time.sleep(1)
        return [(one.cpu_us() - start) / (rounds * count) for one, start in zip(contestants, before, strict=True)]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("baseline")
    parser.add_argument("candidate", nargs="?", default=builds.INSTALLED)
    parser.add_argument("--only", default=",".join(SHAPES), metavar="SHAPES")
    parser.add_argument("--starts", type=int, default=3, help="the median of their ratios counts (%(default)s)")
    parser.add_argument("--rounds", type=int, default=20, help="of 500 messages, in each start (%(default)s)")
    chosen = parser.parse_args()
    both = [builds.find(chosen.baseline), builds.find(chosen.candidate)]
    print("compiled:", *(builds.is_compiled(build) for build in both))
    print(f"{'µs per message':18}{'baseline':>10}{'candidate':>10}{'ratio':>7}{'target':>8}")
    is_met = True
    for name in chosen.only.split(","):
        starts = [measure(both, SHAPES[name], chosen.rounds, 500) for _ in range(chosen.starts)]
        old, new = (statistics.median(figures) for figures in zip(*starts, strict=True))
        ratio = statistics.median(after / before for before, after in starts)
        print(f"{name:18}{old:10.0f}{new:10.0f}{ratio:7.2f}{RATIO_MAX:8}", flush=True)
        is_met = is_met and ratio <= RATIO_MAX
    return 0 if is_met else 1


if __name__ == "__main__":
    sys.exit(main())
