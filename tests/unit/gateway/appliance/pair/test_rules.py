import pytest

from gateway.appliance.pair.rules import Action, Disk, Link, Mirror, Rules, View
from tests.unit.gateway.appliance.pair.samples import ACTIVE, EQUAL, STANDBY

ALONE = View(Mirror(Link.DIALING, Disk.WHOLE), ACTIVE.as_peer().condition, None)
MIRRORING = View(EQUAL._replace(peer_is_primary=True), STANDBY.as_peer().condition, ACTIVE.as_peer())
ELECTED = View(EQUAL, ALONE.own, STANDBY.as_peer())
REFUSED = MIRRORING._replace(mirror=Mirror(Link.OFF, Disk.WHOLE))


def actions(rules, view, seconds, failing=None):
    """Return the actions by their second. Each ends at once."""
    found = {}
    for now in seconds:
        if action := rules.step(view, now):
            found[now] = action
            rules.finished(action != failing, now)
    return found


@pytest.fixture
def rules():
    return Rules(is_box_a=False, served_alone=False, now=0)


@pytest.mark.parametrize(("served_alone", "second"), [(False, 120), (True, 0)])
def test_box_that_boots_alone_waits_unless_it_served_alone(served_alone, second):
    assert actions(Rules(True, served_alone, 0), ALONE, range(200)) == {second: Action.START_IN_DOUBT}


def test_half_copied_disk_never_serves(rules):
    assert actions(rules, ALONE._replace(mirror=Mirror(Link.DIALING, Disk.PARTIAL)), range(200)) == {}


@pytest.mark.parametrize(("second", "start"), [(1, Action.START), (4, Action.START_IN_DOUBT)])
def test_only_an_immediate_takeover_is_certain(rules, second, start):
    rules.step(MIRRORING, 0)
    actions(rules, ALONE._replace(own=MIRRORING.own), range(1, second))
    assert rules.step(ALONE, second) == start


@pytest.mark.parametrize(("later", "start"), [(ALONE, Action.START_IN_DOUBT), (ELECTED, Action.START)])
def test_connection_from_before_a_freeze_vouches_only_if_it_lasts(rules, later, start):
    rules.step(MIRRORING, 0)
    assert actions(rules, ELECTED, range(60, 63)) == {}
    assert list(actions(rules, later, range(63, 70)).values()) == [start]


@pytest.mark.parametrize(("view", "action"), [(ELECTED, Action.STOP), (ALONE, None)])
def test_switch_needs_a_standby(rules, view, action):
    assert actions(rules, ELECTED, [0]) == {0: Action.START}
    assert rules.step(view._replace(switch_asked=True), 1) == action


def test_refused_disk_is_rescued_then_discarded_then_erased(rules):
    taken = [action.name for action in actions(rules, REFUSED, range(11)).values()]
    assert taken == ["CONNECT", "CONNECT", "RESCUE", "DISCARD", "DISCARD", "ERASE"]


def test_only_the_rescuer_may_overwrite_the_disk(rules):
    assert actions(rules, REFUSED, range(7))[6] == Action.DISCARD
    assert rules.step(REFUSED._replace(peer=REFUSED.peer._replace(boot_id="3")), 7) == Action.DISCONNECT


def test_failed_rescue_is_repeated_ever_later(rules):
    actions(rules, REFUSED, range(4))
    assert actions(rules, REFUSED, range(4, 300), Action.RESCUE) == dict.fromkeys([4, 34, 94, 214], Action.RESCUE)


def test_spare_does_not_inherit_the_word_of_the_box_that_it_replaces(rules):
    rules.step(MIRRORING, 0)
    with_spare = ELECTED._replace(peer=STANDBY._replace(equal_at_ms=0).as_peer())
    assert list(actions(rules, with_spare, range(60, 70)).values()) == [Action.START_IN_DOUBT]


def test_box_without_a_disk_cannot_vouch(rules):
    assert rules.step(ELECTED._replace(mirror=EQUAL._replace(peer_disk=Disk.NONE)), 0) == Action.START_IN_DOUBT


def test_standby_that_has_fallen_behind_lets_the_active_box_return(rules):
    unelected = ALONE._replace(own=MIRRORING.own)
    rules.step(MIRRORING, 0)
    assert actions(rules, unelected, range(1, 60)) == {}
    assert actions(rules, ALONE, [60]) == {}
    assert not rules.is_candidate
    assert actions(rules, unelected, range(61, 182)) == {}
    assert actions(rules, ALONE, [182]) == {182: Action.START_IN_DOUBT}


def test_only_a_lasting_loss_of_the_cable_causes_a_switch(rules):
    actions(rules, ELECTED, [0])
    unplugged = ELECTED._replace(own=ELECTED.own._replace(has_cable=False, has_address=False))
    assert actions(rules, unplugged, range(1, 10)) == {5: Action.STOP}


def test_box_with_a_failed_disk_does_not_reboot_while_the_other_takes_over(rules):
    actions(rules, ELECTED, range(200))
    diskless = ELECTED._replace(mirror=EQUAL._replace(disk=Disk.NONE))
    assert actions(rules, diskless, range(200, 321)) == {200: Action.STOP, 320: Action.REBOOT}
