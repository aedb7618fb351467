"""Scales and deadbands, which are the same for every protocol."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.connectors.inputs.conditioning import Deadband, Scaler
from gateway.connectors.inputs.model import Sample
from gateway.values.model import BAD, GOOD, UNCERTAIN
from tests.unit.gateway.connectors.inputs.running import row_of


def row(columns="", cells="", **keys):
    return row_of("plc", "opc.tcp://plc", f"name,address,{columns}\na,i=1,{cells}", **keys)


def at(time, value, quality=GOOD):
    return Sample("a", value, time, quality, "")


def passing(deadband, values):
    return [sample.value for sample in deadband.passing([at(time, value) for time, value in enumerate(values)])]


@pytest.mark.parametrize(
    ("cell", "keys", "published"),
    [
        ("", {}, [10, 10, 10.4, 10.8, 12]),
        ("", {"changes_only": False, "deadband": 0.5}, [10, 10.8, 12]),
        ('"0,5"', {}, [10, 10.8, 12]),
        ("1", {"deadband": "0.1"}, [10, 12]),
        ("0", {"deadband": 5}, [10, 10.4, 10.8, 12]),
    ],
)
def test_a_slow_drift_passes_once_it_exceeds_the_deadband_of_its_tag_or_input(cell, keys, published):
    own = row_of("plc", "s7://plc", f"name,address,deadband\na,%MB0,{cell}", **keys)
    assert passing(Deadband(own), [10, 10, 10.4, 10.8, 12]) == published


@given(
    st.lists(st.floats(-1e6, 1e6) | st.integers(-(2**63), 2**63)), st.floats(0, 1e5).map(lambda width: round(width, 3))
)
def test_the_held_value_is_never_further_away_than_the_deadband(values, width):
    deadband, held = Deadband(row(deadband=width)), None
    for time, value in enumerate(values):
        for sample in deadband.passing([at(time, value)]):
            held = sample.value
        assert abs(value - held) <= width


def test_a_value_that_is_no_number_passes_when_it_changes():
    values = [False, False, True, 1, "a", "a", "b", [1], [1], [2]]
    assert passing(Deadband(row(deadband=5)), values) == [False, True, 1, "a", "b", [1], [2]]


def test_a_change_of_quality_and_the_first_value_after_a_connection_pass():
    deadband = Deadband(row(deadband=5))
    samples = [at(1, 7), at(2, 7, UNCERTAIN), at(3, None, BAD), at(4, None, BAD), at(5, 7), at(6, 8)]
    assert [sample.time for sample in deadband.passing(samples)] == [1, 2, 3, 5]
    deadband.forget()
    assert deadband.passing([at(7, 8), at(8, 8)]) == [at(7, 8)]


def test_values_that_a_server_has_queued_do_not_leave_a_bad_mark_as_the_newest():
    deadband = Deadband(row(deadband=5))
    deadband.passing([at(1, 7), at(10, None, BAD)])
    deadband.forget()
    assert [sample.time for sample in deadband.passing([at(8, 7), at(11, 7), at(12, 7)])] == [8, 11]


def test_the_value_of_a_clock_that_was_set_back_does_not_stay_the_last_published_one():
    samples = [at(100, 20), at(96, 30), at(101, 20), at(102, 20)]
    assert [sample.time for sample in Deadband(row(deadband=5)).passing(samples)] == [100, 96, 101]


def test_a_scale_applies_to_numbers_and_arrays_and_fails_for_anything_else():
    scaler = Scaler(row("scale,offset", "0.1,-1"))
    scaled = scaler.scaled([at(1, 213), at(2, [10, None, [20]]), at(3, None, BAD), at(4, True)])
    assert [sample.value for sample in scaled] == [20.3, [0, None, [1]], None, None]
    assert scaled[3].quality == BAD and "no number" in scaler.failures["a"]
    scaler.scaled([at(5, 1)])
    assert not scaler.failures
    assert "too large" in Scaler(row("scale", "1e10")).scaled([at(1, 1e308)])[0].error


def test_a_change_of_exactly_the_deadband_never_passes():
    for first, second in [(83.4, 83.5), (83.6, 83.7)]:
        assert passing(Deadband(row("deadband", "0.1")), [first, second]) == [first]


@pytest.mark.parametrize(
    ("raw", "quality"),
    [(32767, UNCERTAIN), (-32768, UNCERTAIN), (2.4e-41, UNCERTAIN), ([5, 32767], UNCERTAIN), (27648, GOOD), (0, GOOD)],
)
def test_a_scale_does_not_hide_a_fault_code(raw, quality):
    (scaled,) = Scaler(row_of("plc", "s7://plc", "name,address,type,scale\na,%IW64,Int,0.00036")).scaled([at(1, raw)])
    assert scaled.quality == quality
