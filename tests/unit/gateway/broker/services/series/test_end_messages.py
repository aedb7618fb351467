import json

import pytest

from gateway.broker.core.model.message import Message
from gateway.broker.features.conversion.rules_in_force import Rules, rules_of_ends
from gateway.broker.history.stored_message import StoredMessage
from gateway.broker.services.series import last_rows
from gateway.broker.services.series.end_messages import ends_after_retirement, input_payloads, messages_for_ends
from gateway.broker.services.series.last_rows import LastRows
from gateway.common.base.value_options import DEFAULTS, NO_SOURCES

NOW = 1_769_860_800_000


def stored(topic, payload, arrived=NOW, props=b""):
    payload = payload if isinstance(payload, bytes) else json.dumps(payload).encode()
    return StoredMessage(Message(topic.encode(), payload, 1, False, props), arrived, "", [], [], [])


def rows_of(*messages):
    rows = LastRows(lambda topic, place: rules_of_ends(place.ends) if place.ends else Rules(DEFAULTS, None))
    rows.take_all(messages)
    return rows


def test_many_long_names_end_in_several_messages_and_only_once():
    values = stored("m", {f"{'𝄞' * 200}{number}": 1 for number in range(60)})
    messages = list(messages_for_ends(ends_after_retirement(rows_of(values), NOW + 1000, NO_SOURCES)))
    ended = rows_of(values, *(stored(topic, payload, NOW + 2000, props) for topic, payload, props in messages))
    assert len(messages) > 1
    assert [last.has_ended for last in ended.found.values()] == [True] * 60
    assert ends_after_retirement(ended, NOW + 3000, NO_SOURCES) == []


def test_topic_that_goes_on_after_the_retirement_does_not_end():
    rows = rows_of(stored("gone", {"a": 1}), stored("goes/on", {"a": 1}), stored("goes/on", {"b": 1}, NOW + 2000))
    assert [end.series.topic for end in ends_after_retirement(rows, NOW + 1000, NO_SOURCES)] == ["gone"]


@pytest.mark.parametrize("lead_ms", [-600_000, 0, 20_000])
def test_end_is_dated_by_the_clock_of_the_device(lead_ms):
    rows = rows_of(stored("m", {"a": 1, "timestamp": NOW + lead_ms}))
    (end,) = ends_after_retirement(rows, NOW + 5000, NO_SOURCES)
    assert end.time == NOW + 5000 + lead_ms + 1


def test_series_beyond_the_limit_are_left_out(monkeypatch):
    monkeypatch.setattr(last_rows, "SERIES_MAX", 2)
    rows = rows_of(stored("m", {"a": 1, "b": 2, "c": 3}), stored("other", {"d": 4}))
    assert [end.series.name for end in ends_after_retirement(rows, NOW, NO_SOURCES)] == ["a", "b"]


def test_removed_array_of_a_plc_ends_with_its_elements_after_their_last_rows():
    metrics = [{"name": name, "value": [1, 2], "timestamp": NOW + 500, "quality": 192} for name in ("goes", "stays")]
    rows = rows_of(stored("inputs/oven", {"metrics": metrics}))
    (payload,) = input_payloads(rows, {"goes": "", "stays": ""}, {"stays": ""}, NOW)
    times = {metric["name"]: metric["timestamp"] - NOW for metric in json.loads(payload)["metrics"]}
    assert times == {"goes": 0, "goes/0": 501, "goes/1": 501}
