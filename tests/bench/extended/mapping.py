"""Measure the whole gateway's CPU time while it maps JSON messages of ten fields to Sparkplug at a steady rate.

The devices publish at QoS 1, and an offline collector queues the result, so both forms are written to disk. A second
run, in which the collector queues the plain messages, shows how much of that time is not the mapping's.
"""

import json
import time
from typing import Final

from gateway.broker_access.control_client import ask
from gateway.mqtt.encode import encode_publish
from tests.bench.measuring import Bench, Figures, cores, pinned
from tests.bench.workloads import FOREBAY
from tests.support.mqtt.wire import Wire

DEVICES: Final = 100
RATE: Final = 1000  # messages/s of all devices
TIMEOUT_S: Final = 120
MAPPING: Final = '[{name="bench", topic="line/+/data", group="Plant", node="Line", device="{2}"}]'


def _frame(number: int) -> bytes:
    fields: dict[str, object] = {f"sensor{n}": round(20.001 + (number * n) % 997 / 10, 3) for n in range(1, 8)}
    payload = json.dumps(fields | {"count": number, "running": number % 2 == 0, "state": "automatic"}).encode()
    return encode_publish(4, b"line/%d/data" % (number % DEVICES), payload, 1, False, False, number % 65_535 + 1, b"")


def steady(bench: Bench, seconds: int) -> Figures:
    return _run(bench, seconds, True) | {"unmapped_cpu_us": _run(bench, seconds // 3, False)["cpu_us"]}


def _run(bench: Bench, seconds: int, mapped: bool) -> Figures:
    settings = {"mapping": MAPPING if mapped else "[]", "log.level": "warning"}
    frames = [_frame(number) for number in range(RATE * seconds)]
    with bench.serving(FOREBAY, settings, 32) as gateway, pinned(cores()[1]):
        with Wire.connect(gateway.port, "collector", clean=False) as collector:
            collector.subscribe("spBv1.0/#" if mapped else "line/#", qos=1)
        with Wire.connect(gateway.port, "devices", keepalive=0) as devices:
            devices.subscribe("spBv1.0/+/NDEATH/+")  # with a receiver online, the mapping does not wait for the clock
            cpu_s, began, sent, acknowledged = gateway.cpu_s(), time.monotonic(), 0, 0
            while sent < len(frames):
                due = min(int((time.monotonic() - began) * RATE) + 1, len(frames))
                devices.sock.sendall(b"".join(frames[sent:due]))
                while acknowledged < 4 * (due - 200):  # bytes of PUBACKs
                    acknowledged += len(devices.sock.recv(65_536))
                sent = due
                time.sleep(0.001)
            control = gateway.data_dir / "control.sock"
            while mapped and (status := ask(control, {"cmd": "status"})["mapping"])["mapped"] < sent:
                if status["refused"] or time.monotonic() > began + seconds + TIMEOUT_S:
                    raise RuntimeError(f"not all of {sent} messages were mapped: {status}")
                time.sleep(0.05)
            cpu_us, elapsed_s = 1e6 * (gateway.cpu_s() - cpu_s) / sent, time.monotonic() - began
            rss = gateway.rss_bytes()
    return {
        "messages": sent,
        "rate": sent / elapsed_s,
        "cpu_us": cpu_us,
        "core_percent": cpu_us * RATE / 1e4,
        "rss": rss,
    }
