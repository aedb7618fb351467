"""A small simulated plant: publishers, a Sparkplug node, and collectors that are online, slow or offline."""

import contextlib
import threading
import time
from typing import Final, final

from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.mqtt.wire_format import WireError
from tests.support.sparkplug import spb_bytes as spb

NODE: Final = "presses/press 7"
_PATH: Final = "spBv1.0/presses/{}/press 7"
_REBIRTH: Final = spb.chunk(1, b"Node Control/Rebirth") + spb.number(4, 11) + spb.number(14, 0)
_ZONES: Final = b'[{"tag": "Zone 1", "value": %.1f, "unit": "C"}, {"tag": "<b>O2</b>", "value": 0, "quality": "bad"}]'


@final
class SimulatedTraffic:
    """A simulated plant that runs on its own threads until closed; ``births`` counts the node's births."""

    def __init__(self, port: int) -> None:
        self.births = 0
        self.commands = 0
        self.collecting = threading.Event()  # clear it to stop the historian
        self._port = port
        self._ended = threading.Event()
        self._threads: list[threading.Thread] = []

    def start(self, away: bool = True) -> SimulatedTraffic:
        self.collecting.set()
        for name in ("historian", "historian-away")[: 1 + away]:
            with Wire.connect(self._port, name, clean=False) as wire:
                wire.subscribe("plant/#", *["spBv1.0/#"] * (name == "historian"), qos=1)
        for run in (self._machine, self._collector, self._node):
            thread = threading.Thread(target=self._safely, args=(run,), daemon=True)
            thread.start()
            self._threads.append(thread)
        return self

    def close(self) -> None:
        self._ended.set()
        for thread in self._threads:
            thread.join(10)

    def _safely(self, run: object) -> None:
        assert callable(run)
        with contextlib.suppress(OSError, WireError):  # the broker was stopped
            run()

    def _machine(self) -> None:
        with Wire.connect(self._port, "press-7-plc", version=5) as wire:
            number = 0
            while not self._ended.wait(0.04):
                number += 1
                wire.publish_done(
                    f"plant/press-7/{('temperature', 'force', 'count')[number % 3]}", b"%d" % number, qos=1
                )
                if number % 10 == 0:
                    wire.publish_done("plant/oven/zones", _ZONES % (180 + number / 100 % 3), qos=1)

    def _collector(self) -> None:
        with Wire.connect(self._port, "historian", clean=False) as wire:
            wire.subscribe("plant/#", "spBv1.0/#", qos=1)
            while self.collecting.is_set() and not self._ended.is_set():
                with contextlib.suppress(TimeoutError):
                    packet = wire.read_packet(0.2)
                    if packet is not None and packet.type == mqtt.PUBLISH:
                        wire.settle(packet)

    def _node(self) -> None:
        will = mqtt.Will(_PATH.format("NDEATH"), spb.ndeath(0, _now()), 1)
        with Wire.connect(self._port, "press 7", will=will) as wire:
            wire.subscribe(_PATH.format("NCMD"), qos=1)
            self._birth(wire)
            seq = 0
            while not self._ended.is_set():
                packet = None
                with contextlib.suppress(TimeoutError):
                    packet = wire.read_packet(0.1)
                if packet is not None and packet.type == mqtt.PUBLISH:
                    wire.settle(packet)
                    self.commands += 1
                    self._birth(wire)
                    seq = 0
                    continue
                seq = (seq + 1) % 256
                values = [spb.metric("", 1000 + seq, alias=1), spb.metric("", 64 + seq % 5, alias=2)]
                wire.publish(_PATH.format("NDATA"), spb.payload(*values, time=_now(), seq=seq))

    def _birth(self, wire: Wire) -> None:
        metrics = [spb.metric("Strokes", 1000, alias=1), spb.metric("Oil temperature", 64, alias=2), _REBIRTH]
        wire.publish(_PATH.format("NBIRTH"), spb.nbirth(0, 0, _now(), *metrics))
        self.births += 1


def _now() -> int:
    return time.time_ns() // 1_000_000
