"""The message of each topic that doctor and the alarms look at."""

from gateway.common.base.value_options import DEFAULTS
from gateway.values.samples import ALL_BYTES_MAX, RENEW_MS, SAMPLE_BYTES_MAX, STALE_MS, Samples

T = 1_772_439_300_000


def offer(samples, now, payload=b"1", error="", topic="t"):
    samples.offer(topic, payload, T + now, True, DEFAULTS, now, error)


def test_unreadable_messages_are_counted_in_a_row_and_once_for_all_destinations():
    samples, found = Samples(), []
    for now, error in [(0, "a"), (1, "b"), (1, "b"), (RENEW_MS, "c"), (RENEW_MS + 1, ""), (RENEW_MS + 2, "d")]:
        offer(samples, now, error=error)
        sample = samples.by_topic["t"].latest or samples.by_topic["t"]
        found.append((sample.serial, sample.unreadable))
    assert found == [(0, 1), (1, 2), (1, 2), (2, 3), (3, 0), (4, 1)]
    assert (samples.by_topic["t"].taken, samples.failures) == (RENEW_MS, {"t": (T + RENEW_MS + 2, "d")})


def test_a_large_message_waits_for_the_renewal_and_leaves_only_its_verdict():
    samples = Samples()
    for now, error in [(0, None), (1, "binary"), (2, "")]:
        offer(samples, now, bytes(SAMPLE_BYTES_MAX), error)
    sample = samples.by_topic["t"]
    assert (sample.payload, sample.verdict, sample.latest) == (b"", "binary", None)


def test_only_a_stale_topic_makes_room():
    samples, payload = Samples(), bytes(SAMPLE_BYTES_MAX - 3)
    topics = [f"{n:03}" for n in range(ALL_BYTES_MAX // SAMPLE_BYTES_MAX)]
    for topic in topics * 2:
        offer(samples, 0, payload, "binary", topic)
    for now, topic in [(RENEW_MS, "000"), (STALE_MS - 1, "no"), (STALE_MS, "yes")]:
        offer(samples, now, payload, topic=topic)
    assert (list(samples.by_topic), "001" in samples.failures) == ([*topics[2:], "000", "yes"], False)
