"""Each spelling of a device's time gives the right millisecond, or is not believed."""

from datetime import UTC, datetime, timedelta

import pytest

from gateway.common.base.value_options import Options
from gateway.values.model import Result
from gateway.values.times import EARLIEST_MS, FUTURE_MS, LATEST_MS, NO_DATE, PAST_MS, REJECTED, Clock

NOW = 1_760_000_000_000  # 2025-10-09T08:53:20Z
HOUR = 3_600_000


def clock(result=None, synchronised=True, **options):
    return Clock(NOW, synchronised, Options(**options), result or Result())


@pytest.mark.parametrize(("fraction", "ms"), [("", 0), (".5", 500), (".05", 50), (".005", 5), (".123999", 123)])
@pytest.mark.parametrize("form", ["1760000000{}", "2025-10-09T08:53:20{}Z"])
def test_a_fraction_of_a_second_is_cut_to_milliseconds(form, fraction, ms):
    assert clock().instant(form.format(fraction)) == NOW + ms


@pytest.mark.parametrize(
    "given",
    [
        1_760_000_000.123,
        1_760_000_000_123,
        1_760_000_000_123_999,
        1_760_000_000_123_999_999,
        134_044_736_001_230_000,
        638_955_968_001_230_000,
        " 1760000000123 ",
        "/Date(1760000000123+0200)/",
        (("Seconds", 1_760_000_000), ("nanos", 123_999_999)),
        (("value", 1_760_000_000_123),),
        "2025-10-09T14:23:20.123+05:30",
        "2025-10-09T05:23:20,123-0330",
        "2025-10-09T10:53:20.123+02:00[Europe/Berlin]",
        "Thu, 9 Oct 2025 08:53:20.123 GMT",
        "Oct 9, 2025 10:53:20.123 GMT+2",
        "9.10.2025 09:53:20.123",
        "DTL#2025-10-09-09:53:20.123",
        "20251009095320123",
    ],
)
def test_spellings_of_one_instant_in_a_plant_one_hour_east(given):
    assert clock(zone=lambda local: local - HOUR).instant(given) == NOW + 123


@pytest.mark.parametrize(
    ("order", "text", "expected"),
    [
        ("dmy", "02/03/25 13:00Z", "2025-03-02T13:00Z"),
        ("mdy", "02/03/2025 1:00 pm UTC", "2025-02-03T13:00Z"),
        ("mdy", "02.03.2025 13:00Z", "2025-02-03T13:00Z"),
        ("ymd", "25-02-03 12:30 AM UTC", "2025-02-03T00:30Z"),
        ("dmy", "02-Mar-25 12:30 PM UTC", "2025-03-02T12:30Z"),
        ("dmy", "2024-12-31T23:59:60Z", "2025-01-01T00:00Z"),
    ],
)
def test_a_declared_order_of_day_and_month(order, text, expected):
    assert clock(date_order=order).instant(text) == datetime.fromisoformat(expected).timestamp() * 1000


def test_every_day_of_a_leap_year_and_a_common_year():
    for days in range(731):
        day = datetime(2023, 1, 1, tzinfo=UTC) + timedelta(days)
        assert clock().instant(day.isoformat()) == day.timestamp() * 1000


@pytest.mark.parametrize(
    "given",
    [
        "2025-02-29T00:00Z",
        "2025-04-31T00:00Z",
        "2025-04-00T00:00Z",
        "2024-13-01T00:00Z",
        "2025-01-01T24:00Z",
        "2025-01-01T00:60Z",
        "2025-01-01T00:00:61Z",
        "02/03/2025 13:00Z",
        86_400,
        True,
        float("nan"),
        float("inf"),
        (("nanos", 5),),
    ],
)
def test_impossible_and_ambiguous_dates_are_none(given):
    assert clock().instant(given) == NO_DATE


@pytest.mark.parametrize(
    ("synchronised", "first", "last"), [(True, NOW - PAST_MS, NOW + FUTURE_MS), (False, EARLIEST_MS, LATEST_MS)]
)
def test_the_believable_range_depends_on_the_gateways_own_clock(synchronised, first, last):
    checked = clock(synchronised=synchronised).checked
    assert [checked(ms) for ms in (first - 1, first, last, last + 1)] == [REJECTED, first, last, REJECTED]


def test_an_uptime_is_not_taken_for_seconds_of_a_distant_year():
    assert clock(synchronised=False).instant(3_000_000_000) == NO_DATE


@pytest.mark.parametrize(
    ("text", "zone", "doubt", "time"),
    [
        ("2025-10-09 08:00", None, "no_zone", 0),
        ("1999-01-01T00:00Z", None, "time_out_of_range", 0),
        ("noon", None, "no_date", NOW),
    ],
)
def test_an_unusable_time_is_counted_and_only_no_date_takes_the_enclosing_one(text, zone, doubt, time):
    result = Result()
    reader = clock(result, zone=zone)
    assert reader.time_for(reader.instant(text), outer=NOW) == time
    assert (list(result.doubts), result.rejected_times) == ([doubt], 1)


@pytest.mark.parametrize("given", [NOW, "2025-10-09 08:00", "1999-01-01T00:00Z", "noon"])
def test_arrival_time_ignores_any_time_without_a_doubt(given):
    result = Result()
    reader = clock(result, arrival_time=True)
    assert (reader.time_for(reader.instant(given), outer=NOW), result.doubts, result.rejected_times) == (0, {}, 0)


@pytest.mark.parametrize(
    ("rows", "column"),
    [([[NOW - HOUR, NOW, NOW + HOUR]], 1), ([[NOW, NOW]], 0), ([[NOW], [1]], -1), ([[NOW], [1], [NOW]], 0), ([], -1)],
)
def test_rows_are_dated_by_the_nearest_column_that_is_mostly_dates(rows, column):
    assert clock().column_of(rows) == column
