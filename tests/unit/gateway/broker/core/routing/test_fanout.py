"""Fan-out to durable and non-persistent subscribers, separately and together."""

from typing import Any

import pytest

from gateway.broker.core.log.priority_queues import drops
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.session import Route
from gateway.broker.core.routing.fanout import deliver_all, deliver_durable, deliver_rest
from gateway.broker.core.routing.route_cache import route_of
from gateway.broker.features.bridge_port import BridgePort
from gateway.broker.features.stream_port import StreamPort
from gateway.common.base.destinations import MAPPING_ID, STREAM_PREFIX
from tests.conformance.client import Client
from tests.support.core.core_rig import broker, connect, core_of, pretend_usage, session_of
from tests.support.core.declared_collector import DeclaredCollectorRig
from tests.support.core.memory import MemoryBroker
from tests.support.core.pressure_rig import MIB, status
from tests.unit.gateway.broker.core.known_state import jump

TOPIC = "plant/line"


def crowd() -> tuple[MemoryBroker, dict[str, Client], Route]:
    """Create a persistent and a non-persistent session, and a shared group of each kind."""
    b = broker()
    clients = {}
    for name, filter, kept in (
        ("kept", "plant/#", True),
        ("memory", "plant/#", False),
        ("group kept", "$share/k/plant/#", True),
        ("group memory", "$share/m/plant/#", False),
    ):
        clients[name] = connect(b, name, clean=not kept, expiry=1000 if kept else 0)
        clients[name].subscribe(filter, qos=1)
    return b, clients, route_of(core_of(b), TOPIC)


def got(clients: dict[str, Client]) -> dict[str, list[tuple[bytes, int]]]:
    return {name: [(p.payload, p.qos) for p in client.take_all()] for name, client in clients.items()}


def test_all_subscribers_get_the_message() -> None:
    b, clients, route = crowd()
    assert deliver_all(core_of(b), route, Message(TOPIC.encode(), b"x", 1, False), None, False, b.now)
    b.pump()
    assert set(map(tuple, got(clients).values())) == {((b"x", 1),)}


def test_durable_and_other_subscribers_are_served_separately() -> None:
    b, clients, route = crowd()
    deliver_durable(core_of(b), route, Message(TOPIC.encode(), b"x", 1, False), None, False, b.now)
    deliver_rest(core_of(b), route, Message(TOPIC.encode(), b"y", 0, False), None, b.now)
    b.pump()
    assert got(clients) == {
        "kept": [(b"x", 1)],
        "group kept": [(b"x", 1)],
        "memory": [(b"y", 0)],
        "group memory": [(b"y", 0)],
    }


def test_uncommitted_message_is_sent_after_its_commit() -> None:
    b, clients, route = crowd()
    b.hold()
    m = Message(TOPIC.encode(), b"x", 1, False)
    m.awaits_commit = True
    deliver_durable(core_of(b), route, m, None, False, b.now)
    b.pump()
    clients["kept"].expect_nothing()
    clients["group kept"].expect_nothing()
    b.release()
    clients["kept"].take(payload=b"x")
    clients["group kept"].take(payload=b"x")


def test_postponed_message_is_sent_after_the_commit_that_stores_it() -> None:
    b, clients, route = crowd()
    b.hold()
    m = Message(TOPIC.encode(), b"x", 1, False)
    m.awaits_commit = True
    deliver_durable(core_of(b), route, m, None, False, b.now)
    b.pump()
    b.fail()
    b.advance(200)
    clients["kept"].expect_nothing()
    b.release()
    b.advance(2000)
    clients["kept"].take(payload=b"x")


def test_uncommitted_message_is_read_back_for_a_later_connection() -> None:
    b, clients, route = crowd()
    clients["kept"].drop()
    b.hold()
    m = Message(TOPIC.encode(), b"x", 1, False)
    m.awaits_commit = True
    deliver_durable(core_of(b), route, m, None, False, b.now)
    b.pump()
    b.release()
    connect(b, "kept").take(payload=b"x")


@pytest.mark.parametrize("kept", [True, False])
def test_no_local_skips_the_publisher(kept: bool) -> None:
    b = broker()
    client = connect(b, "c", clean=not kept, expiry=1000 if kept else 0)
    client.subscribe("plant/#", qos=1, no_local=True)
    core: Any = core_of(b)
    route, own = route_of(core, TOPIC), core.sessions["c"]
    deliver_durable(core, route, Message(TOPIC.encode(), b"x", 1, False), own, False, b.now)
    deliver_rest(core, route, Message(TOPIC.encode(), b"x", 1, False), own, b.now)
    b.pump()
    client.expect_nothing()
    assert own.routed_count == 0


