"""The values that each parser accepts and refuses."""

import pytest

from gateway.broker.imports.table import Text, ValueParser
from gateway.manage.imports.readings import (
    Bytes,
    Duration,
    Factor,
    Flag,
    Hosts,
    Integer,
    Literal,
    Priorities,
    Property,
    RateList,
    Rates,
    Word,
)


@pytest.mark.parametrize(
    ("reading", "text", "value"),
    [
        (Flag(), "true", True),
        (Flag(), "OFF", False),
        (Integer(0, 10), "7", 7),
        (Integer(None, off="never"), "-1", "never"),
        (Integer(0, off="unlimited"), "0", "unlimited"),
        (Integer(0, words={"infinity": "unlimited"}), "infinity", "unlimited"),
        (Duration(), "15s", "15000ms"),
        (Duration(), "1h30m", "5400000ms"),
        (Duration(), "0.5d", "43200000ms"),
        (Duration(), "100ms", "100ms"),
        (Duration(), "2500", "2500ms"),
        (Duration({"infinity": "never"}), "infinity", "never"),
        (Bytes(), "1MB", 1_048_576),
        (Bytes(), "64kb", 65_536),
        (Bytes(), "1024", 1024),
        (Factor(), "1.5", 1.5),
        (Word("lowest", "highest"), "highest", "highest"),
        (Literal(), "plant1.", "plant1."),
        (Hosts(), "k1:9092, [::1]:9093", ["k1:9092", "[::1]:9093"]),
        (Property("a.b", "", "none"), "x:y;a.b:7", 7),
        (Property("a.b", "", "none"), "a.b:-1", "none"),
        (Property("a.b", "", "none"), "x:y", None),
        (Priorities(), "disabled", {}),
        (Priorities(), {"a/b": "10", "a/#": "255"}, {"a/b": 10, "a/#": 255}),
    ],
)
def test_valid_values_are_converted(reading: ValueParser, text: Text, value: object) -> None:
    assert reading.toml(text) == value


@pytest.mark.parametrize(
    ("reading", "texts"),
    [
        (Flag(), ["", "maybe", {"a": "b"}]),
        (Integer(1, 10), ["0", "11", "", "1.5", "ten", "9" * 5000, "１", {"a": "b"}]),
        (Duration(), ["", "15 s", "s", "1y", "infinity", "-1s", {"a": "b"}]),
        (Bytes(), ["", "1TB", "MB", "-1", {"a": "b"}]),
        (Factor(), ["", "x", "-1", "1e9", {"a": "b"}]),
        (Word("lowest"), ["Lowest", "", {"a": "b"}]),
        (Literal(), [{"a": "b"}]),
        (Hosts(), ["", "k1", "k1:9092,", "k1:9092;k2:9092", {"a": "b"}]),
        (Property("a.b", "", "none"), ["a.b", "a.b:x", "a.b:-2", {"a": "b"}]),
        (Priorities(), ["enabled", {"a": "0"}, {"a": "256"}, {"a": "high"}]),
    ],
)
def test_invalid_values_are_refused(reading: ValueParser, texts: list[Text]) -> None:
    assert reading.allowed
    for text in texts:
        with pytest.raises(ValueError, match=r"^$"):
            reading.toml(text)


@pytest.mark.parametrize(
    ("reading", "text", "value"),
    [
        (Integer(0, off="none"), "1", 1),
        (Duration(), "1W", "604800000ms"),
        (Bytes(), "2GB", 2 << 30),
        (Property("a", "ms", "none"), "a:1001", "2s"),
        (Property("a", "ms", "none"), "a:-1", "none"),
        (Rates(), "1:60", 1),
        (RateList(), "1:2, 3:4,", "1:2,3:4"),
    ],
)
def test_small_limit_stays_a_limit_and_large_units_are_exact(reading, text, value):
    assert reading.toml(text) == value
