"""The Sparkplug replay's access to a directly connected primary host."""

from gateway.broker.core.model.sparkplug_nodes import REQUEST_BYTES_MAX, REQUESTS_MAX
from gateway.broker.features.bridge_port import BridgePort
from gateway.broker.features.host_port import HostPort
from gateway.common.base.acl import READ, WRITE, Acl, Rule
from tests.conformance.client import Client
from tests.support.core.core_rig import broker, connect, core_of, fill, session_of
from tests.support.core.pressure_rig import numbers, offline
from tests.unit.gateway.broker.core.known_state import assert_fields, bare_core, with_fields

STATE = "spBv1.0/STATE/scada"
WILL = (STATE, b"{}", 1, True)
DATA = "spBv1.0/g/NDATA/n"


def test_client_replacing_the_host_does_not_inherit_its_subscriptions() -> None:
    b = broker(host_topics=[STATE])
    other = connect(b, "other", will=WILL)
    other.drop()
    b.pump()
    host = connect(b, "host", will=WILL)
    host.subscribe("spBv1.0/g/#")
    assert b.router.port(HostPort).receives(DATA)
    other = connect(b, "other", will=WILL)
    assert b.router.port(HostPort).receives(DATA), "a candidate that subscribes to nothing replaces no host"
    other.subscribe("spBv1.0/another/#")
    assert not b.router.port(HostPort).receives(DATA)


def test_host_receives_only_topics_its_acl_allows() -> None:
    b = broker(host_topics=[STATE], acl=Acl([Rule(True, READ | WRITE, "#"), Rule(False, READ, DATA)], [], {}))
    host = connect(b, "host", will=WILL)
    host.subscribe("spBv1.0/g/#")
    assert (b.router.port(HostPort).receives(DATA), b.router.port(HostPort).receives(DATA + "2")) == (False, True)


def test_replay_follows_the_current_subscriptions_of_the_host():
    b = broker(host_topics=[STATE])
    host, port = connect(b, "host", will=WILL), b.router.port(HostPort)
    assert not port.send(DATA, b"early", b.now)
    host.subscribe("spBv1.0/g/#")
    assert port.send(DATA, b"1", b.now)
    b.pump()
    host.take(topic=DATA, payload=b"1", qos=0)
    assert_fields(session_of(b, "host"), routed_count=1, delivered_count=1)


def test_state_is_published_to_everyone_but_the_host():
    b = broker(host_topics=[STATE])
    host, node = connect(b, "host", will=WILL), connect(b, "node")
    host.subscribe(STATE)
    node.subscribe(STATE)
    b.router.port(HostPort).publish_state(STATE, b"online", b.now)
    b.pump()
    node.take(payload=b"online")
    host.expect_nothing()


def test_states_and_requests_are_taken_once():
    core = bare_core()
    with_fields(core.nodes, stray_state=b"1", foreign_states={STATE: b"2"}, host_requests=[("t", b"3")])
    port = HostPort(core)
    for expected in ((b"1", b"2", [("t", b"3")]), (b"", None, [])):
        assert (port.take_stray_state(), port.take_foreign_state(STATE), port.take_requests()) == expected


def test_nothing_is_sent_to_a_host_before_its_connack_or_after_it_has_left():
    b = broker(host_topics=[STATE])
    offline(b, "host", "#", will=WILL)
    port = b.router.port(HostPort)
    assert (port.receives(DATA), port.send(DATA, b"1", b.now)) == (False, False)
    b.hold()
    Client(b.open(), 5).send_connect("host", clean=False, expiry=60, will=WILL)
    assert not port.send(DATA, b"1", b.now)
    b.release()
    assert port.send(DATA, b"1", b.now)


def test_host_gets_the_nodes_messages_directly_only_during_a_bypass():
    b = broker(host_topics=[STATE])
    host = connect(b, "host", will=WILL, expiry=0)
    host.subscribe("spBv1.0/g/#")
    for number, on in enumerate((False, True, False)):
        b.router.port(HostPort).bypass(on)
        fill(b, DATA, 1, start=number)
    assert numbers(host) == [1]


def test_state_of_a_remote_host_is_noticed_even_at_qos_0():
    b = broker(mirrored_topics=[STATE])
    fill(b, STATE, 2, qos=0)
    assert [b.router.port(HostPort).take_foreign_state(STATE) for _ in range(2)] == [b"1", None]


def test_only_the_host_gets_its_state_while_the_gateway_stands_in():
    b = broker(host_topics=[STATE], stands_in=True, retained_interval_ms=5000)
    host, node = connect(b, "host", will=WILL), connect(b, "node")
    host.subscribe(STATE)
    node.subscribe(STATE, "$share/g/" + STATE, "t")
    connect(b, "writer").put(STATE, b"1", retain=True)
    fill(b, "t", 1)
    assert (numbers(host), numbers(node), b.router.port(BridgePort).retained(STATE)) == ([1], [0], b"")


def test_replay_gets_a_limited_number_of_small_node_commands():
    b = broker(host_topics=[STATE])
    host, topic = connect(b, "host", will=WILL), "spBv1.0/g/NCMD/n"
    host.publish("spBv1.0/g/DCMD/n/d", b"1")
    for size in (REQUEST_BYTES_MAX + 1, REQUEST_BYTES_MAX):
        host.publish(topic, bytes(size))
    assert b.router.port(HostPort).take_requests() == [(topic, bytes(REQUEST_BYTES_MAX))]
    core_of(b).nodes.host_requests = [(topic, b"")] * REQUESTS_MAX
    host.publish(topic, b"1")
    assert len(b.router.port(HostPort).take_requests()) == REQUESTS_MAX


def test_qos_0_command_by_outdated_births_is_dropped_without_an_answer():
    b = broker(host_topics=[STATE])
    host, node = connect(b, "host", will=WILL), connect(b, "node", expiry=0)
    node.subscribe("spBv1.0/g/NCMD/n")
    for number, outdated in enumerate((False, True, False)):
        b.router.port(HostPort).set_outdated("g/n", outdated)
        host.publish("spBv1.0/g/NCMD/n", b"%d" % number)
    host.expect_nothing()
    assert (numbers(node), b.router.port(HostPort).commands_dropped()) == ([0, 2], 1)