def test_stored_qos_0_is_dropped_on_a_full_disk() -> None:
    """A will has no publisher to pause, and the RAM for uncommitted messages is bounded."""
    b = broker(mqueue_store_qos0_persistent=True, pending_bytes_max=2000)
    b.crash()
    client = connect(b, "s")
    client.subscribe("t", qos=1)
    client.drop()
    publisher = connect(b, "p", clean=True, expiry=0)
    b.hold()
    for _ in range(50):
        publisher.publish("t", bytes(500), 0)
    assert core_of(b).open_commit.bytes < 3000
    b.release()
    s = core_of(b).sessions["s"]
    kept = sum(int(q.count) for q in s.backlogs())
    assert 0 < kept < 50
    assert drops(core_of(b), s) == {"disk": 50 - kept}


def test_upgraded_copy_keeps_its_properties_and_is_not_returned_to_its_publisher():
    b = DeclaredCollectorRig().b
    client = connect(b, "historian", username="historian")
    client.subscribe("line/#", qos=1, no_local=True, as_published=True)
    client.put("line/own", b"1", 0)
    properties = {"content_type": "text/plain", "message_expiry_interval": 50}
    connect(b, "plc").put("line/a", b"2", 0, retain=True, **properties)
    assert [(one.payload, one.qos, one.retain, one.props) for one in client.take_all()] == [(b"2", 1, True, properties)]


def test_retained_value_whose_successor_does_not_fit_is_removed():
    b = broker(retained_bytes_max=100_000)
    for size in (1, 200_000):
        connect(b, "plc").put("t", bytes(size), 0, retain=True)
    assert (b.router.port(BridgePort).retained("t"), b.store.retained, status(b)["drops"]) == (
        b"",
        {},
        {"retained_full": 1},
    )


def test_will_far_over_the_quota_is_lost_only_for_the_queues_on_disk():
    b, clients, _ = crowd()
    plc = connect(b, "plc", will=(TOPIC, b"x", 1, False))
    b.limits.store_bytes_max = MIB
    pretend_usage(b, 2 * MIB)
    plc.drop()
    assert [name for name, messages in got(clients).items() if messages] == ["memory", "group memory"]
    assert (status(b)["drops"], session_of(b, "kept").routed_count) == ({"disk": 2}, 1)


def test_qos_0_will_far_over_the_quota_is_counted_for_a_collector_and_a_stream():
    rig = DeclaredCollectorRig(store_bytes_max=MIB)
    b = rig.b
    b.router.port(StreamPort).open(MAPPING_ID.removeprefix(STREAM_PREFIX), ["line/#"], 0, 0, b.now)
    plc = connect(b, "plc", will=("line/a", b"1", 0, False))
    pretend_usage(b, 2 * MIB)
    plc.drop()
    assert [rig.row(name)["drops"] for name in ("historian", MAPPING_ID)] == [{"disk": 1}] * 2


def test_lost_will_is_no_drop_for_its_own_no_local_subscription():
    b = broker(store_bytes_max=MIB)
    plc = connect(b, "plc", will=("t", b"1", 1, False))
    for client in (plc, connect(b, "s")):
        client.subscribe("t", qos=1, no_local=True)
    pretend_usage(b, 2 * MIB)
    plc.drop()
    assert [b.router.session(name, b.now)["drops"] for name in ("plc", "s")] == [{}, {"disk": 1}]


def test_retained_interval_delays_only_plain_values_and_keeps_the_limit():
    b = broker(retained_interval_ms=10_000, retained_bytes_max=200_000)
    plc = connect(b, "plc")
    for topic, size in (("t", 1), ("large", 200_000), ("spBv1.0/g/NCMD/e", 1), ("spBv1.0/g/NDATA/e", 1)):
        plc.publish(topic, bytes(size), retain=True)
    jump(b, 2000)
    assert (sorted(b.store.retained), b.router.drops(0)) == (
        ["spBv1.0/g/NCMD/e", "spBv1.0/g/NDATA/e"],
        {"retained_full": 1},
    )
    jump(b, 8000)
    assert "t" in b.store.retained
