"""A local time in the hour that repeats in autumn is placed by its arrival, or is uncertain."""

import json

import pytest

from gateway.common.settings.groups.values import VALUES
from gateway.values.model import GOOD, UNCERTAIN
from gateway.values.plans.cache import Plans
from gateway.values.plans.plan import Match
from gateway.values.reader import read

BERLIN = VALUES.parse({"time_zone": "Europe/Berlin"})
MINUTE, HOUR = 60_000, 3_600_000
FIRST = 1_792_888_200_000  # 2026-10-25 02:30 in summer time
SECOND = FIRST + HOUR


def payload(clock):
    return json.dumps({"time": f"2026-10-25 {clock}", "a": 1}).encode()


def rows(reading):
    return [(value.time, value.quality) for value in reading.values]


@pytest.mark.parametrize(
    ("arrived", "time", "quality"),
    [
        (FIRST + 300, FIRST, GOOD),
        (FIRST - 3 * MINUTE, FIRST, GOOD),
        (FIRST + 25 * MINUTE, FIRST, GOOD),
        (FIRST + 45 * MINUTE, FIRST, UNCERTAIN),
        (SECOND - 3 * MINUTE, SECOND, UNCERTAIN),
        (SECOND + 300, SECOND, GOOD),
        (SECOND + 5 * HOUR, SECOND, UNCERTAIN),
    ],
)
def test_arrival_tells_which_of_the_two_hours_is_meant(arrived, time, quality):
    assert rows(read("t", payload("02:30:00"), arrived, True, BERLIN)) == [(time, quality)]


def test_buffer_that_may_span_both_hours_is_uncertain_only_within_them():
    buffer = b"[%b]" % b",".join(payload(clock) for clock in ("01:30:00", "02:10:00", "02:30:00"))
    assert rows(read("t", buffer, SECOND, True, BERLIN)) == [
        (FIRST - HOUR, GOOD),
        (SECOND - 20 * MINUTE, UNCERTAIN),
        (SECOND, UNCERTAIN),
    ]


def test_plan_gives_the_same_rows():
    plans = Plans()
    for _ in range(100):
        reading = plans.reading("t", payload("01:30:00"), FIRST - HOUR, True, BERLIN)
    assert isinstance(reading, Match)
    for arrived, quality in ((SECOND, GOOD), (SECOND + HOUR, UNCERTAIN)):
        reading = plans.reading("t", payload("02:30:00"), arrived, True, BERLIN)
        reading.advance()
        assert rows(reading.result) == [(SECOND, quality)]
