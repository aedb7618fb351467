"""Human-readable numbers."""

import pytest

from gateway.common.util.units import about, count, figure, rate, size, span


@pytest.mark.parametrize(
    ("number", "shown"),
    [(0, "0 B"), (1023, "1023 B"), (1024, "1.0 KiB"), (1536, "1.5 KiB"), (5 << 30, "5.0 GiB"), (3 << 40, "3.0 TiB")],
)
def test_byte_sizes_are_formatted(number: int, shown: str) -> None:
    assert size(number) == shown


@pytest.mark.parametrize(
    ("millis", "shown"),
    [(0, "0.0 s"), (1500, "1.5 s"), (60_000, "1 min"), (7_800_000, "2 h 10 min"), (100 * 3_600_000, "4 d 4 h")],
)
def test_durations_are_formatted(millis: int, shown: str) -> None:
    assert span(millis) == shown


@pytest.mark.parametrize(
    ("number", "shown"),
    [
        (0, "0"),
        (999, "999"),
        (99_999, "99,999"),
        (123_456, "123 k"),
        (999_600, "1 M"),
        (12_345_678, "12.3 M"),
        (1_234_567_890, "1.23 G"),
        (9e12, "9 T"),
    ],
)
def test_counts_are_formatted(number: float, shown: str) -> None:
    assert count(number) == shown


@pytest.mark.parametrize(
    ("number", "shown"), [(0, "0"), (0.01, "< 0.1"), (0.4, "0.4"), (9.94, "9.9"), (9.96, "10"), (1234.5, "1,234")]
)
def test_rates_are_formatted(number: float, shown: str) -> None:
    assert rate(number) == shown


def test_larger_unit_begins_at_its_first_whole():
    assert [span(3_600_000), span(86_400_000)] == ["1 h 0 min", "1 d 0 h"]


@pytest.mark.parametrize(
    ("seconds", "text"),
    [
        (59, "less than a minute"),
        (119, "1 minute"),
        (3599, "59 minutes"),
        (3600, "1 hour"),
        (5400, "1.5 hours"),
        (1253 * 3600, "52 days"),
        (240 * 86_400, "8 months"),
        (1920 * 365 * 86_400, "over 20 years"),
    ],
)
def test_an_estimate_is_given_as_people_say_it(seconds, text):
    assert about(seconds) == text


def test_a_figure_has_no_exponent():
    assert [figure(number) for number in (0, 0.0000123456, 1.5, 100, 1920.4)] == [
        "0",
        "0.0000123",
        "1.5",
        "100",
        "1,920",
    ]
