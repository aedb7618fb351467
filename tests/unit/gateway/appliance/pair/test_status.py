import pytest

from gateway.appliance.pair import status
from gateway.appliance.pair.rules import Disk, Link, Mirror
from tests.unit.gateway.appliance.pair.samples import ACTIVE, EQUAL, SECTION, STANDBY


@pytest.mark.parametrize(
    ("mirror", "other", "text"),
    [
        (EQUAL, STANDBY, "protected: "),
        (EQUAL, None, "unprotected: box b does not answer"),
        (EQUAL, STANDBY._replace(has_disk=False), "unprotected: the disk of box b has failed"),
        (EQUAL, STANDBY._replace(has_cable=False), "unprotected: box b has no connection"),
        (EQUAL, STANDBY._replace(failure="watchdog"), "unprotected: box b has failed: watchdog"),
        (EQUAL, STANDBY._replace(version="0.5.9"), "unprotected: the standby runs the older version"),
        (EQUAL, STANDBY._replace(may_change_version=True), "unprotected: the standby is being updated"),
        (EQUAL._replace(peer_disk=Disk.PARTIAL), STANDBY, "unprotected: the standby's disk is being copied: 40%"),
        (Mirror(Link.OFF, Disk.WHOLE), STANDBY, "unprotected: the disks are not connected"),
        (
            Mirror(Link.OFF, Disk.WHOLE),
            STANDBY._replace(is_split=True, rescue_error="no room"),
            "split: nothing is overwritten: no room",
        ),
    ],
)
def test_state_has_its_reason(mirror, other, text):
    found = status.describe(SECTION, mirror, ACTIVE, other, "", 47)
    assert f"{found['state']}: {found['reason']}".startswith(text)


@pytest.mark.parametrize(("volume_id", "text"), [("", "being set up"), ("volume", "flash both")])
def test_two_blank_disks_are_no_fault_in_a_new_pair(volume_id, text):
    box = STANDBY._replace(volume_id=volume_id)
    assert (
        text in status.describe(SECTION, Mirror(Link.CONNECTED, Disk.PARTIAL, Disk.PARTIAL), box, box, "", 0)["reason"]
    )


def test_unfinished_rollback_asks_for_the_reboot():
    active, standby = ACTIVE._replace(may_change_version=True), STANDBY._replace(version="0.5.9")
    assert status.describe(SECTION, EQUAL, active, standby, "", 0)["reason"].endswith("reboot the active box")
