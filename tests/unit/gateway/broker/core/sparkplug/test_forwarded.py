"""A gateway behind a trusted uplink writes the same points as the first one."""

from types import SimpleNamespace

import pytest

from gateway.broker.core.model.sparkplug_nodes import EARLY
from gateway.broker.features.bridge_port import BridgePort
from gateway.broker.features.resend_port import ResendPort
from gateway.broker.services.resend.job import ResendJob
from gateway.common.base.acl import READ, WRITE, Acl, Rule
from gateway.common.base.carried_decisions import SUPPORTS_DECISIONS, WANTS_DEFINITIONS
from gateway.common.base.stamp import REQUEST
from sparkplug.datatypes import DataType
from sparkplug.model import Metric, PropertySet, PropertyValue
from tests.support.core.core_rig import connect
from tests.support.sparkplug.messages import T0, data, metric, nbirth, ndeath
from tests.support.sparkplug.two_tiers import Site, add_uplink, join
from tests.support.uplink.uplink_rig import settle

AB = [metric("a", 1, 1), metric("b", 2, 2)]
BA = [metric("a", 2, 4, T0 + 9000), metric("b", 1, 5, T0 + 9000)]


class Tiers:
    def __init__(self, has_uplink=True, trusted="line"):
        self.line, self.central = Site(log_keep_bytes=10**7), Site(trusted_time_users=[trusted])
        self.central.client("other").put("plant/other", b"1")  # so that the offsets differ
        self.central.points()
        if has_uplink:
            add_uplink(self.line.broker)

    def wait(self, ms):
        self.line.broker.advance(ms)
        self.central.broker.advance(ms)

    def forward(self):
        link = join(self.line.broker, self.central.broker)
        settle(link)
        self.wait(1000)
        settle(link)
        return link

    def same_points(self):
        self.wait(6000)
        self.line.restart()
        self.central.restart()
        points = self.line.points()
        assert self.central.points() == points
        return names(points)


def send(client, *messages, **options):
    for topic, payload in messages:
        client.put(topic, payload, **options)


def names(points):
    return sorted(
        "error" if " payload" in line else line.split("metric=")[1].split(",")[0].replace(" value", "")
        for line in points
    )


def send_backlog_after_new_aliases(site):
    node = site.client()
    send(node, nbirth(metrics=AB), data(T0 + 1, 1, 3))
    node.drop()
    send(site.client(), nbirth(T0 + 9000, bd_seq=1, metrics=BA), data(T0 + 2, 2, 6))


@pytest.mark.parametrize("restarts", [False, True])
def test_lost_acknowledgements_double_nothing(restarts):
    tiers = Tiers()
    link = tiers.forward()
    stopped = [("plant/oven", b'{"timestamp": %d, "t": %d}' % (T0 - 60_000, value)) for value in (1, 2, 1, 2)]
    send(tiers.line.client(), ("plant/n", b"1"), ("plant/n", b"1"), *stopped, nbirth(), data(None, 1, 7), data(5, 2, 8))
    send(tiers.line.client("other"), ("plant/r", b"1"), retain=True)
    tiers.wait(3000)
    link.far.send(bytes(link.near.inbox))
    link.cut()
    if restarts:
        tiers.wait(3000)
        tiers.central.restart()
    tiers.forward()
    assert len(tiers.same_points()) == 10


async def test_each_resend_gives_the_points_of_the_first_delivery():
    tiers = Tiers()
    unit = PropertySet({"engUnit": PropertyValue(DataType.String, "K")})
    send(node := tiers.line.client(), nbirth(metrics=[Metric("t", 1, T0, DataType.Int32, 1, properties=unit)]))
    send(node, *[data(T0, seq, value) for seq, value in enumerate((2, 1, 2), 1)], data(None, 4, 7), data(5, 5, 8))
    send(node, ("plant/n", b"1"), ("plant/n", b"1"), nbirth(T0 + 9000, metrics=BA))
    link = tiers.forward()
    first = tiers.central.points()
    assert len(first) == 10
    line = tiers.line.broker
    turn = SimpleNamespace(router=line.router, now=lambda: line.now)
    turn.touch = lambda: (tiers.wait(10), settle(link))
    for number in (1, 2):
        tiers.wait(5000)
        await ResendJob(
            SimpleNamespace(turn=turn, history=None, recorder=None, revisions=None, note_resent=lambda *_: None),
            number,
            ["$uplink/up"],
            0,
            T0 + 10**8,
            1,
        ).run()
        turn.touch()
        assert tiers.central.points() == first


