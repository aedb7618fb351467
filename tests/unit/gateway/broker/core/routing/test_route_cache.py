"""A topic's route merges overlapping subscriptions, and is cached until one changes."""

import pytest

from gateway.broker.core.model.backlog import Backlog
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.session import Connection, Session
from gateway.broker.core.model.sparkplug_nodes import SOURCES_MAX
from gateway.broker.core.routing.route_cache import (
    CACHE_BYTES_MIN,
    CACHED_TOPIC_BYTES_MAX,
    ROUTE_BYTES,
    build,
    is_reserved_topic,
    resolve,
    route_of,
)
from gateway.broker.features.builtin import FEATURES
from gateway.common.base.limits import Limits
from gateway.common.base.topics import Subscription
from gateway.mqtt.errors import PacketError
from tests.support.core.core_rig import broker, connect, core_of, fill
from tests.unit.gateway.broker.core.fields import changed
from tests.unit.gateway.broker.core.known_state import bare_core


def core_with(*subs: Subscription) -> Core:
    core = Core(Limits(), 0, 1, FEATURES)
    for sub in subs:
        if sub.sid not in core.by_sid:
            core.by_sid[sub.sid] = Session(sub.sid, str(sub.sid))
        core.subscriptions.add(sub)
    return core


def test_overlapping_subscriptions_are_one_target() -> None:
    core = core_with(Subscription(1, "a/#", 1, True, False, 0, 7), Subscription(1, "a/b", 2, False, True, 0, 9))
    (t,) = build(core, b"a/b", "a/b").targets
    assert (t.qos, t.no_local, t.retain_as_published, sorted(t.identifiers or [])) == (2, False, True, [7, 9])
    assert not t.allows_passthrough


def test_no_local_applies_only_if_every_matching_subscription_sets_it() -> None:
    core = core_with(Subscription(1, "a/#", 1, True, False, 0, 0), Subscription(1, "a/b", 1, True, False, 0, 0))
    assert build(core, b"a/b", "a/b").no_local


@pytest.mark.parametrize(
    ("qos", "raised", "store0", "kept"),
    [(1, False, False, True), (0, False, False, False), (0, True, False, True), (0, False, True, True)],
)
def test_route_is_durable_depending_on_qos_and_the_qos_0_storage_setting(
    qos: int, raised: bool, store0: bool, kept: bool
) -> None:
    core = core_with(Subscription(1, "a", qos, False, False, 0, 0))
    core.by_sid[1].backlog = Backlog(1, 0)
    core.limits.upgrade_qos, core.limits.mqueue_store_qos0_persistent = raised, store0
    route = build(core, b"a", "a")
    assert bool(route.durable_targets) is kept
    assert bool(route.packed_targets) is kept


def test_route_is_cached_until_a_subscription_changes() -> None:
    core = core_with(Subscription(1, "a", 1, False, False, 0, 0))
    c, other = Connection(None, "", 100, 0), Connection(None, "", 100, 0)
    route = resolve(core, c, b"a")
    assert resolve(core, other, b"a") is route
    assert route_of(core, "a") is route
    core.subscriptions.add(Subscription(1, "b", 1, False, False, 0, 0))
    assert resolve(core, c, b"a") is not route


def test_route_caches_of_all_connections_share_one_size_limit():
    core = core_with()
    core.limits.waiting_bytes_max = 1
    clients = [Connection(None, "", 100, 0) for _ in range(10)]
    core.connections = dict.fromkeys(clients, True)
    for n in range(30_000):
        resolve(core, clients[n % 10], str(n).encode())
    assert 0 < sum(len(c.routes) for c in clients) < CACHE_BYTES_MIN // ROUTE_BYTES


def test_topics_with_the_same_subscribers_share_their_targets():
    b = broker()
    connect(b, "all").subscribe("a/#", qos=1)
    connect(b, "one").subscribe("a/3", qos=1)
    first, second, third = (route_of(core_of(b), f"a/{n}") for n in (1, 2, 3))
    assert first.targets is second.targets
    assert (len(first.targets), len(third.targets)) == (1, 2)


@pytest.mark.parametrize("topic", [b"a/#", b"a/+", b"\xff", b"a\x00"])
def test_invalid_topics_are_refused_every_time(topic: bytes) -> None:
    core = core_with()
    for _ in range(2):
        with pytest.raises(PacketError):
            resolve(core, Connection(None, "", 100, 0), topic)


def test_topic_with_too_many_levels_is_refused() -> None:
    core = core_with()
    core.limits.max_topic_levels = 3
    resolve(core, Connection(None, "", 100, 0), b"a/b/c")
    with pytest.raises(PacketError):
        resolve(core, Connection(None, "", 100, 0), b"a/b/c/d")
    resolve(core, Connection(None, "", 100, 0), b"$delayed/5/a/b/c")
    with pytest.raises(PacketError):
        resolve(core, Connection(None, "", 100, 0), b"$delayed/5/a/b/c/d")


def test_cached_routes_update_when_a_group_becomes_durable() -> None:
    b = broker()
    connect(b, "memory", clean=True, expiry=0).subscribe("$share/g/t", qos=1)
    fill(b, "t", 1)
    assert not route_of(core_of(b), "t").durable_targets
    connect(b, "durable").subscribe("$share/g/t", qos=1)
    assert route_of(core_of(b), "t").durable_targets


def test_long_topic_is_not_cached() -> None:
    core = core_with(Subscription(1, "#", 1, False, False, 0, 0))
    c = Connection(None, "", 100, 0)
    for size in (CACHED_TOPIC_BYTES_MAX, CACHED_TOPIC_BYTES_MAX + 1):
        assert len(resolve(core, c, b"x" * size).targets) == 1
    assert [len(topic) for topic in core.routes.by_topic] == [CACHED_TOPIC_BYTES_MAX]
    assert [len(topic) for topic in c.routes] == [CACHED_TOPIC_BYTES_MAX]


@pytest.mark.parametrize("option", [{"qos": 2}, {"no_local": True}, {"retain_as_published": True}, {"identifier": 7}])
def test_topics_with_different_options_do_not_share_targets(option):
    core = core_with(Subscription(1, "a", 1), Subscription(1, "b", **{"qos": 1, **option}))
    assert route_of(core, "a").targets is not route_of(core, "b").targets


def test_gateways_own_topics_are_reserved_but_not_their_neighbours():
    limits = changed(Limits(), decoded_prefix="uns", own_topics=["alarms"])
    reserved, free = ["uns/a", "alarms", "$SYS", "$SYS/a"], ["unsold/a", "alarms/a", "$SYS/broker/connection/a/state"]
    assert [topic for topic in reserved + free if is_reserved_topic(limits, topic)] == reserved


def test_prefix_of_a_delayed_topic_does_not_count_as_levels():
    client = connect(broker(max_topic_levels=2), "plc")
    assert client.put("$delayed/1/a/b").reason == 0
    client.publish("$delayed/1/a/b/c")
    client.expect_closed(0x90)


def test_limit_of_sparkplug_topics_raises_one_alarm():
    core = bare_core()
    source = core.nodes.source_of("spBv1.0/g/NBIRTH/e")
    source.node.born = True
    core.nodes.sources.update(dict.fromkeys(map(str, range(SOURCES_MAX - 1)), source))
    assert [route_of(core, f"spBv1.0/g/DDATA/e/{device}").source for device in "ab"] == [None, None]
    assert core.alarms == ["too many Sparkplug nodes or topics: new ones are not tracked or upgraded to QoS 1"]
