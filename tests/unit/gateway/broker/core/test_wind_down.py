"""A planned stop finishes the open handshakes, and begins no new ones."""

import pytest

from gateway.broker.core.wind_down import ANSWER_MS
from tests.support.core.core_rig import broker, connect


def collected(qos=1):
    b = broker()
    collector = connect(b, "collector")
    collector.subscribe("t", qos=qos)
    return b, collector, connect(b, "device")


def is_done(b):
    b.advance(1)
    return b.router.is_wound_down(b.now)


def test_an_idle_gateway_does_not_wait():
    b, _, _ = collected()
    b.router.begin_wind_down(b.now)
    assert is_done(b)


def test_a_message_that_was_taken_is_acknowledged_and_a_later_one_is_left_to_its_publisher():
    b, collector, device = collected()
    collector.disconnect()
    b.hold()
    taken = device.publish("t", b"taken", 1)
    b.router.begin_wind_down(b.now)
    device.publish("t", b"left", 1)
    b.advance(2 * ANSWER_MS)
    assert not is_done(b)
    b.release()
    assert [(got.type, got.pid) for got in device.drain()] == [("PUBACK", taken)]
    assert is_done(b) and b.router.status(b.now)["queue"]["messages"] == 1 and b.router.drops(0) == {}


def test_a_receiver_that_connects_during_the_stop_gets_its_backlog_only_after_the_restart():
    b, collector, device = collected()
    collector.disconnect()
    device.put("t", b"queued", 1)
    b.router.begin_wind_down(b.now)
    connect(b, "collector").expect_nothing()
    assert is_done(b) and b.router.status(b.now)["queue"]["messages"] == 1


def test_a_publisher_at_qos_2_gets_its_pubcomp():
    b, collector, device = collected()
    collector.disconnect()
    pid = device.publish("t", b"x", 2)
    device.expect("PUBREC")
    b.router.begin_wind_down(b.now)
    assert not is_done(b)
    b.hold()
    device.ack("PUBREL", pid)
    assert not is_done(b)
    b.release()
    device.expect("PUBCOMP")
    assert is_done(b)


@pytest.mark.parametrize("qos", [1, 2])
def test_a_receiver_answers_what_it_has_and_gets_the_rest_after_the_restart(qos):
    b = broker(max_inflight=1)
    collector, device = connect(b, "collector"), connect(b, "device")
    collector.subscribe("t", qos=qos)
    for payload in (b"first", b"second"):
        device.put("t", payload, qos)
    first = collector.expect("PUBLISH", payload=b"first")
    b.router.begin_wind_down(b.now)
    assert not is_done(b)
    if qos == 2:
        collector.ack("PUBREC", first.pid)
        collector.expect("PUBREL")
        assert not is_done(b)
    collector.ack("PUBCOMP" if qos == 2 else "PUBACK", first.pid)
    assert is_done(b)
    collector.expect_nothing()
    b.router.shutdown(b.now)
    b.advance(1)
    b.crash()
    assert [got.payload for got in connect(b, "collector").take_all()] == [b"second"]


def test_a_silent_receiver_is_not_waited_for():
    b, _, device = collected()
    device.put("t", b"x")
    b.router.begin_wind_down(b.now)
    assert not is_done(b)
    b.advance(ANSWER_MS)
    assert is_done(b)


def test_qos_0_is_still_taken_and_may_use_the_alias_of_an_ignored_message():
    b = broker()
    viewer, device = connect(b, "viewer", clean=True, expiry=0), connect(b, "device")
    viewer.subscribe("t", qos=1)
    b.router.begin_wind_down(b.now)
    device.publish("t", b"ignored", 1, topic_alias=1)
    device.publish("", b"taken", 0, topic_alias=1)
    assert [got.payload for got in viewer.take_all()] == [b"taken"]