def test_backlog_of_a_node_keeps_the_names_of_the_first_gateway():
    tiers = Tiers()
    send_backlog_after_new_aliases(tiers.line)
    tiers.forward()
    assert tiers.same_points() == ["a=1", "a=3", "a=4", "a=6", "b=2", "b=5"]


@pytest.mark.parametrize("trusted", ["line", "another"])
def test_copied_node_id_gets_no_wrong_name(trusted):
    tiers = Tiers(trusted=trusted)
    oven, press = tiers.line.client("oven"), tiers.line.client("press")
    send(oven, nbirth(metrics=[metric("temperature", 1)]))
    send(press, nbirth(T0 + 1, metrics=[metric("force", 1)]))
    send(oven, data(T0 + 2, 1, 100))
    send(press, data(T0 + 3, 1, 5000))
    tiers.forward()
    found = tiers.same_points() if trusted == "line" else names(tiers.central.points())
    assert found == ["error", "force=1", "force=5000", "temperature=1"]


@pytest.mark.parametrize("has_other_birth", [False, True])
def test_birth_that_the_uplink_never_queued_names_the_data(has_other_birth):
    tiers = Tiers(has_uplink=False)
    if has_other_birth:
        send(visitor := tiers.central.client(), nbirth(metrics=BA))
        visitor.drop()
    send(node := tiers.line.client(), nbirth(metrics=AB))
    tiers.line.points(), tiers.central.points()
    add_uplink(tiers.line.broker)
    send(node, data(T0 + 1, 1, 3), data(T0 + 2, 2, 4))
    tiers.forward()
    assert tiers.same_points() == ["a=3", "a=4"]


def test_uplink_whose_rules_exclude_births_reveals_no_names():
    tiers = Tiers(has_uplink=False)
    add_uplink(tiers.line.broker, ["spBv1.0/g/NDATA/#"])
    send_backlog_after_new_aliases(tiers.line)
    tiers.forward()
    assert names(tiers.central.points()) == ["error", "error"]


@pytest.mark.parametrize("trusted", ["line", "another"])
def test_forwarded_backlog_does_not_displace_a_live_node(trusted):
    tiers = Tiers(trusted=trusted)
    send(tiers.line.client(), nbirth(metrics=AB), data(T0 + 1, 1, 3), ndeath())
    tiers.wait(9000)
    send(moved := tiers.central.client(), nbirth(T0 + 9000, metrics=BA))
    tiers.forward()
    send(moved, data(T0 + 10_000, 1, 6))
    bridge = tiers.central.broker.router.port(BridgePort)
    node = bridge.node("g/e")
    assert (node.born, node.clients.current, bridge.rival_clients(node)) == (True, "node", [])
    assert names(tiers.central.points()) == ["a=1", "a=3", "a=4", "b=2", "b=5", "b=6"]


@pytest.mark.parametrize("trusted", ["line", "another"])
def test_node_can_move_to_the_line_gateway_and_back(trusted):
    tiers = Tiers(trusted=trusted)
    bridge = tiers.central.broker.router.port(BridgePort)
    send(tiers.central.client(), nbirth(metrics=AB))  # this connection stays half open
    tiers.wait(9000)
    send(moved := tiers.line.client(), nbirth(T0 + 9000, bd_seq=1, metrics=BA))
    link = tiers.forward()
    assert bridge.node("g/e").clients.current == "gateway-up"
    send(moved, ndeath(1))
    settle(link)
    send(tiers.central.client(), nbirth(T0 + 10_000, bd_seq=2, metrics=AB))
    assert bridge.rival_clients(bridge.node("g/e")) == []


