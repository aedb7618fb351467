"""Only a live message ends the elements of an array, and the memory of the elements has a limit."""

import pytest

from gateway.broker.core.model.message import Message
from gateway.broker.core.routing.route_cache import route_of
from gateway.broker.core.sparkplug.ingest import for_collectors
from gateway.broker.core.sparkplug.order import LATE, LIVE
from gateway.broker.features.conversion import array_elements
from gateway.broker.features.conversion.array_elements import ArrayElements
from gateway.broker.features.conversion.state import conversion_of
from gateway.broker.features.conversion.ties import decide_ties
from gateway.values.model import GOOD, Result, Value
from sparkplug.datatypes import DataType
from sparkplug.model import Metric
from tests.support.core.core_rig import core_of
from tests.support.core.patching import patches_core
from tests.support.core.tie_plant import Plant
from tests.support.sparkplug.messages import T0, nbirth


def vanished_names(arrays):
    return [element.name for one in arrays.take_vanished() for element in one.elements]


def array_of(metric, length):
    result = Result()
    result.wholes[metric] = T0
    for at in range(length):
        element = Value(f"{metric}/{at}", 1, T0, GOOD, "")
        element.whole = metric
        result.add(element)
    return result


@pytest.mark.parametrize(("classification", "vanished"), [(LIVE, ["zones/1"]), (LATE, [])])
def test_only_a_live_message_ends_elements(classification, vanished):
    plant = Plant()
    core, now = core_of(plant.b), plant.b.now
    for zones, kind in (([1.0, 2.0], LIVE), ([3.0], classification)):
        topic, payload = nbirth(metrics=[Metric("zones", datatype=DataType.FloatArray, value=zones)])
        copy = for_collectors(core, Message(topic.encode(), payload, 0, False), kind, now)
        decide_ties(core, None, route_of(core, topic), copy, False, now)
    assert vanished_names(conversion_of(core).array_elements) == vanished


@patches_core
def test_empty_arrays_count_against_the_limit_and_vanished_elements_outlive_it(monkeypatch):
    monkeypatch.setattr(array_elements, "ELEMENTS_MAX", 10)
    arrays = ArrayElements()
    for length in (2, 1):
        arrays.follow("robot", "topic", array_of("zones", length), T0)
    for number in range(30):
        arrays.follow("robot", "topic", array_of(f"empty {number}", 0), T0)
    assert len(arrays.of("robot")) <= 10
    assert vanished_names(arrays) == ["zones/1"]
