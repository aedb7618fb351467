"""The search of the history finds a topic's newest messages, or none."""

import pytest

from gateway.broker.history.reader import Selection
from gateway.common.settings.table import Settings
from gateway.manage.editing import last_messages
from tests.support.history_files import write_history

NOW = 1_790_000_000_000
HOUR = 3_600_000


@pytest.fixture
def search(tmp_path, monkeypatch):
    """It takes the arrivals of each topic, and returns those that are found. The limits are a hundredth."""
    monkeypatch.setattr(last_messages, "utc_ms", lambda: NOW)
    monkeypatch.setattr(last_messages, "SEARCHED_MAX", 500)
    monkeypatch.setattr(last_messages, "_WINDOW_MAX", 50)
    monkeypatch.setattr(last_messages, "PER_TOPIC_MAX", 2)

    def run(arrivals, known=()):
        sent = sorted((time, topic) for topic, times in arrivals.items() for time in times)
        messages = [(topic, b"1", time) for time, topic in sent]
        write_history(tmp_path, [messages[start : start + 100] for start in range(0, len(messages), 100)])
        found = last_messages._search(
            Settings(data_dir=tmp_path), Selection(), set(known), last_messages.PER_TOPIC_MAX, with_queues=False
        )
        return {topic.decode(): [stored.arrived for stored in own[-2:]] for topic, own in found.items()}

    return run


def until(last, step_ms, count=2000):
    return [last - step_ms * back for back in reversed(range(count))]


@pytest.mark.parametrize("known", [(), ["meter"]])
@pytest.mark.parametrize("step_ms", [10, 1000, 100_000])
@pytest.mark.parametrize("last", [NOW + HOUR, NOW, NOW - 12 * HOUR, NOW - 900 * HOUR])
def test_the_newest_messages_are_found_among_more_than_the_limit(search, last, step_ms, known):
    assert search({"meter": until(last, step_ms)}, known) == {"meter": [last - step_ms, last]}


def test_each_topic_has_its_newest_messages_although_they_stopped_at_different_times(search):
    arrivals = {"a": until(NOW, 1000), "b": until(NOW - 12 * HOUR, 1000), "c": [NOW - 40 * HOUR]}
    assert search(arrivals, arrivals) == {topic: times[-2:] for topic, times in arrivals.items()}


def test_a_topic_whose_newest_message_is_beyond_the_limit_has_none(search):
    arrivals = {"live": [NOW], "burst": [NOW - 2 * HOUR, *[NOW - HOUR] * 600, NOW - HOUR + 1]}
    assert search(arrivals, arrivals) == {"live": [NOW]}
