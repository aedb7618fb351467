"""Publishers wait for the external log engine (NATS, Kafka) while it is up, and for the local disk while it is down."""

from gateway.broker.core.client.engine_state import CLOSED, ENDED, FILTERS, KNOWN, OPENED
from gateway.common.base.destinations import ENGINE_ID
from gateway.common.base.limits import Collector
from tests.support.core.core_rig import core_of
from tests.support.core.engine_rig import application, bring, come_up, keep, payloads, port_of, taken, with_engine
from tests.support.core.memory import MemoryBroker, entries
from tests.support.core.timed_client import TimedClient
from tests.support.mqtt import wire_format as mqtt
from tests.unit.gateway.broker.core.known_state import bare_core, persistent_session, taken_totals


def publisher(broker: MemoryBroker) -> TimedClient:
    return TimedClient(broker, "p", persistent=False)


def stored(broker: MemoryBroker) -> list[bytes]:
    return [entry.message.payload for _, _, records in broker.store.segments.values() for entry in entries(records)]


def test_publisher_waits_for_the_engine_and_nothing_is_written_locally() -> None:
    broker = with_engine()
    p = publisher(broker)
    first = p.publish("plant/a", b"1")
    second = p.publish("plant/b", b"2")
    packets = taken(broker)
    assert payloads(packets) == [b"1", b"2"]
    broker.advance(3000)  # the window of elision is over many times
    assert p.pids(mqtt.PUBACK) == []
    keep(broker, packets[:1])
    assert p.pids(mqtt.PUBACK) == [first]
    keep(broker, packets[1:])
    assert p.pids(mqtt.PUBACK) == [second]
    broker.advance(3000)
    assert stored(broker) == []


def test_message_for_a_slow_local_subscriber_is_stored_then_acknowledged() -> None:
    broker = with_engine()
    device = TimedClient(broker, "device", persistent=True)
    device.subscribe("plant/#")
    p = publisher(broker)
    used = p.publish("plant/a", b"1")
    assert payloads(taken(broker)) == [b"1"]
    broker.advance(3000)  # neither has answered
    assert p.pids(mqtt.PUBACK) == [used]
    assert stored(broker) == [b"1"]


def test_other_topics_bypass_the_engine() -> None:
    broker = with_engine()
    p = publisher(broker)
    used = p.publish("office/a", b"1")
    assert p.pids(mqtt.PUBACK) == [used]
    assert taken(broker) == []


def test_local_disk_buffers_an_engine_outage_and_drains_in_order() -> None:
    broker = with_engine()
    p = publisher(broker)
    ids = [p.publish("plant/a", b"%d" % n) for n in range(3)]
    keep(broker, taken(broker)[:1])
    port_of(broker).detach(broker.now)
    broker.pump()
    assert p.pids(mqtt.PUBACK) == ids
    assert stored(broker) == [b"1", b"2"]
    more = [p.publish("plant/a", b"%d" % n) for n in range(3, 6)]
    assert p.pids(mqtt.PUBACK) == more
    come_up(broker)
    assert payloads(taken(broker)) == [b"1", b"2", b"3", b"4", b"5"]


def test_engine_backlog_survives_a_crash() -> None:
    broker = with_engine(up=False)
    p = publisher(broker)
    for n in range(5):
        p.publish("plant/a", b"%d" % n)
    broker.crash()
    port_of(broker).configure(True, ["plant/#"], broker.now)
    come_up(broker)
    packets = taken(broker)
    assert payloads(packets) == [b"0", b"1", b"2", b"3", b"4"]
    keep(broker, packets)
    broker.advance(3000)
    assert broker.store.segments == {}


def test_at_most_16_messages_are_resent_to_the_engine_after_a_crash() -> None:
    broker = with_engine(up=False)
    p = publisher(broker)
    for n in range(100):
        p.publish("plant/a", b"%d" % n)
    come_up(broker, window=10)
    got = 0
    while got < 60:
        packets = taken(broker)
        got += len(packets)
        keep(broker, packets)
        broker.advance(1)
    broker.crash()
    port_of(broker).configure(True, ["plant/#"], broker.now)
    come_up(broker)
    again = int(taken(broker)[0].payload)
    assert got - 16 <= again <= got


