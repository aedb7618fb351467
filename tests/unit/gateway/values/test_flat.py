"""The shortcuts from JSON to line protocol change no result."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.common.base.value_options import DEFAULTS
from gateway.connectors.inputs.broker_link import payload_of
from gateway.connectors.inputs.model import Sample
from gateway.values import forms
from gateway.values.flat import is_input_tag, read_flat
from gateway.values.json_text import parsed
from gateway.values.model import GOOD, Result, Value
from gateway.values.structure import Walker
from gateway.values.times import Clock

T = 1_767_225_600_000
KEYS = st.sampled_from("timestamp t a a/ /a a/b 1767225600 error unit value dataItemId result code meta".split())
CONTENTS = st.sampled_from([T, T // 1000, "2026-01-01T00:00:00Z", "1999-01-01T00:00:00Z", 1.5, "7", True, None, [1]])


@given(st.lists(st.tuples(KEYS, CONTENTS), max_size=3))
def test_a_flat_object_gives_the_values_of_the_full_reader(pairs):
    document = (*((f"zone{number}", number) for number in range(5)), *pairs)

    def read(may_take_shortcut):
        result = Result()
        clock = Clock(T, True, DEFAULTS, result)
        if not (may_take_shortcut and read_flat(document, clock, result)):
            assert pairs or not may_take_shortcut
            walker = Walker("data", clock, DEFAULTS, result, False)
            walker.start(document)
            walker.advance(10**6)
        return list(map(forms.metric_of, result.values)), result.shape, result.notes, result.rejected_times

    assert read(True) == read(False)


TAG = {"name": "speed", "value": 1.5, "timestamp": T, "quality": GOOD}
ODD_CONTENTS = [
    "",
    " ",
    "/",
    "a/",
    "press",
    "x" * 500,
    "7",
    0,
    64,
    192.0,
    2**70,
    float("nan"),
    True,
    None,
    [1],
    T / 1000,
]
SURROUNDINGS = [(), (("device", "press"), ("time", T - 5)), (("quality", "bad"),), (("name", "n"), ("type", "bool"))]


@pytest.mark.parametrize("key", [*TAG, "unit", "repeat"])
@pytest.mark.parametrize("around", SURROUNDINGS)
def test_the_tags_of_an_input_give_the_values_of_the_full_reader(around, key):
    def read(document, takes_shortcut):
        result = Result()
        walker = Walker("data", Clock(T, True, DEFAULTS, result), DEFAULTS, result, False)
        walker.takes_shortcut = takes_shortcut
        walker.start(document)
        walker.advance(10**6)
        values = [(forms.metric_of(value), value.origin, value.variant, value.spot) for value in result.values]
        return values, result.notes, result.rejected_times, result.work

    for content in [*ODD_CONTENTS, T // 1000, T + 10**12]:
        tags = [tuple(tag.items()) for tag in (TAG, TAG | {key: content}, TAG | {"unit": "rpm", key: content})]
        for wrapper in ("metrics", "value", "rx_metadata"):
            document = (*around, (wrapper, tags))
            assert read(document, True) == read(document, False)


def test_what_an_input_publishes_takes_the_shortcut():
    payload = payload_of([Sample("speed", 1.5, T, GOOD, "rpm"), Sample("on", True, T, GOOD, "")])
    ((_, tags),) = parsed(payload.decode(), DEFAULTS)
    assert [is_input_tag(tag) for tag in tags] == [True, True]


def test_series_stay_right_beyond_the_cache():
    for topic in ("a b", "c", "a b"):
        values = [Value(f"{number:0500}", 1, T, GOOD, "") for number in range(forms.CACHED_CHARS_MAX // 1000)]
        forms.prepare_points(topic, values)
        assert all(value.series == forms.series_of(topic, value.name) for value in values)
        assert forms._SERIES.chars <= forms.CACHED_CHARS_MAX
