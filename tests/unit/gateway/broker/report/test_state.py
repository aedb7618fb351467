"""What the end of the previous run leaves unknown."""

import pytest

from gateway.broker.core.model.outcomes import HOUR_MS, LATE_MS
from gateway.broker.report.records import ALL, INTERRUPTIONS
from gateway.broker.report.state import (
    WRITEBACK_MS,
    Destination,
    OpenGap,
    Previous,
    QueuedRanges,
    State,
    Taken,
    pack,
    since_last_run,
    stored_destinations,
)
from gateway.broker.report.witness import MARK_MS, Mark, Witness
from gateway.broker.store.db.totals import KEY_RECORDED, KEY_RUNNING, KEY_UNSAVED_MS
from gateway.common.base.store_batch import FROM_BACKUP
from gateway.common.status.report import CLOCK, CRASH, GATEWAY_DOWN, NO_RECORDS, RESTORE
from gateway.common.system.clock import KEY_WALL_MS

ALIVE, NOW = 100 * HOUR_MS + 600_000, 102 * HOUR_MS
CRASHED = {KEY_RUNNING: 1}


def found_after(state, meta=(), now=NOW, counters=(), **previous):
    """Return the first and last time and the count, by destination and cause."""
    run = Previous({KEY_WALL_MS: ALIVE, KEY_RECORDED: ALIVE} | dict(meta), list(counters), **previous)
    records = since_last_run(state, Mark(5), [], run, ALIVE, now)
    return {(id, cause): intervals[0][:3] for (id, _, cause, _), intervals in records.intervals.items()}


def test_a_power_cut_reaches_back_to_the_last_saved_records_and_the_oldest_queued_message():
    state = State(exposed=[3], queues=[QueuedRanges(3, True, True, [(0, 0, 1), (90 * HOUR_MS + 5, ALIVE, 1)], [])])
    assert found_after(state, CRASHED | {KEY_UNSAVED_MS: 4000}, unsynced=True) == {
        (INTERRUPTIONS, GATEWAY_DOWN): (ALIVE, NOW, 0),
        (3, CRASH): (ALIVE - 5000, NOW, 0),
        (ALL, CRASH): (ALIVE - 5000, ALIVE - 4000 + WRITEBACK_MS, 0),
        (INTERRUPTIONS, CRASH): (90 * HOUR_MS, 101 * HOUR_MS - 1, 0),
    }


@pytest.mark.parametrize(
    ("meta", "previous", "is_restored"),
    [
        (CRASHED, {"unsynced": True, "witness": Witness(6, alive=ALIVE)}, False),
        (CRASHED, {"witness": Witness(6, alive=ALIVE)}, True),
        ({}, {"unsynced": True, "witness": Witness(6, alive=ALIVE)}, True),
        (CRASHED, {"unsynced": True, "witness": Witness(6, alive=NOW)}, True),
        (CRASHED, {"unsynced": True, "witness": Witness(6, stopped=True)}, True),
        ({}, {"damaged": True, "replaced": True, "witness": Witness(6)}, False),
        ({}, {"replaced": True, "witness": Witness(5)}, True),
        ({}, {"replaced": True, "witness": Witness(4, stopped=True)}, True),
        (CRASHED, {"replaced": True, "witness": Witness(5, stopped=True)}, True),
        ({FROM_BACKUP: 1}, {}, True),
    ],
)
def test_an_older_copy_is_told_from_a_power_cut_and_a_repair(meta, previous, is_restored):
    assert ((ALL, RESTORE) in found_after(State(), meta, **previous)) == is_restored


def test_only_the_brokers_drops_beyond_the_recorded_ones_are_a_new_gap():
    found = found_after(State(drops={"evicted": 3}), counters=[(0, "dropped.evicted", 10), (4, "dropped.evicted", 6)])
    assert found[ALL, "evicted"] == (ALIVE - LATE_MS, NOW, 7)


def test_a_run_without_records_is_unknown_from_the_last_records_on():
    assert found_after(State(), {KEY_RECORDED: HOUR_MS})[ALL, NO_RECORDS] == (HOUR_MS - LATE_MS, NOW, 0)


@pytest.mark.parametrize(
    ("stopped", "clock_lost", "last"), [(True, False, NOW - 9), (False, False, NOW), (False, True, NOW - 9 + MARK_MS)]
)
def test_unsaved_records_reach_as_far_as_the_run_can_have_lasted(stopped, clock_lost, last):
    witness = Witness(5, alive=NOW - 9, stopped=stopped, unsaved_mark=5, saved=HOUR_MS)
    found = found_after(State(), witness=witness, clock_lost=clock_lost)
    assert found == {(ALL, NO_RECORDS): (HOUR_MS - LATE_MS, last, 0), (INTERRUPTIONS, GATEWAY_DOWN): (NOW - 9, NOW, 0)}


@pytest.mark.parametrize(
    ("unsynchronised", "earlier", "is_gap"),
    [(0, NOW - 1, True), (None, NOW - 1, False), (0, ALIVE, False), (0, NOW, False)],
)
def test_a_whole_run_on_a_clock_that_was_behind_is_a_gap(unsynchronised, earlier, is_gap):
    assert ((ALL, CLOCK) in found_after(State(unsynchronised=unsynchronised, earlier=earlier))) == is_gap


def test_the_time_by_which_the_clock_went_back_is_no_downtime():
    assert found_after(State(), now=5) == {(INTERRUPTIONS, GATEWAY_DOWN): (5, 5, 0)}


def test_a_destination_is_read_without_the_fields_of_a_later_release():
    known = Destination(1, "a", 0, taken=[Taken("#", ("x",), 2, 3)], missing={"#": OpenGap("acl", 4)})
    assert stored_destinations({known.key: pack(known)[:-1] + b',"later":1}'}) == {1: known}