def test_engine_deliveries_count_as_possible_duplicates_until_committed() -> None:
    broker = with_engine(up=False)
    p = publisher(broker)
    for n in range(100):
        p.publish("plant/a", b"%d" % n)
    come_up(broker, window=200)
    broker.hold()
    port = port_of(broker)
    port.take_news()
    keep(broker, taken(broker)[:60])
    assert (port.repeats(), port.take_news()) == (60, False)
    broker.advance(20)
    assert (port.repeats(), port.take_news()) == (60, False), "the commit is under way"
    broker.release()
    assert (port.repeats(), port.take_news()) == (0, True)
    assert not port.take_news()


def test_drain_does_not_wait_for_a_failing_disk() -> None:
    broker = with_engine(up=False)
    p = publisher(broker)
    for n in range(100):
        p.publish("plant/a", b"%d" % n)
    come_up(broker, window=200)
    broker.hold()
    keep(broker, taken(broker)[:60])
    broker.advance(20)
    assert port_of(broker).repeats() == 60
    broker.fail()
    assert port_of(broker).repeats() == 0


def test_drain_does_not_wait_for_a_hanging_disk() -> None:
    broker = with_engine(up=False)
    p = publisher(broker)
    for n in range(100):
        p.publish("plant/a", b"%d" % n)
    come_up(broker, window=200)
    broker.hold()
    keep(broker, taken(broker)[:60])
    broker.advance(20)
    broker.advance(10_000)
    assert port_of(broker).repeats() == 0


def test_new_messages_queue_behind_the_backlog() -> None:
    broker = with_engine(up=False)
    p = publisher(broker)
    for n in range(2500):  # more than the window in memory
        p.publish("plant/a", b"%d" % n)
    come_up(broker, window=100)
    got: list[bytes] = []
    late = 2500
    while packets := taken(broker):
        got += payloads(packets)
        keep(broker, packets)
        if late < 2600:
            p.publish("plant/a", b"%d" % late)
            late += 1
    assert got == [b"%d" % n for n in range(late)]


def test_qos_2_and_retained_messages_are_stored_locally_and_forwarded_at_qos_1() -> None:
    broker = with_engine()
    p = publisher(broker)
    two = p.publish("plant/a", b"2", qos=2)
    kept = p.publish("plant/r", b"r", retain=True)
    assert p.pids(mqtt.PUBREC) == [two] or kept
    packets = taken(broker)
    assert [(one.payload, one.qos, one.retain) for one in packets] == [(b"2", 1, False), (b"r", 1, True)]


def test_qos_0_is_forwarded_if_the_engine_is_up_and_else_counted_as_dropped() -> None:
    broker = with_engine()
    p = publisher(broker)
    p.publish("plant/a", b"0", qos=0)
    packets = taken(broker)
    assert [(one.payload, one.qos) for one in packets] == [(b"0", 0)]
    port_of(broker).detach(broker.now)
    p.publish("plant/a", b"0", qos=0)
    row = port_of(broker).row(broker.now)
    assert row is not None
    assert row["drops"] == {"qos0_offline": 1}


def test_a_rejected_qos_0_message_is_counted() -> None:
    broker = with_engine()
    publisher(broker).publish("plant/a", b"x", qos=0)
    assert len(taken(broker)) == 1
    port_of(broker).dropped("too_large")
    row = port_of(broker).row(broker.now)
    assert row is not None
    assert row["drops"] == {"too_large": 1}


def test_full_engine_driver_buffer_pauses_appends() -> None:
    broker = with_engine()
    p = publisher(broker)
    port_of(broker).unsent(10_000_000, broker.now)
    p.publish("plant/a", b"1")
    assert taken(broker) == []
    port_of(broker).unsent(0, broker.now)
    assert payloads(taken(broker)) == [b"1"]


def test_events_report_the_subscriptions_of_application_type_clients() -> None:
    broker = with_engine()
    client = application(broker)
    client.unsubscribe("plant/#")
    client.drop()
    told = [(e.kind, e.client_id, e.filters, e.fresh) for e in port_of(broker).take_events()]
    assert told == [
        (OPENED, "app-1", [], False),
        (FILTERS, "app-1", [], False),
        (CLOSED, "app-1", [], False),
    ]
    assert broker.router.remove_session("app-1", broker.now)
    assert [(e.kind, e.fresh) for e in port_of(broker).take_events()] == [(ENDED, False)]


def test_application_type_sessions_are_announced_to_the_engine_after_a_restart() -> None:
    broker = with_engine()
    application(broker)
    broker.crash()
    port_of(broker).configure(True, ["plant/#"], broker.now)
    assert [(e.kind, e.client_id, e.filters) for e in port_of(broker).take_events()] == [(KNOWN, "app-1", ["plant/#"])]


