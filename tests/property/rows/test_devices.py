"""Devices run against the reader and the rule for ties, into a table in which a row replaces one with its key.

docs/design/ties.md lists the faults that are allowed here.
"""

import json
import random
from dataclasses import replace
from functools import partial

import pytest

from gateway.common.base.value_options import DEFAULTS
from gateway.values.reader import Reading
from gateway.values.ties.events import Sender
from tests.property.rows import devices
from tests.property.rows.devices import COARSE, CRASH, FINE, OUTAGE_MS, SLOW, START, STOPPED
from tests.property.rows.expected import faults_of
from tests.support.tie_rig import TieRig

TAGS = 3
PRESS = Sender("press", "press")
SMALL_MEMORY = {"readings_max": 50}
seeds = pytest.mark.parametrize("seeds", [range(1), pytest.param(range(1, 6), marks=pytest.mark.slow)], ids=len)


def run(device, seed, restarts=False, **limits):
    """Return the table's faults, the rig, and the table. With ``restarts``, the gateway often stops normally."""
    rng = random.Random(seed)
    measurements, sent = device(rng)
    rig, table, now = TieRig(rng.randrange(10**7), **limits), {}, START
    for number, message in enumerate(sent):
        if message is CRASH:
            rig.crash(now + OUTAGE_MS)
            continue
        now = START + message.arrival
        if restarts and number % 7 == 0:
            rig.restart(now)
        reading = Reading("press", json.dumps(message.document).encode(), now, True, DEFAULTS)
        while not reading.advance():
            pass
        values = reading.result.values
        for value, tie in zip(values, rig.decide(values, now, is_dup=message.is_dup, sender=PRESS), strict=True):
            table[value.name, value.time - value.shift, tie] = value.value
    return faults_of(measurements, table), rig, table


def cases(**named):
    return pytest.mark.parametrize("device", named.values(), ids=named)


def device(habit, clock, **how):
    return partial(habit, clock=clock, **how)


@seeds
@cases(
    coarse=device(devices.steady, COARSE),
    coarse_switch=device(devices.steady, COARSE, is_switch=True),
    stopped=device(devices.steady, STOPPED),
    retransmits_fine=device(devices.repeating, FINE, back=(1, 10), is_dup=True),
    retransmits_coarse=device(devices.repeating, COARSE, back=(1, 10), is_dup=True),
    replays_fine=device(devices.repeating, FINE, back=(20, 90)),
    replays_slow=device(devices.repeating, SLOW, back=(20, 90)),
    replays_coarse=device(devices.repeating, COARSE, back=(20, 90)),
    replays_switch=device(devices.repeating, COARSE, back=(20, 90), is_switch=True),
    late_fine=device(devices.late, FINE),
    late_slow=device(devices.late, SLOW),
    late_coarse=device(devices.late, COARSE),
    all_tags=devices.listing_all_tags,
    overlaps_fine=device(devices.batching, FINE, size=5, step=1),
    batches_coarse=device(devices.batching, COARSE, size=4, step=4),
    crashes_fine=device(devices.repeating, FINE, back=(0, 5), is_dup=True, crashes=True),
    crashes_slow=device(devices.repeating, SLOW, back=(0, 5), is_dup=True, crashes=True),
)
def test_each_message_is_found_whole_and_once_and_a_lone_value_keeps_the_tie_0(device, seeds):
    for seed in seeds:
        faults, rig, _ = run(device, seed)
        assert not any(faults), faults
        assert rig.possible_doubles == 0
        assert rig.commits <= 1, "all series of a message share the commit"


@seeds
@cases(
    on_time=device(devices.steady, COARSE, is_switch=True),
    slower=device(devices.steady, replace(COARSE, period_ms=430), is_switch=True),
    replays=device(devices.repeating, COARSE, back=(20, 90), is_switch=True, every=100),
)
def test_equal_events_within_a_second_each_have_a_row(device, seeds):
    for seed in seeds:
        _, _, table = run(device, seed)
        assert len(table) == devices.COUNT


