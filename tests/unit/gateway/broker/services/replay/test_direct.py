"""The STATE of a primary host that is connected directly to the gateway, and the data that the Sparkplug
replay stores.
"""

from types import SimpleNamespace
from unittest.mock import ANY, Mock, call

import pytest

from gateway.broker.features.host_port import HostPort
from gateway.broker.features.stream_port import StreamPort
from gateway.broker.services.base import Context
from gateway.broker.services.replay.direct import GAP_MS, NO_WILL, RETRY_MS, Direct
from gateway.broker.services.replay.pump import Options, Pump
from gateway.common.base.ingest_properties import EARLIER
from gateway.common.status.report import UNSUBSCRIBED
from gateway.common.util.log import Log
from gateway.mqtt.packets import Will
from sparkplug._replay.outbound_session import node_death
from sparkplug.payload import PayloadError
from sparkplug.topic import NodeId
from tests.property.sparkplug.model.peer import Peer
from tests.support.core.memory import MemoryBroker
from tests.support.sparkplug.spb_bytes import data, nbirth

STATE = "spBv1.0/STATE/h"
ONLINE, OFFLINE = b'{"online":true,"timestamp":5}', b'{"online":false,"timestamp":5}'
WILL = Will(STATE.encode(), OFFLINE, 1, True)


@pytest.fixture
def rig():
    b = MemoryBroker({"primary_host.id": "h"})
    turn = SimpleNamespace(router=b.router, now=lambda: b.now, time=lambda: b.now, touch=b.pump)
    pump = Pump(Context(turn, Mock(spec=Log), lambda _: None), "host", Options(True, 0), {})
    direct = Direct(pump, "h", False)
    direct.paused = False
    return SimpleNamespace(broker=b, pump=pump, direct=direct)


@pytest.mark.parametrize("qos", [0, 1])
def test_host_state_takes_effect_without_the_retain_flag(rig, qos):
    host = Peer(rig.broker, "host", "spBv1.0/#", will=WILL)
    for payload in (ONLINE, OFFLINE):
        host.publish(STATE, payload, qos)
        rig.direct.poll_host()
        assert rig.direct.available is (payload == ONLINE)


@pytest.mark.parametrize("retain", [False, True])
def test_state_message_from_a_client_with_no_state_will_is_ignored_and_reported(rig, retain):
    Peer(rig.broker, "other", "spBv1.0/#").publish(STATE, ONLINE, 1, retain=retain)
    rig.direct.poll_host()
    assert (rig.direct.available, rig.direct.view()["ignored_state"]) == (False, NO_WILL)
    host = Peer(rig.broker, "host", "spBv1.0/#", will=WILL)
    host.publish(STATE, ONLINE, 1, retain=True)
    rig.direct.poll_host()
    assert (rig.direct.available, rig.direct.view()["ignored_state"]) == (True, None)
    host.link.close()
    rig.direct.poll_host()
    assert (rig.direct.available, rig.direct.view()["ignored_state"]) == (False, None)


def test_a_new_bd_seq_is_stored_at_once(rig):
    rig.broker.advance(10_000)
    rig.pump.checkpoints.next_bd_seq(NodeId("g", "e"))
    assert rig.broker.store.bridge["replay host bdSeq g/e"] == b"0"


@pytest.mark.parametrize("qos", [0, 1])
def test_late_message_is_stored_with_a_reference_to_its_birth(rig, qos):
    broker, topic = rig.broker, "spBv1.0/g/{}/e".format
    broker.router.core.log.skip_to(2**40)
    for bd_seq in (0, 1):
        edge = Peer(broker, "edge", topic("NCMD"))
        edge.publish(topic("NBIRTH"), nbirth(bd_seq, 0, 1000 + 60_000 * bd_seq))
        edge.publish(topic("NDATA"), data(1 + bd_seq, time=1001 + bd_seq), qos)
    broker.advance(1000)
    broker.crash()
    streams = broker.router.port(StreamPort)
    read = streams.read("host", 0, 0, 100_000)
    broker.pump()
    streams.finish(read, broker.now)
    assert [m.props for m in read.messages] == [b""] * 4
    assert read.origins == {read.messages[3].offset: (EARLIER, read.messages[1].offset)}


UTC = 10**12


class Mocked:
    """An online host and one node, both mocks."""

    def __init__(self, window_ms=20_000):
        self.now, self.pump = 1000, Mock(options=Options(True, window_ms))
        self.node = Mock(id=NodeId("g", "e"), connected=False, finished=False, bd_seq=3, drain=list)
        self.host = Mock(
            congested=False, max_packet=1000, keep_alive_ms=0, last_packet_at=400, unsent_bytes=500, out=Mock(size=36)
        )
        self.pump.replay.nodes, self.port = {self.node.id: self.node}, self.pump.context.turn.router.port(HostPort)
        self.pump.context.turn.now, self.pump.context.utc = lambda: self.now, lambda: UTC + self.now
        self.port.configure_mock(client=lambda: self.host, take_requests=list, store_fails=lambda: False)
        self.direct = Direct(self.pump, "h", False)
        self.direct.paused = False
        self.state(ONLINE)
        self.node.reset_mock()

    def state(self, payload, topic=STATE):
        self.port.states = lambda: [(topic, payload)]
        self.direct.tick()

    def miss(self, kind="NDATA"):
        self.port.send.return_value, self.node.drain = False, lambda: [(f"spBv1.0/g/{kind}/e", b"")]
        self.direct.serve(self.node, True)


