"""A backlog goes out at a pace, live messages do not wait for it, and no limit drops a message because of it."""

import pytest

from gateway.broker.core.model.pace import BURST, LEARNING_S, RATE_MIN
from gateway.broker.features.uplink.handshake import AUTO_WINDOW_MAX
from gateway.common.base.uplink_config import AUTO_WINDOW, OUT, Rule
from gateway.mqtt.packets import Pingresp
from tests.support.core.core_rig import broker, pretend_usage
from tests.support.uplink.uplink_rig import Joined, configure, login, settle
from tests.unit.gateway.broker.features.uplink.central import Central


def with_backlog(count, **settings):
    central = Central(**{"is_paced": True} | settings)
    central.publish(count)
    return central


def test_backlog_begins_with_a_burst_and_then_follows_the_pace():
    central = with_backlog(600)
    central.connect()
    assert len(central.sent) == BURST
    assert central.run(2) == pytest.approx(2 * RATE_MIN, abs=10)
    central.run(2)
    assert central.heard == list(range(600))


@pytest.mark.slow
@pytest.mark.parametrize(("live", "total"), [(20, 120), (300, 600)])
def test_live_traffic_comes_on_top(live, total):
    central = with_backlog(3000)
    central.connect()
    central.run(6, live)
    assert central.run(2, live) == pytest.approx(2 * total, rel=0.05)


def test_buffer_of_a_device_is_paced_although_the_broker_acknowledges_at_once():
    central = with_backlog(0)
    central.connect()
    for _ in range(LEARNING_S):
        central.b.advance(1000)
        central.peer.send(Pingresp())
    for _ in range(50):
        central.publish(10)
        central.answer()
    assert len(central.heard) == pytest.approx(BURST, abs=10)
    central.run(3)
    assert central.heard == list(range(500))


def test_live_burst_is_not_paced_while_the_usual_rate_is_unknown():
    central = with_backlog(0)
    central.connect()
    central.publish(500)
    central.answer()
    assert len(central.heard) == 500


def test_what_arrives_while_the_link_is_silent_is_backlog():
    central = with_backlog(0)
    central.connect()
    central.publish(500)
    central.b.advance(3000)
    central.answer()
    assert len(central.heard) == BURST + central.row()["window"]


def test_flapping_link_gets_no_new_burst():
    central = with_backlog(400)
    central.connect()
    central.cut()
    central.connect()
    assert len(central.heard) == BURST


def test_live_first_overtakes_a_paced_backlog():
    central = with_backlog(400, rules=[Rule(OUT, "#", live_first=True)])
    central.connect()
    central.publish(1)
    central.answer()
    assert central.heard[BURST:] == [400]


def test_existing_uplink_keeps_its_speed():
    central = with_backlog(400, is_paced=False)
    central.connect()
    assert len(central.heard) == 400


def test_another_forebay_is_not_paced():
    central = with_backlog(400)
    settle(Joined(central.b, broker(), login()))
    row = central.row()
    assert (row["acknowledged"], row["catch_up_rate"], row["remote_is_gateway"]) == (400, None, True)


@pytest.mark.parametrize("drop_newest", [False, True])
def test_pace_gives_way_to_the_queue_limit(drop_newest):
    central = with_backlog(BURST, drop_newest=drop_newest)
    for _ in range(150):
        central.publish_one(size=100)
    central.uplink.max_bytes = central.row()["queue_bytes"]
    configure(central.b, central.uplink)
    central.connect()
    for _ in range(60):  # each takes more room than the message that is sent for it frees
        central.publish_one(size=1000)
        central.answer()
    central.run(2)
    assert central.heard == list(range(central.published))
    assert "max_bytes" in central.row()["pace_lifted_by"]


def test_pace_gives_way_to_the_age_limit():
    central = with_backlog(700, max_age_s=60)
    central.b.advance(59_000)
    central.connect()
    assert len(central.heard) == 700


def test_pace_gives_way_to_a_full_store():
    central = with_backlog(500, limits={"store_bytes_max": 10**8})
    central.connect()
    central.b.hold()
    pretend_usage(central.b, 97 * 10**6)
    central.run(1)
    assert len(central.heard) == 500


@pytest.mark.parametrize(("expiry_s", "sent"), [(5, 401), (3600, BURST)])
def test_pace_gives_way_only_as_far_as_a_message_that_would_expire(expiry_s, sent):
    central = with_backlog(400)
    central.publish_one(message_expiry_interval=expiry_s)
    central.publish(10)
    central.connect()
    assert len(central.heard) == sent


@pytest.mark.parametrize(("announced", "window"), [({}, AUTO_WINDOW_MAX), ({"receive_maximum": 10}, 10)])
def test_automatic_window_is_what_the_broker_allows(announced, window):
    central = Central(window=AUTO_WINDOW)
    central.connect(**announced)
    assert central.row()["window"] == window


def test_automatic_window_takes_few_large_messages():
    central = Central(window=AUTO_WINDOW, limits={"max_inflight": 4})
    central.connect()
    for _ in range(20):
        central.publish_one(size=200_000)
    assert central.row()["inflight"] == 11
    central.answer()
    assert central.heard == list(range(20))
