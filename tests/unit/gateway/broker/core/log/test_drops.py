"""Each drop is counted, and becomes a gap unless it was a command."""

import pytest

from gateway.broker.core.log.drops import drop_delayed, drop_incoming, drop_message, drop_unread, is_unrecorded
from gateway.broker.core.log.priority_queues import restored
from gateway.broker.core.model.backlog import PRIORITY_SID_STEP
from gateway.broker.core.model.outcomes import LATE_MS, LOST, NOW, UNCERTAIN
from tests.unit.gateway.broker.core.known_state import (
    START,
    START_UTC,
    bare_core,
    dated_message,
    persistent_session,
    stored_segment,
    taken_losses,
)

HIGH = 1 + 9 * PRIORITY_SID_STEP


def test_drop_counts_for_its_priority_queue_and_is_a_gap_of_its_session():
    core = bare_core()
    persistent_session(core)
    drop_message(core, HIGH, "expired", dated_message(500))
    drop_unread(core, restored(core, HIGH), "damaged", [stored_segment(core, 1), stored_segment(core, 2)], 7)
    assert core.counters.drops(HIGH) == {"expired": 1, "damaged": 7}
    assert taken_losses(core.outcomes) == [
        (1, "expired", LOST, b"t", 500, 500, 1),
        (1, "damaged", LOST, b"", START_UTC + 1000 - LATE_MS, START_UTC + 2500, 7),
    ]


def test_dropped_command_is_no_gap():
    core, command = bare_core(), dated_message(topic=b"spBv1.0/g/NCMD/n")
    drop_message(core, persistent_session(core).sid, "disk", command)
    drop_incoming(core, "disk", command.topic)
    drop_delayed(core, "disk", command)
    assert (core.counters.drops(0), core.outcomes.losses) == ({"disk": 3}, [])


@pytest.mark.parametrize(("repeatable", "kind"), [(False, LOST), (True, UNCERTAIN)])
def test_incoming_drop_is_unrecorded_until_the_next_commit(repeatable, kind):
    core = bare_core()
    drop_incoming(core, "disk", b"t", repeatable)
    assert taken_losses(core.outcomes) == [(0, "disk", kind, b"t", NOW, NOW, 1)]
    assert is_unrecorded(core)
    core.health.failed("I/O error", START)
    assert not is_unrecorded(core), "nobody waits for a failing disk"
    core.health.recovered()
    core.log.committed(1, 0)
    assert not is_unrecorded(core)


def test_delayed_message_is_lost_at_its_arrival_time():
    core = bare_core()
    drop_delayed(core, "disk", dated_message(500))
    assert (taken_losses(core.outcomes), core.outcomes.urgent) == ([(0, "disk", LOST, b"t", 500, 500, 1)], True)
