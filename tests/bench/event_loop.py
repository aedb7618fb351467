"""Measure how long periodic work blocks the event loop, with 100 declared collectors, 2,000 declared sources that
send, and 10,000 sessions that have a queue.

``python -m tests.bench.event_loop [SECONDS]`` pings an otherwise idle broker, and prints the most CPU time that its
loop used in one round trip, which other load on the machine hardly changes. Exit status 1 above 20 ms.
"""

import json
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path
from typing import Final

import tomlkit

from gateway.broker_access.control_client import ask
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.process.harness import Broker

COLLECTORS: Final = 100
SOURCES: Final = 2000
SESSIONS: Final = 10_000
BATCH: Final = 200
LIMIT_MS: Final = 20
PATIENCE_S: Final = 120.0


def source_topic(number: int) -> str:
    return f"line{number % COLLECTORS}/machine{number}"


def leave_sessions(port: int) -> None:
    for first in range(0, SESSIONS, BATCH):
        with ExitStack() as stack:
            for number in range(first, first + BATCH):
                name = f"col{number}-a" if number < COLLECTORS else f"device-{number}"
                wire = stack.enter_context(Wire.connect(port, name, clean=False, timeout=PATIENCE_S))
                wire.subscribe("all", qos=1)
                if number < COLLECTORS:
                    wire.subscribe(f"line{number}/#", qos=1)


def longest_hold_ms(broker: Broker, seconds: float) -> float:
    def cpu_ms() -> float:
        return int(Path(f"/proc/{broker.pid}/task/{broker.pid}/schedstat").read_text().split()[0]) / 1e6

    with Wire.connect(broker.port, "probe", keepalive=0, timeout=PATIENCE_S) as wire:
        wire.expect(mqtt.PUBACK, pid=wire.publish("all", b"x", 1))
        for number in range(SOURCES):
            wire.expect(mqtt.PUBACK, pid=wire.publish(source_topic(number), b"1", 1))
        time.sleep(2)
        longest, before, end = 0.0, cpu_ms(), time.monotonic() + seconds
        while time.monotonic() < end:
            time.sleep(0.002)
            wire.ping()
            after = cpu_ms()
            longest, before = max(longest, after - before), after
    return longest


def main(seconds: float = 65) -> int:
    collectors = [
        {"name": f"col{n}", "client_id": f"col{n}-*", "product": "other", "topics": [f"line{n}/#"]}
        for n in range(COLLECTORS)
    ]
    sources = [{"name": f"machine{n}", "topic": source_topic(n), "silence": "1h"} for n in range(SOURCES)]
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        config = Path(folder) / "forebay.toml"
        config.write_text(tomlkit.dumps({"durability": "os", "collector": collectors, "source": sources}))
        broker = stack.enter_context(Broker(Path(folder) / "data", arguments=["--config", str(config)]))
        leave_sessions(broker.port)
        longest = longest_hold_ms(broker, seconds)
        status = ask(broker.data_dir / "control.sock", {"cmd": "status"})
    figures = {"sessions": status["sessions"]["total"], "compiled": status["compiled"], "longest_ms": round(longest, 1)}
    print(json.dumps(figures))
    return int(longest > LIMIT_MS)


if __name__ == "__main__":
    sys.exit(main(*map(float, sys.argv[1:])))
