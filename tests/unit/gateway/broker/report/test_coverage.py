"""The times in which no destination has taken a source."""

import pytest

from gateway.broker.report.coverage import Coverage, as_declared
from gateway.broker.report.state import Taken
from gateway.common.base.destinations import DECODED_ID, HOST_STREAM_ID, MAPPING_ID
from gateway.common.settings.groups.collector import Collectors
from gateway.common.settings.groups.mapping import mapping_of
from gateway.common.settings.groups.source_parts import node_filter
from gateway.common.settings.table import Settings
from gateway.common.util.filter_index import index_of

NODE, DECODED = node_filter("g/e"), Settings().decoded_prefix


@pytest.mark.parametrize(
    ("subscribed", "untaken"),
    [
        ([(10, 90)], []),
        ([(11, 89)], [(10, 10), (90, 90)]),
        ([(50, 0), (0, 49)], []),
        ([(0, 60), (20, 30), (70, 0)], [(61, 69)]),
        ([(1, 5), (95, 96), (99, 0)], [(10, 90)]),
    ],
)
def test_every_millisecond_outside_the_subscriptions_is_untaken(subscribed, untaken):
    coverage = Coverage([Taken("a/#", (), *times) for times in subscribed], Settings())
    assert list(coverage.untaken("a/b", 10, 90)) == untaken


@pytest.mark.parametrize(
    ("taken", "some", "whole"),
    [
        (Taken("spBv1.0/#"), True, True),
        (Taken("spBv1.0/g/NDATA/e"), True, False),
        (Taken("spBv1.0/g/+/e/d"), True, False),
        (Taken("spBv1.0/g/NBIRTH/e"), False, False),
        (Taken("spBv1.0/#", ("spBv1.0/g/+/e/d",)), True, False),
        (Taken("spBv1.0/#", ("spBv1.0/g/#",)), False, False),
        (Taken(f"{DECODED}/g/e/+/#"), True, True),
        (Taken(f"{DECODED}/g/e/+/speed"), True, False),
        (Taken(f"{DECODED}/#", (f"{DECODED}/g/e/d/speed",)), True, False),
        (Taken(f"{DECODED}/g/other/#"), False, False),
    ],
)
def test_only_all_data_of_a_node_counts_as_proof(taken, some, whole):
    coverage = Coverage([taken], Settings(), {DECODED_ID: [Taken(NODE)]})
    assert (coverage.takes(NODE), not any(coverage.untaken(NODE, 10, 90))) == (some, whole)


def test_decoded_topics_count_only_while_the_node_was_decoded():
    taken = [Taken(f"{DECODED}/#", (), 20, 60)]
    coverage = Coverage(taken, Settings(), {DECODED_ID: [Taken(NODE, (), 40, 80)]})
    assert list(coverage.untaken(NODE, 10, 90)) == [(10, 39), (61, 90)]
    assert not Coverage(taken, Settings(), {}).takes(NODE)


@pytest.mark.parametrize(
    ("filter", "found"),
    [
        ("a", "a a/#"),
        ("a/b", "+/b a/# a/+"),
        ("x/+", "+/b"),
        ("+/c/d", "a/# a/c/d"),
        ("a/c/#", "a/# a/+ a/c/d"),
        ("x", ""),
    ],
)
def test_index_finds_each_filter_with_a_common_topic_once(filter, found):
    assert sorted(index_of(["a", "a/#", "a/+", "+/b", "a/c/d"]).overlapping(filter)) == found.split()


def with_mapping(**keys):
    return Settings(mapping=[mapping_of({"name": "m", "topic": "line/+", "group": "g", "node": "e", **keys})])


@pytest.mark.parametrize(
    ("keys", "filter", "takes"),
    [
        ({}, "g/NDATA/e", True),
        ({}, "g/DDATA/#", False),
        ({}, "g/+/other/#", False),
        ({"node": "plc-{2}"}, "g/NDATA/plc-a", True),
        ({"device": "{2}"}, "g/DDATA/e/a", True),
        ({"device": "d"}, "g/DDATA/e/other", False),
        ({"device": "d"}, "g/NDATA/e", False),
    ],
)
def test_mapped_topic_is_taken_with_the_node_or_device_that_it_becomes(keys, filter, takes):
    assert Coverage([Taken(f"spBv1.0/{filter}")], with_mapping(**keys)).takes("line/a") == takes


def test_mapped_topic_counts_only_while_it_was_both_read_and_collected():
    read = {MAPPING_ID: [Taken("line/+", (), 0, 30), Taken("line/+", (), 50)]}
    coverage = Coverage([Taken(NODE, (), 20, 60)], with_mapping(), read)
    assert list(coverage.untaken("line/a", 10, 90)) == [(10, 19), (31, 49), (61, 90)]


@pytest.mark.parametrize(
    ("changes", "takes"),
    [
        ({}, True),
        ({"decoded_enabled": False}, False),
        ({"bridge_enabled": False}, False),
        ({"decoded_nodes": ["g"]}, True),
        ({"decoded_nodes": ["g/e"]}, True),
        ({"decoded_nodes": ["h", "g/other"]}, False),
    ],
)
def test_settings_tell_which_nodes_reach_the_decoded_topics(changes, takes):
    assert Coverage([Taken(f"{DECODED}/#")], Settings(**{"decoded_enabled": True} | changes)).takes(NODE) == takes


@pytest.mark.parametrize(
    ("queued", "owed"),
    [("spBv1.0/#", ["spBv1.0/g/+/e/#"]), ("spBv1.0/+/DDATA/+/d", ["spBv1.0/g/DDATA/e/d"]), ("spBv1.0/h/#", [])],
)
def test_only_the_direct_host_is_limited_to_its_declared_topics(queued, owed):
    collectors = list(Collectors().parse([{"name": "scada", "topics": [NODE]}]))
    settings, taken = Settings(collector=collectors, primary_host_id="scada"), [Taken(queued, (), 5, 9)]
    assert as_declared(HOST_STREAM_ID, taken, settings) == [Taken(filter, (), 5, 9) for filter in owed]
    assert as_declared("historian", taken, settings) == as_declared(HOST_STREAM_ID, taken, Settings()) == taken
