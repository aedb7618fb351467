"""What an added source has published."""

from gateway.broker.core.model.publishers import TOPICS_MAX, Publishers
from gateway.mqtt.encode import make_publish


def test_known_topics_are_still_counted_at_the_limit():
    publishers = Publishers()
    publishers.counts_of("press", "plc").by_topic = {str(number): 1 for number in range(TOPICS_MAX)}
    counts = publishers.counts_of("press", "plc")
    counts.add("0", make_publish("0"))
    assert counts.by_topic["0"] == 2
