"""Sensor values and their payloads.

Each signal drifts and has noise in all the digits that are sent, so a batch compresses about as well as recorded data.
"""

import random
import struct
from typing import Final, final

from tests.support.sparkplug import spb_bytes

_FLOAT: Final = spb_bytes.number(4, 9) + b"\x65"  # the data type, and the tag of float_value
# name, typical value, noise
SIGNALS: Final = (
    ("Motor current", 12.0, 0.4),
    ("Motor voltage", 230.0, 4.0),
    ("Inlet pressure", 1.2, 0.05),
    ("Outlet pressure", 6.5, 0.2),
    ("Bearing temperature", 68.0, 0.3),
    ("Fluid temperature", 27.0, 0.1),
    ("Volume flow rate", 32.0, 0.8),
    ("Vibration axial", 0.21, 0.02),
    ("Vibration radial", 0.27, 0.03),
    ("Shaft speed", 1480.0, 6.0),
)
METRICS: Final = 30
_NAMES: Final = [
    spb_bytes.chunk(1, f"Pump {number // len(SIGNALS) + 101}/{SIGNALS[number % len(SIGNALS)][0]}".encode())
    for number in range(METRICS)
]


@final
class Sensors:
    """The signals of one device."""

    def __init__(self, seed: int) -> None:
        self._chance = random.Random(seed)
        self._levels = [SIGNALS[at % len(SIGNALS)][1] * self._chance.uniform(0.7, 1.3) for at in range(METRICS)]

    def read(self, number: int) -> float:
        noise = SIGNALS[number % len(SIGNALS)][2]
        self._levels[number] += self._chance.gauss(0, noise / 10)
        return self._chance.gauss(self._levels[number], noise)

    def some(self, count: int) -> list[int]:
        """Return the numbers of so many signals that have changed."""
        return sorted(self._chance.sample(range(METRICS), count))

    def json(self, utc_ms: int) -> bytes:
        """Return a JSON payload of three values, about 129 bytes."""
        return (
            f'{{"timestamp_utc":{utc_ms},"quality":"good","motor_current_a":{self.read(0):.3f},'
            f'"motor_voltage_v":{self.read(1):.2f},"bearing_temperature_c":{self.read(4):.3f}}}'
        ).encode()

    def sparkplug(self, utc_ms: int, count: int) -> bytes:
        """Return a Sparkplug payload of named, timestamped floats, about 1,260 bytes; the first message is a birth."""
        metrics = []
        for at, name in enumerate(_NAMES):
            stamp = spb_bytes.number(3, utc_ms - self._chance.randrange(1000))  # each has changed at its own time
            metrics.append(name + stamp + _FLOAT + struct.pack("<f", self.read(at)))
        if count == 0:
            metrics.append(spb_bytes.metric("bdSeq", 0))
        return spb_bytes.payload(*metrics, time=utc_ms, seq=count % 256)
