"""On each connection, a persistent session gets the Sparkplug births that define its data."""

import pytest

from gateway.broker.core.sparkplug.births import SUPERSEDED_BYTES_MAX
from gateway.common.base.acl import READ, WRITE, Acl, Rule
from tests.conformance.client import Client
from tests.support.core.core_rig import broker, connect, core_of
from tests.support.core.memory import MemoryBroker
from tests.support.sparkplug.spb_bytes import data, metric, nbirth, payload
from tests.unit.gateway.broker.features.uplink.connected_uplink import ConnectedUplink

NBIRTH, DBIRTH, DDATA = "spBv1.0/g/NBIRTH/e", "spBv1.0/g/DBIRTH/e/d", "spBv1.0/g/DDATA/e/d"
T = 1_700_000_000_000


def born(b: MemoryBroker, name: str, number: int = 0) -> tuple[Client, list[bytes]]:
    births = [nbirth(number, 0, T + number), payload(metric(name, 0, 1), time=T + number, seq=1)]
    edge = connect(b, "edge", version=4, clean=True)
    edge.publish(NBIRTH, births[0])
    edge.publish(DBIRTH, births[1])
    return edge, births


def collector(b: MemoryBroker, filter: str = "spBv1.0/#", version: int = 5) -> Client:
    made = connect(b, "collector", version=version)
    made.subscribe(filter, qos=1)
    return made


def payloads(client: Client) -> list[bytes]:
    return [got.payload for got in client.take_all()]


@pytest.mark.parametrize("crash", [False, True])
@pytest.mark.parametrize("version", [4, 5])
def test_backlog_starts_with_its_own_births_even_if_newer_ones_exist(version: int, crash: bool) -> None:
    b = broker()
    first = collector(b, version=version)
    edge, old = born(b, "old")
    assert payloads(first) == old
    first.disconnect()
    edge.publish(DDATA, data(2, 1))
    edge, new = born(b, "new", 1)
    edge.publish(DDATA, data(2, 2))
    b.advance(3000)
    if crash:
        b.crash()
    assert payloads(connect(b, "collector", version=version)) == [*old, data(2, 1), *new, data(2, 2)]


def test_new_collector_gets_the_births_once_and_they_are_marked_as_repeated() -> None:
    b = broker()
    edge, births = born(b, "x")
    late = collector(b)
    late.expect_nothing()
    edge.publish(DDATA, data(2))
    edge.publish(DDATA, data(3))
    got = late.take_all()
    assert [one.payload for one in got] == [*births, data(2), data(3)]
    assert [one.qos for one in got] == [0, 0, 1, 1]
    assert b"forebay-repeated" in got[0].raw


def test_births_precede_a_retransmission() -> None:
    b = broker()
    first = collector(b)
    edge, births = born(b, "x")
    first.take_all()
    edge.publish(DDATA, data(2))
    first.drop()
    assert payloads(connect(b, "collector")) == [*births, data(2)]


@pytest.mark.parametrize("why", ["filter", "acl", "setting"])
def test_unsubscribed_or_denied_births_are_not_repeated(why: str) -> None:
    rules = [Rule(True, READ | WRITE, "#"), Rule(False, READ, NBIRTH), Rule(False, READ, DBIRTH)]
    b = broker(acl=Acl(rules, [], {}) if why == "acl" else None, repeat_births=why != "setting")
    edge, _ = born(b, "x")
    late = collector(b, DDATA if why == "filter" else "spBv1.0/#")
    edge.publish(DDATA, data(2))
    assert payloads(late) == [data(2)]


def test_old_births_use_bounded_ram_and_the_oldest_queued_data_keeps_its_births() -> None:
    b = broker()
    first = collector(b)
    edge, births = born(b, "x")
    first.take_all()
    first.disconnect()
    edge.publish(DDATA, data(2))
    for number in range(1, 12):
        born(b, "y" * (SUPERSEDED_BYTES_MAX // 8), number)
    b.advance(3000)
    held = [len(birth.payload) for birth in core_of(b).nodes.sources[DBIRTH].births[:-1]]
    assert len(held) == 11
    assert sum(held) <= SUPERSEDED_BYTES_MAX
    assert payloads(connect(b, "collector"))[:3] == [*births, data(2)]


def test_repeated_births_have_the_subscription_identifier_and_are_counted():
    b = broker()
    edge, _ = born(b, "a")
    client = connect(b, "collector")
    client.subscribe("spBv1.0/#", qos=1, identifier=7)
    edge.put(DDATA, data(2))
    assert [got.props["subscription_identifier"] for got in client.take_all()] == [[7]] * 3
    row = b.router.session("collector", b.now)
    assert (row["matched"], row["acknowledged"]) == (3, 3)


def test_another_gateway_gets_no_repeated_births():
    b = ConnectedUplink().b
    edge, _ = born(b, "x")
    peer = connect(b, "peer", user_property=[("uplink-origin", "g2")])
    peer.subscribe("spBv1.0/#", qos=1)
    edge.publish(DDATA, data(2))
    assert payloads(peer) == [data(2)]


def test_birth_whose_payload_was_freed_is_not_repeated_empty():
    b = broker()
    edge, births = born(b, "x")
    core_of(b).nodes.sources[DBIRTH].births[0].payload = b""
    client = collector(b)
    edge.publish(DDATA, data(2))
    assert payloads(client) == [births[0], data(2)]
