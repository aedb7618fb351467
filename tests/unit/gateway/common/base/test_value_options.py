"""Which reading options apply to a topic."""

import pytest

from gateway.common.base import source_tags
from gateway.common.base.value_options import DEFAULTS, Options, SourceOptions, combined, listed_qualities

SAMPLES = {bool: (True, True), str: ("first", "second"), bytes: (b"first", b"second")}


def test_each_option_comes_from_the_first_that_sets_it():
    for name, default in DEFAULTS._asdict().items():
        values = SAMPLES.get(type(default), (abs, int))
        first, second = (Options(**{name: value}) for value in values)
        assert combined(first, second) == combined(first, DEFAULTS) == combined(DEFAULTS, first) == first


def test_own_time_field_overrides_an_inherited_arrival_time():
    assert combined(Options(time_field="t"), Options(arrival_time=True)) == Options(time_field="t")


def test_narrowest_filter_wins_and_a_destinations_options_stay_its_own():
    sources = SourceOptions(
        [
            ("#", Options(no_value="all", split_text=True)),
            *((filter, Options(no_value=filter)) for filter in ("a/#", "a/+", "a/b")),
        ]
    )
    assert sources.for_topic("a/b", Options(no_value="own")) == Options(no_value="own", split_text=True)
    assert [sources.for_topic(topic).no_value for topic in ("a/b", "a/c", "a/c/d", "b", "spBv1.0/g/NDATA/e")] == [
        "a/b",
        "a/+",
        "a/#",
        "all",
        "",
    ]


@pytest.mark.parametrize(
    ("text", "items"), [("OK,Good,", ["ok", "good"]), ("0, 192", ["0", "192"]), ("Good, non-specific", [])]
)
def test_list_of_qualities_is_told_from_a_phrase(text, items):
    assert listed_qualities(text) == items


def test_a_changed_option_of_a_source_is_a_change():
    assert (
        SourceOptions([("a", DEFAULTS)])
        == SourceOptions([("a", DEFAULTS)])
        != SourceOptions([("a", Options(split_text=True))])
    )


def test_only_the_sources_around_a_topic_are_tested(monkeypatch):
    filters = ["plant/m7/data", "+/m7/#", "#", "spBv1.0/g/+/m7/#", *(f"plant/m{number}/#" for number in range(500))]
    tested, real = [], source_tags.is_of_source
    monkeypatch.setattr(source_tags, "is_of_source", lambda filter, topic: tested.append(filter) or real(filter, topic))
    sources = source_tags.SourceFilters(filters)
    assert sources.positions_for("plant/m7/data") == [0, 1, 2, 11]
    assert len(tested) <= 4
    assert sources.positions_for("spBv1.0/g/NDATA/m7") == [3]
