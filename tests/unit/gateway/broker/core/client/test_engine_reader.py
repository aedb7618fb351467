"""An APPLICATION-type client that reads from an external log engine: deliveries, acknowledgements and disconnects."""

import pytest

from gateway.broker.core.client.engine_state import ENDED, OPENED, Arrived
from gateway.common.base.acl import READ, Acl, Rule
from gateway.common.base.limits import ClientRule
from tests.support.core.core_rig import backlog_of, connect, fill, session_of
from tests.support.core.declared_collector import NEW, DeclaredCollectorRig
from tests.support.core.engine_rig import application, bring, port_of, taken, with_engine
from tests.support.core.pressure_rig import numbers
from tests.unit.gateway.broker.core.known_state import assert_fields, reload_with


def test_topics_stored_in_the_engine_are_delivered_only_from_the_engine() -> None:
    broker = with_engine()
    client = application(broker, filter="#")
    publisher = connect(broker, "p", clean=True, expiry=0)
    publisher.publish("plant/a", b"captured", 1)
    publisher.publish("office/a", b"not", 1)
    assert client.take().payload == b"not"
    client.expect_nothing()
    bring(broker, 7)
    assert client.take(topic="plant/x").payload == b"7"


def test_messages_are_acknowledged_individually_in_any_order() -> None:
    broker = with_engine()
    client = application(broker)
    bring(broker, 1, 2, 3)
    got = [client.expect("PUBLISH") for _ in range(3)]
    client.ack("PUBACK", got[2].pid)
    client.ack("PUBACK", got[0].pid)
    assert port_of(broker).take_settled() == [("app-1", 3), ("app-1", 1)]
    assert port_of(broker).room("app-1", 10) == 9


def test_unacknowledged_messages_are_redelivered_with_new_ids() -> None:
    broker = with_engine()
    client = application(broker)
    bring(broker, 1, 2)
    pids = [client.expect("PUBLISH").pid for _ in range(2)]
    client.ack("PUBACK", pids[0])
    client.drop()
    session = session_of(broker, "app-1")
    assert (session.inflight.by_id, session.routed_count, session.delivered_count) == ({}, 1, 1)
    again = connect(broker, "app-1")
    again.expect_nothing()
    bring(broker, 2)
    got = again.take()
    assert got.payload == b"2"
    assert got.pid not in pids
    assert port_of(broker).take_settled() == [("app-1", 1), ("app-1", 2)]


def test_queued_messages_are_discarded_on_disconnect() -> None:
    broker = with_engine({"mqtt.max_inflight": 2})
    client = application(broker)
    bring(broker, 1, 2, 3, 4)
    assert len(session_of(broker, "app-1").queue.qos12) == 2
    client.drop()
    session = session_of(broker, "app-1")
    assert (len(session.queue.qos12), session.queue.bytes, session.routed_count) == (0, 0, 0)


def test_disconnect_discards_priority_queues_too() -> None:
    broker = with_engine({"mqtt.max_inflight": 2, "mqtt.mqueue_priorities": "plant/x=5"})
    client = application(broker)
    bring(broker, 1, 2, 3, 4)
    assert [client.take().payload for _ in range(4)] == [b"1", b"2", b"3", b"4"]
    bring(broker, 5, 6, 7)
    client.drop()
    session = session_of(broker, "app-1")
    assert (session.queue.prioritized, session.queue.bytes, session.routed_count) == (0, 0, 4)


def test_qos_is_at_most_1_and_unsubscribed_messages_are_acknowledged() -> None:
    broker = with_engine()
    client = connect(broker, "app-1")
    assert client.subscribe("plant/x", qos=2) == [1]
    bring(broker, 1, topic=b"plant/y")
    client.expect_nothing()
    bring(broker, 2, qos=0)
    assert client.expect("PUBLISH").qos == 0
    assert port_of(broker).take_settled() == [("app-1", 1), ("app-1", 2)]


def test_expired_messages_are_dropped_counted_and_acknowledged() -> None:
    broker = with_engine()
    client = application(broker)
    old = Arrived(1, b"plant/x", b"old", 1, False, b"", broker.now - 1)
    port_of(broker).bring("app-1", [old], broker.now)
    bring(broker, 2)
    assert client.take().payload == b"2"
    assert port_of(broker).take_settled() == [("app-1", 1), ("app-1", 2)]
    assert broker.router.core.counters.drops(session_of(broker, "app-1").sid) == {"expired": 1}


def test_local_backlog_precedes_engine_messages() -> None:
    broker = with_engine({"mqtt.max_inflight": 1})
    client = connect(broker, "app-1")
    client.subscribe("office/#", "plant/#", qos=1)
    client.drop()
    publisher = connect(broker, "p", clean=True, expiry=0)
    publisher.put("office/a", b"1")
    publisher.put("office/a", b"2")
    client = connect(broker, "app-1")
    assert port_of(broker).room("app-1", 10) == 0
    assert [client.take().payload for _ in range(2)] == [b"1", b"2"]
    assert backlog_of(broker, "app-1").count == 0
    assert port_of(broker).room("app-1", 10) == 10


