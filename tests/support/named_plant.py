"""A plant of many machines with labels and groups. Each has a connection of its own, and can be switched off."""

import contextlib
import json
import math
import threading
import time
from itertools import cycle, islice
from typing import NamedTuple

from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.mqtt.wire_format import WireError

GROUPS = {  # the share of each group in a plant of 120, and its kinds of machines
    "Line 1": (26, ("Conveyor", "Oven", "Robot", "Tester", "Welder")),
    "Line 2": (18, ("Conveyor", "Oven", "Robot", "Tester")),
    "Moulding": (30, ("Moulder", "Dryer", "Grinder")),
    "Packaging": (20, ("Filler", "Labeller", "Palletiser", "Scale")),
    "Press shop": (14, ("Press", "Shear", "Uncoiler")),
    "Utilities": (12, ("Compressor meter", "Boiler", "Chiller", "Gas meter")),
}


class Machine(NamedTuple):
    name: str
    label: str
    group: str


def machines(count=120):
    """The groups keep their shares, and the last one takes what is left."""
    found = []
    for group, (share, kinds) in GROUPS.items():
        size = count - len(found) if group == "Utilities" else max(round(share * count / 120), 1)
        line = f"{group[-1]}." if group.startswith("Line") else ""
        for number, kind in enumerate(islice(cycle(kinds), size)):
            label = f"{kind} {line}{number // len(kinds) + 1}"
            found.append(Machine(f"m{len(found):03}", label, group))
    return found


def source_tables(plant, silence="10m"):
    return "".join(
        f'[[source]]\nname = "{one.name}"\nlabel = {json.dumps(one.label)}\ngroup = {json.dumps(one.group)}\n'
        f'topic = "plant/{one.name}/#"\nsilence = "{silence}"\n'
        for one in plant
    )


def payload(number, seconds):
    is_running = (seconds + 7 * number) % 90 < 75
    wave = math.sin(seconds / 9 + number)
    tags = (
        ("Force", round(1800 + 60 * wave) * is_running, "kN"),
        ("Stroke rate", round(32 + wave) * is_running, "/min"),
        ("Parts", round(seconds / 2) % 100_000, ""),
        ("Running", is_running, ""),
        ("Oil temperature", round(46 + 2 * math.sin(seconds / 70), 1), "°C"),
        ("Motor current", round(110 + (760 + 40 * wave) * is_running), "A"),
    )
    return json.dumps(
        [{"tag": tag, "value": value} | ({"unit": unit} if unit else {}) for tag, value, unit in tags]
    ).encode()


class Traffic(contextlib.AbstractContextManager):
    """Each machine sends once in ``interval_s``, unless its name is in ``off``. The historian takes everything."""

    def __init__(self, port, plant, interval_s=2.0):
        self.off = set()
        self._port, self._plant, self._interval_s = port, plant, interval_s
        self._ended = threading.Event()
        self._threads = []

    def start(self, has_historian=True):
        if has_historian:
            historian = Wire.connect(self._port, "historian", clean=False, keepalive=0)
            historian.subscribe("plant/#", qos=1)
            self._run(self._collect, historian)
        self._run(self._send, [Wire.connect(self._port, one.name, keepalive=0) for one in self._plant])
        return self

    def __exit__(self, *_):
        self._ended.set()
        for thread in self._threads:
            thread.join(30)

    def _run(self, work, argument):
        def safely():
            with contextlib.suppress(OSError, WireError):  # the broker was stopped
                work(argument)

        self._threads.append(threading.Thread(target=safely, daemon=True))
        self._threads[-1].start()

    def _send(self, wires):
        with contextlib.ExitStack() as stack:
            for wire in wires:
                stack.enter_context(wire)
            due = time.monotonic()
            for number, (one, wire) in cycle(enumerate(zip(self._plant, wires, strict=True))):
                due += self._interval_s / len(wires)
                if self._ended.wait(max(due - time.monotonic(), 0)):
                    return
                if one.name not in self.off:
                    wire.publish(f"plant/{one.name}/data", payload(number, time.monotonic()), qos=1)
                with contextlib.suppress(TimeoutError):
                    wire.read_packet(0.0001)  # an earlier acknowledgement

    def _collect(self, wire):
        with wire:
            while not self._ended.is_set():
                with contextlib.suppress(TimeoutError):
                    packet = wire.read_packet(0.2)
                    if packet is None:
                        return
                    if packet.type == mqtt.PUBLISH:
                        wire.settle(packet)
