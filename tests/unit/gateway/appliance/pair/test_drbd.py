import pytest

from gateway.appliance.pair import drbd
from gateway.appliance.pair.rules import Disk, Link, Mirror
from tests.unit.gateway.appliance.pair.samples import EQUAL


@pytest.mark.parametrize(
    ("line", "mirror"),
    [
        ("cs:Unconfigured", Mirror(Link.OFF, Disk.NONE)),
        ("cs:Connected ro:Primary/Secondary ds:UpToDate/UpToDate", EQUAL),
        ("cs:Connected ro:Secondary/Primary ds:UpToDate/UpToDate", EQUAL._replace(peer_is_primary=True)),
        ("cs:Connected ro:Primary/Secondary ds:Diskless/UpToDate", EQUAL._replace(disk=Disk.NONE)),
        ("cs:SyncSource ro:Primary/Secondary ds:UpToDate/Inconsistent", EQUAL._replace(peer_disk=Disk.PARTIAL)),
        ("cs:WFBitMapT ro:Secondary/Secondary ds:UpToDate/UpToDate", EQUAL._replace(disk=Disk.PARTIAL)),
        ("cs:WFConnection ro:Secondary/Unknown ds:Inconsistent/DUnknown", Mirror(Link.DIALING, Disk.PARTIAL)),
        ("cs:StandAlone ro:Secondary/Unknown ds:Outdated/DUnknown", Mirror(Link.OFF, Disk.WHOLE)),
    ],
)
def test_state_is_parsed(line, mirror):
    assert drbd.parse(f"version: 8.4.11 (api:1/proto:86-101)\n 0: {line} C r-----\n") == mirror