@pytest.mark.parametrize(("keep_alive_ms", "window_ms", "seen_at"), [(0, 20_000, 1000), (90_000, 92_000, 400)])
def test_silent_host_confirms_nothing_and_the_window_outlasts_its_keep_alive(keep_alive_ms, window_ms, seen_at):
    rig = Mocked()
    rig.host.keep_alive_ms = keep_alive_ms
    rig.direct.serve(rig.node, True)
    rig.direct.tick()
    rig.state(b"unreadable")
    assert rig.node.method_calls == [
        call.start(ANY, UTC + 1000, 968),
        call.advance(UTC + 1000),
        call.ask(),
        call.confirmed(1000),
        call.host_seen(seen_at),
    ]
    assert rig.node.window.length_ms == window_ms


def test_congested_host_gets_neither_history_nor_live_data():
    rig = Mocked()
    assert rig.direct.room() == 65_000
    rig.host.congested = True
    rig.direct.serve(rig.node, True)
    assert (rig.direct.room(), rig.node.suspend.called, rig.node.advance.called) == (0, True, False)


def test_new_state_restarts_the_nodes_but_its_legacy_copy_does_not():
    rig = Mocked()
    rig.state(b"ONLINE", "STATE/h")
    rig.state(b'{"online":true,"timestamp":6}')
    rig.node.rewind.assert_called_once_with(host_lost=True)
    rig.port.send.assert_called_once_with(*node_death(rig.node.id, 3, UTC + 1000), ANY)


def test_host_gets_messages_past_the_replay_only_while_the_store_fails():
    rig = Mocked()
    for fails, state in [(True, "paused"), (False, ""), (True, "paused")]:
        rig.port.store_fails = Mock(return_value=fails)
        rig.direct.tick()
        assert (rig.direct.available, rig.direct.view()["state"]) == (not fails, state)
    rig.direct.close()
    assert rig.port.bypass.call_args_list == [call(True), call(False)] * 2


def test_failed_node_waits_before_its_next_session():
    rig = Mocked()
    rig.direct.abort(rig.node, "error")
    for rig.now, started in [(999 + RETRY_MS, False), (1000 + RETRY_MS, True)]:
        rig.direct.serve(rig.node, True)
        assert rig.node.start.called == started


def test_gap_of_continually_missed_messages_is_extended_from_its_end():
    rig = Mocked()
    for rig.now in range(1000, 27_000, 5000):
        rig.miss()
        rig.direct.tick()
    assert rig.pump.may_have_missed.call_args_list == [
        call(rig.node.id, UNSUBSCRIBED, since) for since in (0, UTC + 11_000)
    ]


@pytest.mark.parametrize(
    ("window_ms", "kind", "is_gap"), [(GAP_MS, "NDATA", True), (GAP_MS + 1, "NDATA", False), (0, "NDEATH", False)]
)
def test_data_missed_just_before_the_host_leaves_is_a_gap_unless_it_is_repeated(window_ms, kind, is_gap):
    rig = Mocked(window_ms)
    rig.miss(kind)
    rig.state(OFFLINE)
    rig.now += GAP_MS
    rig.direct.tick()
    assert rig.pump.may_have_missed.called == is_gap


def test_session_is_neither_begun_nor_advanced_from_an_outdated_cache():
    rig = Mocked()
    for rig.node.connected in (False, True):
        rig.direct.serve(rig.node, False)
    assert (rig.node.start.called, rig.node.advance.called) == (False, False)


def test_new_connection_of_the_host_gets_nothing_of_the_old_session():
    rig = Mocked()
    rig.host = Mock()
    rig.direct.serve(rig.node, True)
    assert rig.node.method_calls == []


def test_readable_request_for_a_known_node_wakes_it():
    rig = Mocked()
    rig.node.command.side_effect = [PayloadError("unreadable"), None]
    rig.port.take_requests = lambda: [(f"spBv1.0/g/NCMD/{node}", b"request") for node in ("other", "e", "e")]
    rig.direct.poll_host()
    rig.node.command.assert_called_with(None, b"request", UTC + 1000)
    rig.pump.wake.assert_called_once_with(rig.node)


def test_missed_message_within_the_declared_topics_is_a_gap():
    rig = Mocked(0)
    rig.direct.topics = ("spBv1.0/h/#", "spBv1.0/g/#")
    rig.miss()
    rig.state(OFFLINE)
    rig.pump.may_have_missed.assert_called_once_with(rig.node.id, UNSUBSCRIBED, 0)


def test_nothing_is_skipped_for_a_host_that_subscribes_to_nothing():
    rig = Mocked()
    rig.port.receives.return_value = False
    rig.now += 60_000
    rig.direct.serve(rig.node, True)
    assert "any node" in rig.direct.view()["error"] and not rig.node.start.called


def test_host_of_sparkplug_2_goes_online_and_offline(rig):
    host = Peer(rig.broker, "host", "spBv1.0/#", will=Will(b"STATE/h", b"OFFLINE", 1, True))
    for payload, state in [(b"ONLINE", ""), (b"OFFLINE", "waiting_for_host")] * 2:
        host.publish("STATE/h", payload, 1)
        rig.direct.poll_host()
        assert rig.direct.view()["state"] == state
