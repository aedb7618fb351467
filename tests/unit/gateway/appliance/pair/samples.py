"""A protected pair, in which box a serves."""

import os

from gateway.appliance.pair.heartbeat import Heartbeat
from gateway.appliance.pair.link import Ends
from gateway.appliance.pair.rules import Disk, Link, Mirror, Phase
from gateway.appliance.provisioning.pair_section import PairSection

SECTION = PairSection("a", ("192.0.2.10/24",), ("eth0",), "eth1", "pair-secret")
EQUAL = Mirror(Link.CONNECTED, Disk.WHOLE, Disk.WHOLE)
ACTIVE = Heartbeat(
    boot_id="1",
    hostname="left",
    version="0.6.0",
    may_change_version=False,
    volume_id="volume",
    volume_bytes=90,
    partition_bytes=100,
    phase=Phase.SERVING,
    priority=3,
    has_address=True,
    has_cable=True,
    has_disk=True,
    failure="",
    is_split=False,
    rescue_error="",
    equal_at_ms=1,
    clock_ms=2,
    clock_is_valid=True,
)
STANDBY = ACTIVE._replace(boot_id="2", hostname="right", phase=Phase.STANDBY, priority=2, has_address=False)


def loopback_ends() -> tuple[Ends, Ends]:
    """The port is fixed, so each test process has addresses of its own."""
    high, low = divmod(os.getpid() % 65536, 256)
    one, other = f"127.{high}.{low}.101", f"127.{high}.{low}.102"
    return Ends(one, other, b"key"), Ends(other, one, b"key")