def test_removed_engine_session_is_recreated() -> None:
    broker = with_engine(up=False)
    publisher(broker).publish("plant/a", b"1")
    assert broker.router.remove_session(ENGINE_ID, broker.now)
    come_up(broker)
    assert taken(broker) == []
    TimedClient(broker, "q", persistent=False).publish("plant/a", b"2")
    assert payloads(taken(broker)) == [b"2"]


def test_backlog_without_an_engine_is_kept_and_reported() -> None:
    broker = with_engine(up=False)
    publisher(broker).publish("plant/a", b"1")
    broker.crash()
    port_of(broker).configure(False, ["plant/#"], broker.now)
    assert broker.router.take_alarms() == ["1 messages are queued for an engine, but none is configured"]
    assert ENGINE_ID in broker.router.core.sessions


def test_engine_client_id_is_reserved() -> None:
    broker = with_engine()
    station = TimedClient(broker, ENGINE_ID)
    assert station.connack is not None
    assert station.connack["code"] == 0x85


def test_engine_gets_qos2_at_qos1_even_with_upgrade_qos() -> None:
    broker = with_engine({"mqtt.upgrade_qos": True})
    publisher(broker).publish("plant/a", b"1", qos=2)
    packets = taken(broker)
    assert [(p.payload, p.qos) for p in packets] == [(b"1", 1)]
    keep(broker, packets)
    assert port_of(broker).backlog() == 0


def test_publishers_wait_for_the_engine_except_while_it_fails():
    broker = with_engine()
    p = publisher(broker)
    first = p.publish("plant/a")
    port_of(broker).failing(True)
    broker.pump()
    assert p.pids(mqtt.PUBACK) == [first]
    second = p.publish("plant/a")
    assert p.pids(mqtt.PUBACK) == [second]
    port_of(broker).unsent(500, broker.now)
    port_of(broker).detach(broker.now)
    assert core_of(broker).memory.queued_bytes == 0
    come_up(broker)
    keep(broker, taken(broker))
    p.publish("plant/a")
    assert p.pids(mqtt.PUBACK) == []


def test_rejected_qos_0_message_no_longer_counts_as_sent():
    broker = with_engine()
    core_of(broker).outcomes.on = True
    TimedClient(broker, "p", 4, persistent=False).publish("plant/a", qos=0)
    port_of(broker).dropped("too_large", "plant/a")
    assert port_of(broker).row(broker.now)["acknowledged"] == 0
    assert list(taken_totals(core_of(broker).outcomes).values()) == [[0, 0, 1, 0]]


def test_engine_queues_qos_0_only_for_the_collectors_that_want_it():
    core = bare_core(declared=[Collector("a", "a", ("a/#",), queue_qos0=True), Collector("b", "b", ("b/#",))])
    policy = persistent_session(core, ENGINE_ID).policy
    assert (policy.upgrades("a/t"), policy.upgrades("b/t")) == (True, False)


def test_empty_queue_of_a_former_engine_ends_without_an_alarm():
    b = with_engine()
    b.crash()
    port_of(b).configure(False, [], b.now)
    assert (core_of(b).sessions, b.router.take_alarms()) == ({}, [])
    assert (port_of(b).backlog(), port_of(b).repeats(), port_of(b).row(b.now)) == (0, 0, None)


def test_second_attach_repeats_nothing_and_a_confirmation_after_the_detach_removes_nothing():
    b = with_engine()
    publisher(b).publish("plant/a", b"1")
    packets = taken(b)
    come_up(b)
    assert taken(b) == []
    port_of(b).detach(b.now)
    port_of(b).unsent(10, b.now)
    keep(b, packets)
    come_up(b)
    assert payloads(taken(b)) == [b"1"]


def test_read_that_ends_after_its_session_is_not_acknowledged():
    b = with_engine()
    application(b).disconnect(expiry=0)
    port = port_of(b)
    bring(b, 1)
    port.caught_up("app-1", b.now)
    port.taken("app-1", b.now)
    assert (port.take_settled(), port.room("app-1", 9), port.drain_rate("app-1")) == ([], 0, 0)


def test_removed_session_is_not_attached_until_the_driver_attaches_again():
    b = with_engine()
    b.router.remove_session(ENGINE_ID, b.now)
    assert not port_of(b).attached
    port_of(b).detach(b.now)
    come_up(b)
    assert port_of(b).attached