@pytest.mark.parametrize(
    ("user", "announces", "claim", "is_kept"),
    [
        ("line", True, "77 0 0", True),
        ("device", True, "77 0 0", False),
        ("line", False, "77 0 0", False),  # version 0.5.0 passes on the claims of its publishers
        ("line", True, "77 x 0", False),
        ("line", True, "7" * 30 + " 0 0", False),
    ],
)
def test_only_a_trusted_gateway_sets_the_key_of_a_row(user, announces, claim, is_kept):
    site = Site(trusted_time_users=["line"])
    client = site.client(username=user, user_property=[SUPPORTS_DECISIONS if announces else ("a", "b")])
    client.put("plant/n", b"1", user_property=[("forebay-carried-original", claim)])
    (point,) = site.points()
    assert point.endswith("000077") == is_kept


def test_device_cannot_bring_its_own_definitions():
    site = Site(trusted_time_users=["line"])
    claims = [("forebay-carried-definitions", ""), ("forebay-carried-sparkplug", "1 6 5 0")]
    send(site.client(user_property=[SUPPORTS_DECISIONS]), nbirth(), data(T0 + 1, 1, 3), user_property=claims)
    assert names(site.points()) == ["speed=10", "speed=3"]


@pytest.mark.parametrize("may_read_births", [True, False])
def test_collector_gets_the_definitions_of_late_data_if_it_may_read_the_births(may_read_births):
    site = Site(acl=Acl([Rule(True, READ | WRITE, "#"), Rule(may_read_births, READ, "spBv1.0/g/NBIRTH/e")], [], {}))
    collector = connect(site.broker, "collect", expiry=10**6, user_property=[REQUEST, WANTS_DEFINITIONS])
    collector.subscribe("spBv1.0/g/NDATA/#", qos=1)
    send_backlog_after_new_aliases(site)
    live, late = [dict(packet.props["user_property"]) for packet in collector.take_all()]
    assert "forebay-carried-definitions" not in live
    assert bool(late["forebay-carried-definitions"]) == may_read_births


@pytest.mark.parametrize("trusted", ["line", "another"])
def test_a_resend_from_before_the_trust_began_is_a_risk(trusted):
    tiers = Tiers(trusted=trusted)
    tiers.forward().cut()
    tiers.central.broker.limits.trusted_time_users = ["line"]
    tiers.wait(9000)
    tiers.central.restart()
    tiers.forward()
    resends = tiers.line.broker.router.port(ResendPort)
    assert resends.lacked_keys(["$uplink/up"], T0) == (trusted != "line")
    assert not resends.lacked_keys(["$uplink/up"], T0 + 60_000)


def test_two_machines_that_send_through_different_gateways_are_rivals():
    tiers = Tiers()
    send(far := tiers.line.client(), nbirth(metrics=AB))
    link = tiers.forward()
    send(tiers.central.client(), nbirth(T0 + 9000, metrics=BA))
    clients = tiers.central.broker.router.port(BridgePort).node("g/e").clients
    clients.rival = ""
    tiers.wait(1000)
    send(far, data(T0 + 1, 1, 3))
    settle(link)
    assert (clients.current, clients.rival) == ("node", "gateway-up")


def test_trusted_client_that_is_no_gateway_is_classified_like_a_node():
    site = Site(trusted_time_users=["line"])
    send(site.client(username="line"), nbirth(metrics=AB), data(T0 + 1, 1, 3))
    assert names(site.points()) == ["a=1", "a=3", "b=2"]


def test_data_whose_birth_was_lost_on_the_way_keeps_its_names_and_asks_for_that_birth():
    tiers = Tiers()
    node = tiers.line.client()
    send(node, nbirth(metrics=AB))
    link = tiers.forward()
    add_uplink(tiers.line.broker, ())
    link.cut()
    send(node, nbirth(T0 + 9000, metrics=BA))
    add_uplink(tiers.line.broker)
    send(node, data(T0 + 9001, 1, 6))
    tiers.forward()
    assert names(tiers.central.points()) == ["a=1", "b=2", "b=6"]
    assert EARLY in [event.kind for event in tiers.central.broker.router.port(BridgePort).take_events()]
