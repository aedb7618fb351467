"""A message that matches two "in" filters is published once, whether the remote broker copies it or not."""

import pytest

from gateway.broker.features.uplink import copies
from gateway.broker.features.uplink.copies import Copies, overlapping
from gateway.mqtt.packets import Publish

FILTERS = ["hall/line1/#", "hall/+/count", "yard/#"]


def kept(arrivals, topic=b"hall/line1/count"):
    """Each arrival is a time, a payload and its subscription identifiers."""
    screen = Copies()
    screen.filters = overlapping(FILTERS)
    return sum(not screen.is_copy(topic, packet(payload, identifiers), now) for now, payload, identifiers in arrivals)


def packet(payload, identifiers, packet_id=0, retain=False, dup=False):
    return Publish(payload, b"", 0, 0, packet_id, 1, retain, dup, b"", -1, 0, identifiers)


@pytest.mark.parametrize("for_one_event", [[[1], [2]], [[2], [1]], [[1, 2]], [[1]]])
def test_identifiers_keep_each_of_a_burst_of_equal_events_once(for_one_event):
    assert kept([(0, b"1", identifiers) for _ in range(50) for identifiers in for_one_event]) == 50


@pytest.mark.parametrize("count", [1, 2])
def test_without_identifiers_the_uplink_learns_whether_its_broker_copies(count):
    slow = [(1000 * second, b"1", None) for second in range(5) for _ in range(count)]
    burst = [(9000, b"1", None)] * count * 50
    assert kept(slow + burst) == 55 + (count - 1) * copies.COPIED_FOR_PROOF


@pytest.mark.parametrize("gap_ms", [0, 10, 30, 49, 80, 500])
def test_a_broker_that_sends_no_copies_loses_no_equal_event(gap_ms):
    assert kept([(gap_ms * number, b"1", None) for number in range(200)]) == 200


def test_a_retained_message_and_the_retransmission_of_its_copy_are_kept_once():
    screen = Copies()
    screen.filters = ["#", "+"]
    sent = [(b"1", 1, False), (b"1", 2, False), (b"2", 3, False), (b"2", 4, False), (b"1", 2, True)]
    found = [screen.is_copy(b"a", packet(payload, None, id, True, dup), 0) for payload, id, dup in sent]
    assert found == [False, True, False, True, True]


def test_a_topic_of_one_filter_has_no_copies():
    assert kept([(0, b"1", None)] * 4, topic=b"hall/line1/speed") == 4


def test_the_topics_are_limited():
    screen = Copies()
    screen.filters = ["#", "+"]
    for number in range(copies.TOPICS_MAX + 2):
        screen.is_copy(b"%d" % number, packet(b"1", [1]), 0)
    assert not screen.is_copy(b"0", packet(b"1", [2]), 0)
    assert screen.is_copy(b"9", packet(b"1", [2]), 0)
