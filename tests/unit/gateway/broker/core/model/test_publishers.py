"""What an added source has published."""

from gateway.broker.core.model.publishers import TOPICS_MAX, Publishers
from gateway.mqtt.encode import make_publish


def test_known_topics_are_still_counted_at_the_limit():
    counts = Publishers().counts_of("press", "plc")
    for topic in (*map(str, range(TOPICS_MAX + 1)), "0"):
        counts.add(topic, make_publish(topic))
    assert (counts.by_topic["0"], len(counts.by_topic)) == (2, TOPICS_MAX)
