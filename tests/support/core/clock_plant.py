"""A core with a collector of values, and devices whose clocks a test sets. Each reading is a number of its own."""

import json
import re
from datetime import UTC, datetime
from typing import NamedTuple

from gateway.common.base.limits import Collector
from gateway.common.base.stamp import iso8601, line_values
from gateway.common.base.value_options import DEFAULTS
from tests.support.core.core_rig import broker, connect, core_of
from tests.support.sparkplug import spb_bytes
from tests.support.sparkplug.value_rig import install

START = 1_799_100_007_137
HOUR = 3_600_000
_POINT = re.compile(rb"metric=level value=(\d+),quality=(\d+)i\S* (\d+)$")


class Row(NamedTuple):
    reading: int
    time: int
    quality: int


class ClockPlant:
    def __init__(self, is_confirmed=True, **limits):
        stamp = line_values(DEFAULTS, "db", True)
        self.b = b = broker(declared=[Collector("db", "db", (), stamp=stamp)], **limits)
        b.utc_offset_ms, b.era = START - b.now, "boot 1"
        self.is_confirmed = is_confirmed
        self._rows = {}  # by key, as in a database
        self._start()
        self._collector.subscribe("#", qos=1)

    @property
    def now(self):
        return self.b.now + self.b.utc_offset_ms

    def _start(self):
        self.b.crash()
        install(self.b)
        self.confirm(self.is_confirmed)
        self._collector = connect(self.b, "db", expiry=10**6)

    def confirm(self, is_confirmed=True):
        self.is_confirmed = core_of(self.b).arrivals.is_confirmed = is_confirmed

    def restart(self):
        self.rows()
        self.b.router.shutdown(self.b.now)
        self.b.pump()
        self._start()

    def rows(self):
        for packet in self._collector.take_all():
            for line in packet.payload.splitlines():
                if found := _POINT.search(line):
                    reading, quality, key = map(int, found.groups())
                    self._rows[key] = Row(reading, key // 10**6, quality)
        return list(self._rows.values())


class PlainDevice:
    """``spelling`` turns the device's time into its field."""

    def __init__(self, plant, spelling=int):
        self._plant, self._spelling = plant, spelling

    def connect(self, time):
        self.client = connect(self._plant.b, "device", clean=True, expiry=0)

    def send(self, reading, time, is_buffered=False):
        self.client.put("press", json.dumps({"level": reading, "timestamp": self._spelling(time)}).encode(), 0)

    def leave(self):
        self.client.disconnect()


class Node(PlainDevice):
    """Its birth has the reading 0."""

    def connect(self, time):
        super().connect(time)
        self._seq = 0
        self.client.put("spBv1.0/g/NBIRTH/n", spb_bytes.nbirth(0, 0, time, spb_bytes.metric("level", 0, 1)), 0)

    def send(self, reading, time, is_buffered=False):
        self._seq = (self._seq + 1) % 256
        self.client.put("spBv1.0/g/NDATA/n", spb_bytes.data(self._seq, reading, time, is_buffered), 0)


def in_seconds(time):
    return time // 1000


def without_zone(time):
    return datetime.fromtimestamp(time / 1000, UTC).strftime("%Y-%m-%d %H:%M:%S")


SPELLINGS = {"ms": int, "seconds": in_seconds, "ISO 8601": iso8601, "no zone": without_zone}