@seeds
@cases(
    fine=device(devices.steady, replace(FINE, step_ms=5000, step_every=100)),
    slow=device(devices.steady, replace(SLOW, step_ms=30_000, step_every=100)),
    coarse=device(devices.steady, replace(COARSE, step_ms=5000, step_every=100)),
    far_fine=device(devices.steady, replace(FINE, step_ms=20_000, step_every=250)),
    far_slow=device(devices.steady, replace(SLOW, step_ms=200_000, step_every=250)),
)
def test_a_clock_that_is_set_back_replaces_no_row_also_beyond_the_memory(device, seeds):
    for seed in seeds:
        faults, _, _ = run(device, seed, **SMALL_MEMORY)
        assert (faults.lost, faults.doubled, faults.mixed, faults.wrong_last) == (0, 0, 0, 0)


@seeds
@cases(
    forgotten_fine=device(devices.repeating, FINE, back=(200, 250), every=290),
    forgotten_slow=device(devices.repeating, SLOW, back=(200, 250), every=290),
    crash_fine=device(devices.replaying_after_crash, FINE),
    crash_slow=device(devices.replaying_after_crash, SLOW),
    at_once_after_crash_fine=device(devices.repeating, FINE, back=(50, 90), crashes=True, every=200),
    at_once_after_crash_slow=device(devices.repeating, SLOW, back=(50, 90), crashes=True, every=200),
)
def test_a_replay_that_is_not_remembered_doubles_at_most_its_first_message(device, seeds):
    for seed in seeds:
        faults, rig, _ = run(device, seed, **SMALL_MEMORY)
        assert (faults.lost, faults.mixed) == (0, 0)
        assert faults.doubled <= min(TAGS, rig.possible_doubles)


@seeds
@cases(
    overlaps=device(devices.batching, COARSE, size=5, step=1),
    overlaps_switch=device(devices.batching, COARSE, size=5, step=1, is_switch=True),
    overlaps_short_switch=device(devices.batching, replace(COARSE, period_ms=200), size=3, step=2, is_switch=True),
    overlaps_long=device(devices.batching, COARSE, size=30, step=10),
    batches_switch=device(devices.batching, COARSE, size=4, step=4, is_switch=True),
    crashes=device(devices.repeating, COARSE, back=(0, 5), is_dup=True, crashes=True),
    crashes_halves=device(devices.repeating, replace(COARSE, period_ms=500), back=(0, 1), is_dup=True, crashes=True),
    crashes_stopped=device(devices.repeating, STOPPED, back=(0, 5), is_dup=True, crashes=True),
    crash_and_replay=device(devices.replaying_after_crash, COARSE),
)
def test_where_the_gateway_cannot_know_it_doubles_rows_and_counts_them(device, seeds):
    for seed in seeds:
        faults, rig, _ = run(device, seed)
        assert (faults.lost, faults.mixed) == (0, 0)
        assert faults.doubled <= rig.possible_doubles


@seeds
@cases(
    retransmits=device(devices.repeating, COARSE, back=(1, 10), is_dup=True, is_switch=True),
    late=device(devices.late, COARSE, is_switch=True),
    set_back=device(devices.steady, replace(COARSE, step_ms=5000, step_every=100), is_switch=True),
)
def test_a_lone_switch_that_comes_back_to_a_second_keeps_each_of_its_states(device, seeds):
    """It loses changes, since a state that returns looks exactly like a repeat."""
    for seed in seeds:
        measurements, _ = device(random.Random(seed))
        faults, _, table = run(device, seed)
        assert (faults.mixed, faults.doubled) == (0, 0)
        assert {(time, value) for (_, time, _), value in table.items()} == {
            (time, values["state"]) for time, values in measurements
        }


@pytest.mark.parametrize("seeds", [range(3), pytest.param(range(3, 60), marks=pytest.mark.slow)], ids=len)
@pytest.mark.parametrize("crashes", [False, True])
def test_bad_luck_loses_and_mixes_nothing_unless_a_crash_meets_a_clock_that_was_set_back(crashes, seeds):
    for seed in seeds:
        faults, _, _ = run(partial(devices.unlucky, steps=not crashes, crashes=crashes), seed)
        assert (faults.lost, faults.mixed) == (0, 0), seed


@seeds
def test_a_normal_restart_changes_no_row(seeds):
    unlucky = partial(devices.unlucky, steps=True, crashes=False)
    for seed in seeds:
        assert run(unlucky, seed, restarts=True)[2] == run(unlucky, seed)[2]
