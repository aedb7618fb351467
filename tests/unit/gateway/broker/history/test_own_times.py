"""The times that a message gives for its values."""

import json

import pytest

from gateway.broker.core.model.message import Message
from gateway.broker.history import own_times
from gateway.broker.history.index import NUMBER_MAX
from gateway.broker.history.own_times import OwnTimes
from tests.support.history_files import DATA_TOPIC, HOUR, T0
from tests.support.sparkplug import spb_bytes as spb
from tests.unit.gateway.values.shapes import ARRIVED, SHAPES


@pytest.mark.parametrize(
    ("topic", "payload", "times"),
    [
        (DATA_TOPIC, spb.data(1, 7, T0 - HOUR), {T0 - HOUR}),
        (DATA_TOPIC, spb.data(1, 7, NUMBER_MAX), set()),
        ("spBv1.0/STATE/host", b'{"online":true,"timestamp":%d}' % (T0 - HOUR), {T0 - HOUR}),
    ],
)
def test_times_are_read_in_the_format_of_the_topic_and_must_fit_an_index(topic, payload, times):
    message = Message(topic.encode(), payload, 1, False)
    message.arrived_utc = T0
    assert OwnTimes().of(message) == times


SPELLINGS = [
    1_760_000_000,
    1.76e18,
    "/Date(1760000000123+0200)/",
    "2025-10-09T14:23:20+05:30",
    "202510-09 0853Z",
    "20251009T0853Z",
    "Thu, 9 Oct 2025 08:53:20 GMT",
    "Oct 9, 2025 10:53 GMT+2",
    "9.10.2025 09:53Z",
]


@pytest.mark.parametrize("spelling", SPELLINGS)
def test_shortcut_for_flat_objects_misses_no_spelling_of_a_date(spelling):
    message = Message(b"t", json.dumps({"timestamp": spelling, "heat": 7}).encode(), 1, False)
    message.arrived_utc = T0
    assert len(OwnTimes().of(message)) == 1


def test_shortcut_agrees_with_the_reader_on_all_known_shapes():
    for shape in SHAPES:
        payload = shape["payload"] if isinstance(shape.get("payload"), str) else json.dumps(shape.get("payload"))
        message = Message(b"t", payload.encode(), 1, False)
        message.arrived_utc = ARRIVED
        assert OwnTimes().of(message) == {value.time for value in OwnTimes().plain_values(message)} - {0, ARRIVED}


def test_flat_object_without_a_date_is_not_read(monkeypatch):
    monkeypatch.setattr(own_times, "Reading", None)
    assert OwnTimes().of(Message(b"t", b'{"heat":21.375,"count":99999,"state":"run"}', 1, False)) == set()
