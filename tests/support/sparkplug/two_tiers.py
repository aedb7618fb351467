"""A line gateway and a central one in memory, joined by an uplink. Each has a collector of values."""

from gateway.common.base.limits import Collector
from gateway.common.base.stamp import LINE_VALUES, NO_STAMP, with_values
from gateway.common.base.uplink_config import OUT, Rule
from gateway.common.base.value_options import DEFAULTS
from tests.support.core.core_rig import broker, connect
from tests.support.sparkplug.messages import T0
from tests.support.sparkplug.value_rig import install
from tests.support.uplink import uplink_rig


class Site:
    def __init__(self, place=LINE_VALUES, utc=T0, **limits):
        stamp = with_values(NO_STAMP, DEFAULTS, place, True)
        self.broker = b = broker(declared=[Collector("historian", "historian", (), stamp=stamp)], **limits)
        b.utc_offset_ms, b.era = utc - b.now, "boot 1"
        self.restart()
        collector = connect(b, "historian", expiry=10**6)
        for filter in ("plant/#", "spBv1.0/g/#"):
            collector.subscribe(filter, qos=1)
        collector.disconnect()

    def restart(self):
        self.broker.crash()
        install(self.broker)

    def client(self, name="node", **options):
        return connect(self.broker, name, clean=True, expiry=0, **options)

    def packets(self):
        collector = connect(self.broker, "historian", expiry=10**6)
        found = collector.take_all()
        collector.disconnect()
        return found

    def points(self):
        """Return the new points. A repeat with the same key is the same line. The line gateway's name is left out."""
        text = b"".join(packet.payload for packet in self.packets()).decode()
        return set(text.replace("values,gateway=line,", "values,").splitlines())


def add_uplink(line, filters=("plant/#", "spBv1.0/g/#")):
    uplink_rig.configure(line, uplink_rig.uplink(*[Rule(OUT, filter) for filter in filters]))


def join(line, central):
    """Connect the uplink between two brokers as the user "line"."""
    login = uplink_rig.login()
    login.username = "line"
    return uplink_rig.Joined(line, central, login)
