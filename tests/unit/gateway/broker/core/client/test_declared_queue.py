"""A kept queue is delivered by the subscriptions of the moment."""

from gateway.broker.core.client.declared_queue import GRACE_MS
from gateway.common.base.limits import Collector
from gateway.common.base.stamp import LINE_VALUES, NO_STAMP, with_values
from gateway.common.base.value_options import DEFAULTS
from tests.support.core.core_rig import backlog_of, broker, connect, core_of, pretend_usage
from tests.support.core.declared_collector import NEW, DeclaredCollectorRig
from tests.support.core.pressure_rig import MIB, numbers, offline, refuse_messages
from tests.support.sparkplug.messages import T0, data, metric, nbirth
from tests.support.sparkplug.value_rig import install
from tests.unit.gateway.broker.core.known_state import jump


def test_queued_message_gets_the_options_of_the_later_subscription():
    rig = DeclaredCollectorRig()
    client = connect(rig.b, "historian", username="historian")
    client.subscribe("line/#", qos=2)
    client.drop()
    rig.publish(qos=2)
    client = connect(rig.b, "historian", clean=True, username="historian")
    client.subscribe("line/a", qos=0, identifier=7)
    assert client.take(qos=1).props["subscription_identifier"] == [7]


def test_other_clients_subscription_releases_nothing_and_a_further_one_has_time_to_come():
    rig = DeclaredCollectorRig()
    offline(rig.b, "other", "#")
    client = rig.connect()
    rig.b.advance(5000)
    rig.subscribe(client, "line/b")
    rig.publish("line/a", 1)
    rig.b.advance(GRACE_MS - 1000)
    assert rig.waiting() == 0
    rig.b.advance(2000)
    assert (rig.read(client), rig.waiting(), rig.row()["matched"]) == ([], 1, 1)


def test_shared_subscription_releases_nothing_and_the_wait_is_reported_after_the_grace_period():
    rig = DeclaredCollectorRig()
    rig.publish(qos=1, count=2)
    client = rig.connect()
    rig.subscribe(client, "$share/g/office")
    jump(rig.b, GRACE_MS - 1)
    assert rig.waiting() == 0
    jump(rig.b, 1)
    assert rig.waiting() == 2
    jump(rig.b, 2000)
    assert (rig.read(client), backlog_of(rig.b, "historian").count) == ([], 2)


def test_nothing_is_set_aside_while_the_store_has_no_room():
    rig = DeclaredCollectorRig(store_bytes_max=MIB, when_full="block")
    rig.subscribe(rig.connect(), "line/b")
    rig.publish("line/a", 1)
    rig.b.hold()
    for used, set_aside in ((2 * MIB, 0), (100, 1)):
        pretend_usage(rig.b, used)
        jump(rig.b, GRACE_MS)
        assert rig.waiting() == set_aside


def test_clean_start_does_not_repeat_a_message_after_its_pubrec():
    rig = DeclaredCollectorRig()
    client = connect(rig.b, "historian", username="historian")
    client.subscribe("line/#", qos=2)
    rig.publish(qos=2, count=2)
    client.ack("PUBREC", client.expect("PUBLISH").pid)
    client = connect(rig.b, "historian", clean=True, username="historian")
    client.subscribe("line/#", qos=1)
    assert (numbers(client), rig.row()["queue_messages"]) == ([2], 0)


def collector_of_sparkplug_values(filter):
    b = DeclaredCollectorRig(
        NEW._replace(filters=("spBv1.0/#",), stamp=with_values(NO_STAMP, DEFAULTS, LINE_VALUES, True)),
        series_prefix="uns",
    ).b
    install(b)
    client = connect(b, "historian", username="historian")
    client.subscribe(filter, qos=1)
    return b, client, connect(b, "node")


def test_sparkplug_data_that_was_set_aside_keeps_the_names_of_its_time():
    b, client, node = collector_of_sparkplug_values("spBv1.0/+/NBIRTH/#")
    for message in (nbirth(), data(T0 + 1, 1, 7), nbirth(T0 + 2, metrics=[metric("other", 1)])):
        node.put(*message)
    b.advance(GRACE_MS + 2000)
    assert len(client.take_all()) == 2
    for _ in range(2):
        jump(b, 120_000)
    client.subscribe("spBv1.0/#", qos=1)
    assert b"metric=speed value=7" in client.take().payload


def test_message_that_is_set_aside_during_a_commit_survives_a_failed_write_of_its_copy():
    rig = DeclaredCollectorRig()
    for topic in ("line/a", "line/b", "line/a"):
        rig.publish(topic, 1)
    client = connect(rig.b, "historian", username="historian", receive_maximum=1)
    client.subscribe("line/b", qos=1)
    rig.b.hold()
    rig.b.advance(GRACE_MS + 1000)
    client.take(payload=b"2")  # it has held up the third message, whose copy therefore needs the next commit
    rig.b.release_one()
    refuse_messages(rig.b, seconds=10)
    rig.b.crash()
    client = rig.connect()
    rig.subscribe(client, "line/a")
    rig.drain(client, 3)
    assert sorted(rig.received()["line/a"]) == [1, 3]


def test_collectors_without_a_user_each_keep_their_own_session():
    b = broker(declared=[Collector(name, "", ()) for name in ("first", "second")])
    clients = [connect(b, name, expiry=1000) for name in ("first", "second")]
    assert not any(client.closed for client in clients)
    assert {session.client_id for session in core_of(b).collectors} == {"first", "second"}