def test_device_type_client_reads_from_the_local_log() -> None:
    broker = with_engine(up=False)
    device = connect(broker, "device")
    device.subscribe("plant/#", qos=1)
    connect(broker, "p", clean=True, expiry=0).put("plant/a", b"1")
    assert device.take().payload == b"1"


def test_clean_session_is_removed_from_the_engine() -> None:
    broker = with_engine()
    connect(broker, "app-1", clean=True, expiry=0)
    assert [(e.kind, e.client_id, e.fresh) for e in port_of(broker).take_events()] == [(ENDED, "app-1", True)]


def test_client_that_moved_to_another_gateway_is_disconnected() -> None:
    broker = with_engine()
    client = application(broker)
    port_of(broker).taken("app-1", broker.now)
    broker.pump()
    client.expect_closed(0x8E)


def test_shared_subscription_is_served_locally() -> None:
    broker = with_engine()
    client = connect(broker, "app-1")
    client.subscribe("$share/g/plant/#", qos=1)
    connect(broker, "p", clean=True, expiry=0).publish("plant/a", b"1", 1)
    assert client.take().payload == b"1"
    assert [one.payload for one in taken(broker)] == [b"1"]


def test_large_messages_reduce_the_number_fetched_from_the_engine() -> None:
    broker = with_engine({"mqtt.max_inflight": 1})
    application(broker)
    large = [Arrived(n, b"plant/x", bytes(400_000), 1, False, b"", 0) for n in range(1, 5)]
    assert port_of(broker).room("app-1", 1000) == 1000
    port_of(broker).bring("app-1", large, broker.now)
    assert port_of(broker).room("app-1", 1000) == 0


def test_changed_acl_applies_to_a_topic_that_was_already_read():
    b = with_engine()
    client = application(b)
    bring(b, 1)
    b.limits.acl = Acl([Rule(True, READ, "#"), Rule(False, READ, "plant/x")], [], {})
    b.router.reload(b.limits, b.now)
    bring(b, 2)
    bring(b, 3, topic=b"plant/y")
    assert numbers(client) == [1, 3]


@pytest.mark.parametrize("default", ["end", "earliest"])
@pytest.mark.parametrize("own", ["", "end", "earliest"])
def test_start_in_a_clients_rule_overrides_the_default(default: str, own: str) -> None:
    rule = f"app-*=application;start={own}" if own else "app-*=application"
    broker = with_engine({"client_type": rule, "application_log.start": default})
    application(broker)
    assert port_of(broker).earliest("app-1") == ((own or default) == "earliest")


def test_disconnect_keeps_the_local_inflight_message_and_stops_the_reads():
    b = with_engine()
    client = application(b, filter="#")
    fill(b, "office", 1)
    bring(b, 7)
    local = client.expect("PUBLISH", topic="office")
    client.drop()
    assert port_of(b).room("app-1", 9) == 0
    assert [(got.pid, got.topic) for got in connect(b, "app-1").take_all()] == [(local.pid, "office")]


def test_kept_queue_in_an_engine_survives_a_clean_start_and_waits_for_all_its_subscriptions():
    b = with_engine()
    b.limits.users.passwords = {"historian"}
    collector = NEW._replace(client_id="app-1", filters=("plant/a", "plant/b"))
    reload_with(b, declared=[collector])
    client = connect(b, "app-1", clean=True, username="historian")
    assert_fields(port_of(b).take_events()[-1], kind=OPENED, filters=["plant/a", "plant/b"], fresh=False)
    for filter, expected in (("plant/a", 0), ("plant/+", 9)):
        client.subscribe(filter, qos=1)
        assert port_of(b).room("app-1", 9) == expected
    reload_with(b, declared=[collector._replace(filters=("plant/c/d",))])
    assert port_of(b).take_events()[-1].filters == ["plant/a", "plant/+", "plant/c/d"]


def test_client_that_is_no_longer_an_application_leaves_the_engine():
    b = with_engine()
    application(b).drop()
    reload_with(b, client_types=[])
    client = connect(b, "app-1")
    assert port_of(b).take_events()[-1].kind == ENDED
    connect(b, "plc").publish("plant/a", b"1", 1)
    assert (numbers(client), client.subscribe("t", qos=2), port_of(b).room("app-1", 9)) == ([1], [2], 0)


@pytest.mark.parametrize(("client_id", "announced"), [("app-1", 1), ("app-*", 0), ("app-?", 0)])
def test_collector_is_announced_to_the_engine_only_if_its_client_id_is_known(client_id, announced):
    b = DeclaredCollectorRig(
        NEW._replace(client_id=client_id), collectors=[client_id], client_types=[ClientRule("app-*", "", True)]
    ).b
    port_of(b).configure(True, ["#"], b.now)
    assert len(port_of(b).take_events()) == announced


def test_denied_backlog_is_counted_but_an_unsubscribed_topic_is_not():
    b = with_engine()
    application(b)
    b.limits.acl = Acl([Rule(True, READ, "plant/#"), Rule(False, READ, "plant/x")], [], {})
    b.router.reload(b.limits, b.now)
    bring(b, 1, 2)
    bring(b, 3, topic=b"office/x")
    row = b.router.session("app-1", b.now)
    assert (row["matched"], row["drops"]) == (2, {"acl": 2})
    assert port_of(b).take_settled() == [("app-1", 1), ("app-1", 2), ("app-1", 3)]
