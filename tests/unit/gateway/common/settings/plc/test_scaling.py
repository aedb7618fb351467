"""From a raw number to a value."""

import pytest

from gateway.common.settings.plc.scaling import scaling_of
from gateway.common.settings.plc.tag_table import Tag, TagError


@pytest.mark.parametrize(
    ("scale", "offset", "value"),
    [("0,1", "", 0.3), ("", "-40", -37), ("2", "5", 11)],
)
def test_offset_is_added_after_the_exact_scaling(scale, offset, value):
    assert scaling_of(Tag("a", "1", scale=scale, offset=offset), True, 2).apply(3) == value


def test_markers_match_by_bits_or_by_number():
    scaling = scaling_of(Tag("a", "1", no_value="0x8000 -1"), True, 2)
    assert [raw for raw in (-32768, -1, 0, 128) if scaling.is_marker(raw, raw.to_bytes(2, signed=True))] == [-32768, -1]


@pytest.mark.parametrize(("clamp", "values"), [("0..", [0, 200]), ("..1,5", [-2, 1.5]), ("-1 .. 1e2", [-1, 100])])
def test_clamp_limits_the_scaled_value(clamp, values):
    scaling = scaling_of(Tag("a", "1", scale="2", clamp=clamp), True, 2)
    assert [scaling.apply(raw) for raw in (-1, 100)] == values


@pytest.mark.parametrize("clamp", ["1", "..", "0...5", "5..1", "1..2..3", "a..b"])
def test_clamp_that_is_no_clear_range_is_refused(clamp):
    with pytest.raises(TagError, match="clamp"):
        scaling_of(Tag("a", "1", clamp=clamp), True, 2)
