"""Prefixes and numbers in quotes reach every form, with and without tags, and the same by a plan."""

import json
from decimal import Decimal
from zlib import crc32

import pytest

from gateway.common.base.source_tags import TagRule, TagSet
from gateway.common.base.value_options import DEFAULTS, with_hints
from gateway.values.conversion import Conversion
from gateway.values.field_points import FieldPoints
from gateway.values.forms import ExactPoints, prepare_points
from gateway.values.plans.cache import Plans
from gateway.values.plans.plan import Match
from gateway.values.reader import read
from gateway.values.tags import TaggedPoints, Tagging
from gateway.values.ties.undecided import DeliveryCounter

T = 1_799_100_000_000
OPTIONS = with_hints(DEFAULTS, b'{"by":"meter_no"}')


def converted(payload, tags, layout, reading=None):
    tagging = None if tags is None else Tagging(tags)
    points = None if layout == "json" else ExactPoints(b"", False, DeliveryCounter(), "", 0)
    if points is not None and tagging is not None:
        points = TaggedPoints(points, tagging, layout == "fields")
    elif layout == "fields":
        points = FieldPoints(points, "a")
    conversion = Conversion("a", payload, T, True, OPTIONS, points, reading, tagging=tagging)
    while not conversion.advance(1000):
        pass
    return conversion.output.decode()


@pytest.mark.parametrize(
    ("is_scaled", "layout", "expected"),
    [
        (False, "values", 'metric=7/raw_level value_string="215.0",value=215.0,quality=192i '),
        (False, "fields", '7/raw_level:text="215.0",7/raw_level=215.0 '),
        (False, "json", '"name":"7/raw_level","datatype":"String","value":"215.0"'),
        (True, "values", 'metric=7/Level value_string="215.0",value=21.5,quality=192i,unit="m" '),
        (True, "fields", '7/Level:text="215.0",7/Level=21.5,7/Level:unit="m" '),
        (True, "json", '"name":"7/Level","datatype":"Double","value":21.5'),
    ],
)
def test_number_in_quotes_of_a_device_with_a_prefix(is_scaled, layout, expected):
    rule = TagRule("Level", "raw_level", "", Decimal("0.1"), Decimal(0), "m", True)
    tags = TagSet("a", "", lambda: [rule]).for_topic("a") if is_scaled else None
    plans = Plans()
    for level in [*range(40), 215.0]:
        payload = json.dumps({"meter_no": 7, "raw_level": str(level)}).encode()
        reading = plans.reading("a", payload, T, True, OPTIONS)
    assert isinstance(reading, Match)
    assert expected in converted(payload, tags, layout)
    assert converted(payload, tags, layout, reading) == converted(payload, tags, layout)


@pytest.mark.parametrize(
    ("payload", "stated"), [(b'"21.5"', b"21.5quality=192i"), (b"-9999", b"value=-9999,quality=192i")]
)
def test_checksum_of_a_key_covers_only_what_the_device_has_stated(payload, stated):
    (value,) = read("a", payload, T).values
    prepare_points("a", [value])
    assert value.content_checksum() == crc32(stated)
