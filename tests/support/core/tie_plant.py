"""A core with one device and one collector of values, for tests of what is decided at arrival."""

import json

from gateway.common.base.limits import Collector
from gateway.common.base.stamp import line_values
from gateway.common.base.value_options import DEFAULTS
from tests.support.core.core_rig import broker, connect
from tests.support.sparkplug.messages import T0
from tests.support.sparkplug.value_rig import install

STOPPED = T0 - 3_600_000


def declared(is_exact):
    return [Collector("db", "db", (), stamp=line_values(DEFAULTS, "db", is_exact))]


class Plant:
    def __init__(self, is_exact=True, **limits):
        self.b = b = broker(declared=declared(is_exact), **limits)
        b.utc_offset_ms, b.era = T0 - b.now, "boot 1"
        self.restart()
        collector = self.collector()
        collector.subscribe("#", qos=1)
        collector.disconnect()

    def restart(self):
        self.b.crash()
        install(self.b)
        self.plc = connect(self.b, "plc", clean=True, expiry=0)

    def collector(self):
        return connect(self.b, "db", expiry=10**6)

    def send(self, *states, time=STOPPED, **options):
        for state in states:
            self.plc.put("press", json.dumps({"state": state, "timestamp": time}).encode(), **options)
            self.b.advance(5)

    def keys(self):
        collector = self.collector()
        lines = b"".join(packet.payload for packet in collector.take_all()).splitlines()
        collector.disconnect()
        return [divmod(int(line.split()[-1]), 10**6) for line in lines]

    def ties(self):
        return [tie for _, tie in self.keys()]
