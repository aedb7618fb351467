"""The ranges to which corrections of the clock apply, and the clock's stored state."""

from gateway.broker.core.model.arrival_clock import META_KEY, ArrivalClock, ClockStep, Correction
from gateway.broker.core.model.message import PROVISIONAL, SYNCHRONISED, UNSYNCHRONISED, Segment
from tests.unit.gateway.broker.core.known_state import assert_fields, dated_message, with_fields


def reloaded(clock):
    restarted = ArrivalClock()
    restarted.load({META_KEY: clock.pack()})
    return restarted


def test_stored_corrections_apply_only_to_their_unsent_offsets():
    corrections = [Correction(10, 20, 100, False, {7: 10}), Correction(10, 30, 20, True, {7: 11})]
    clock = reloaded(
        with_fields(ArrivalClock(), corrections=corrections, state=PROVISIONAL, first=31, since=4, offset_ms=5)
    )
    expected = {
        9: (1000, UNSYNCHRONISED),
        10: (1000, UNSYNCHRONISED),
        11: (1100, UNSYNCHRONISED),
        12: (1120, SYNCHRONISED),
        20: (1020, SYNCHRONISED),
        30: (1000, UNSYNCHRONISED),
        31: (1000, PROVISIONAL),
    }
    assert {n: clock.time_of(dated_message(1000, clock_state=PROVISIONAL, offset=n), 7) for n in expected} == expected
    assert_fields(clock, since=4, offset_ms=5)


def test_segment_that_spans_a_boot_is_dated_by_both_clocks():
    clock = reloaded(with_fields(ArrivalClock(), boots=[(10, 9000), (20, 5000)]))
    segment = with_fields(Segment(1), first_offset=9, last_offset=10, first_commit_at=1, last_commit_at=2)
    assert clock.range_of(segment) == (5002, 9001)


def test_step_corrects_only_the_times_that_the_clock_has_given():
    assert [ClockStep(10, 20, 100).corrected(ms) for ms in (9, 10, 20, 21)] == [9, 110, 120, 21]
    assert ClockStep(0, 20, 100).corrected(0) == 0
