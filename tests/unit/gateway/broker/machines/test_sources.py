"""How sources are named and selected."""

import pytest

from gateway.broker.machines.sources import common, node_of, of_topic, selected_by
from gateway.common.settings.groups.source_parts import node_filter


@pytest.mark.parametrize(
    ("topic", "source"),
    [("spBv1.0/STATE/a/b", "spBv1.0/STATE/a/b"), ("spBv1.0/g/NDATA", "spBv1.0/g/NDATA"), ("a/b/" + "c" * 200, "a/b/#")],
)
def test_an_odd_topic_has_a_source_that_covers_it(topic, source):
    assert of_topic(topic) == source


@pytest.mark.parametrize(
    "source", ["spBv1.0/g/+/+/#", "spBv1.0/+/+/n/#", "spBv1.0/g/+/n/d", "spBv1.0/g/DDATA/n/#", "a/g/+/n/#"]
)
def test_only_all_topics_of_one_node_are_that_node(source):
    assert node_of(source) == ""


def test_a_node_is_selected_by_its_group_its_name_or_one_of_its_devices():
    assert [name for name in ("g", "g/n", "g/n/d", "g/m", "n") if selected_by(node_filter("g/n"), name)] == [
        "g",
        "g/n",
        "g/n/d",
    ]


def test_a_filter_that_is_too_long_to_store_is_widened():
    assert common(["a" * 1000 + "/b"]) == "#"
