"""The Sparkplug replay's forwarding loop on an in-memory broker, when the selection of nodes changes."""

import asyncio
from collections.abc import AsyncIterator, Callable
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from gateway.broker.features.host_port import HostPort
from gateway.broker.features.stream_port import StreamPort
from gateway.broker.services.base import Context
from gateway.broker.services.replay.direct import GAP_MS, RETRY_MS, SUBSCRIBE_MS, Direct
from gateway.broker.services.replay.pump import Options, Pump
from gateway.common.base.birth_limits import BIRTH_OVERDUE_MS
from gateway.common.status.report import UNREPEATED
from sparkplug._cache.last_values import EPOCHS_MAX, NodeCache
from sparkplug._cache.stored_message import Record
from sparkplug.topic import NodeId
from tests.support.core.core_rig import broker, connect
from tests.support.core.ports import port_lookup
from tests.support.sparkplug.buffering_node import BufferingNode
from tests.support.sparkplug.messages import T0
from tests.support.sparkplug.replay_rig import Source, StrictHost


class PumpRig:
    def __init__(self) -> None:
        self.broker = b = broker()
        self.router = b.router
        turn: Any = SimpleNamespace(router=b.router, now=lambda: b.now, time=lambda: b.now, touch=lambda: None)
        self.log = log = Mock()
        self.pump = Pump(Context(turn, log, lambda _: None), "host", Options(True, 0), {})
        self.source = Source("n", connect(b, "n", clean=True, expiry=0).publish, lambda: T0)

    @property
    def cache(self) -> NodeCache:
        node = self.pump.replay.nodes.get(NodeId("g", "n"))
        return NodeCache() if node is None else node.cache

    async def until(self, holds: Callable[[], object]) -> None:
        for _ in range(200):
            if holds():
                return
            self.broker.advance(50)
            self.pump.wake()
            await asyncio.sleep(0.011)
        pytest.fail("the pump did not get there")


@pytest.fixture
async def rig() -> AsyncIterator[PumpRig]:
    made = PumpRig()
    made.pump.start()
    made.source.births()
    await made.until(lambda: "plc" in made.cache.sources)
    yield made
    made.pump.stop()


async def test_deselected_node_goes_offline_at_the_host(rig: PumpRig) -> None:
    assert rig.cache.alive
    rig.pump.configure(Options(True, 0, ("other",)))
    await rig.until(lambda: not rig.cache.alive)


async def test_re_enabled_replay_recovers_the_births_that_it_missed(rig: PumpRig) -> None:
    assert not rig.router.port(StreamPort).retire("host", rig.broker.now)
    rig.source.layout["plc"] = {"b": 2, "a": 3}
    rig.source.births()
    rig.pump.configure(rig.pump.options)
    metrics = rig.cache.sources["plc"].values.message().metrics
    assert [(one.name, one.alias, one.is_historical) for one in metrics] == [("b", 2, True), ("a", 3, True)]


async def test_replay_stream_still_captures_births_after_a_restart(rig: PumpRig) -> None:
    rig.broker.crash()
    assert rig.broker.router is not rig.router
    assert rig.broker.router.port(StreamPort).takes("host", "spBv1.0/g/NBIRTH/n")


async def test_releasing_all_messages_empties_the_stream(rig: PumpRig) -> None:
    streams = rig.router.port(StreamPort)
    streams.release("host", streams.end(), rig.broker.now)
    assert streams.retire("host", rig.broker.now)


async def test_exception_aborts_one_node_while_the_others_are_still_served(rig: PumpRig) -> None:
    Source("m", connect(rig.broker, "m", clean=True, expiry=0).publish, lambda: T0).births()
    await rig.until(lambda: len(rig.pump.replay.nodes) == 2)
    destination = rig.pump.destination = Mock(**{"room.return_value": 0, "serve.side_effect": KeyError})
    await rig.until(lambda: destination.abort.called)
    first_round = {call.args for call in destination.abort.call_args_list[:2]}
    assert first_round == {(node, "internal error: KeyError") for node in rig.pump.replay.nodes.values()}
    assert (rig.log.defect.called, rig.pump.error) == (True, "")


async def test_messages_that_cannot_be_resent_to_the_host_are_counted_and_logged(rig: PumpRig) -> None:
    rig.pump.replay.nodes[NodeId("g", "n")].notices.unrepeated = 4
    await rig.until(lambda: rig.log.noise.called)
    assert "node g/n; it may have missed up to 4 messages" in rig.log.noise.call_args.args[1]
    assert rig.pump.view()["unrepeated"] == 4


async def test_directly_connected_host_gets_the_data_after_a_replay_session_aborts(rig: PumpRig) -> None:
    rig.pump.configure(Options(True, 60_000))
    host = Mock(congested=False, unsent_bytes=0, max_packet=0, keep_alive_ms=0, **{"out.size": 0})
    port = Mock(**{"client.return_value": host, "take_requests.return_value": [], "store_fails.return_value": False})
    port.states.return_value = [("spBv1.0/STATE/h", b'{"online": true, "timestamp": 1}')]
    port.send.side_effect = KeyError
    direct = rig.pump.destination = Direct(rig.pump, "h", False)
    direct._port, direct.paused = port, False
    rig.source.data()
    await rig.until(lambda: direct.view()["nodes_failing"])
    assert direct.view()["error"] == "node g/n: internal error: KeyError"
    port.send = Mock()
    rig.broker.advance(RETRY_MS)
    await rig.until(lambda: any("/DDATA/" in call.args[0] for call in port.send.call_args_list))
    assert ("/NBIRTH/" in port.send.call_args_list[0].args[0], direct.view()["nodes_failing"]) == (True, 0)


async def test_birth_that_was_dropped_unread_still_resolves_aliases_in_data(rig: PumpRig) -> None:
    rig.source.layout["plc"] = {"b": 2, "a": 3}
    rig.source.births()
    rig.broker.advance(1000)
    assert rig.router.discard(rig.pump.stream.client_id, rig.broker.now)
    rig.source.data()
    await rig.until(lambda: rig.cache.sources["plc"].values.updated)
    metrics = rig.cache.sources["plc"].values.message().metrics
    assert {one.name: one.long_value for one in metrics}["b"] == rig.source.made[-1].value


async def test_dropped_birth_survives_an_empty_read_and_a_second_drop(rig: PumpRig) -> None:
    rig.source.layout["plc"] = {"b": 2, "a": 3}
    for publish in (rig.source.births, rig.source.data):
        publish()
        rig.broker.advance(1000)
        reading = asyncio.create_task(rig.pump.step())
        await asyncio.sleep(0)
        assert rig.router.discard(rig.pump.stream.client_id, rig.broker.now)
        await rig.until(reading.done)
    rig.source.data()
    await rig.until(lambda: rig.cache.sources["plc"].values.updated)
    metrics = rig.cache.sources["plc"].values.message().metrics
    assert [(one.name, one.alias) for one in metrics] == [("b", 2), ("a", 3)]


async def test_values_from_before_a_quick_restart_are_history(rig: PumpRig) -> None:
    rig.source.data(times=3)
    await rig.until(lambda: rig.cache.sources["plc"].values.updated)
    rig.pump.stop()
    rig.pump = Pump(rig.pump.context, "host", Options(True, 0), {})  # it had saved no state yet
    host = StrictHost()

    def serve(node, ready):
        if ready and not node.connected:
            node.start(0, rig.pump.context.utc())
        for topic, payload in node.drain():
            host.take(topic, payload)

    rig.pump.destination = Mock(available=True, serve=serve, room=lambda: 100_000)
    rig.pump.start()
    await rig.until(lambda: set(rig.source.made) <= host.got)
    assert host.live_data == []


@pytest.mark.parametrize(("declared", "fate"), [((), "gap"), (("spBv1.0/#",), "waits"), (("spBv1.0/h/#",), "skipped")])
async def test_a_node_that_the_direct_host_does_not_subscribe_to(rig: PumpRig, declared, fate) -> None:
    rig.pump.configure(Options(True, 60_000))
    Source("m", connect(rig.broker, "m", clean=True, expiry=0).publish, lambda: T0).births()
    host = Mock(congested=False, unsent_bytes=0, max_packet=0, keep_alive_ms=0, **{"out.size": 0})
    port = Mock(**{"client.return_value": host, "take_requests.return_value": [], "store_fails.return_value": False})
    port.states.return_value = [("spBv1.0/STATE/h", b'{"online": true, "timestamp": 1}')]
    subscribed, got = {"m"}, []
    port.receives = lambda topic: topic.split("/")[3] in subscribed
    port.send = lambda topic, *_: port.receives(topic) and not got.append(topic)
    direct = rig.pump.destination = Direct(rig.pump, "h", False)
    direct._port, direct.paused, direct.topics = port, False, declared
    gaps = rig.pump.may_have_missed = Mock()
    rig.source.data()
    await rig.until(lambda: got)
    rig.broker.advance(SUBSCRIBE_MS + 1)
    node = rig.pump.replay.nodes[NodeId("g", "n")]
    direct.serve(node, True)
    direct.tick()
    assert not gaps.called
    rig.broker.advance(GAP_MS)
    direct.tick()
    row = rig.pump.view()
    assert (row["nodes_live"], row["nodes_alive"], node.connected) == (1, 2, fate != "waits")
    assert ("subscribe to node g/n," in (row["error"] or ""), gaps.called) == (fate != "skipped", fate == "gap")
    if fate == "waits":
        subscribed.add("n")
        await rig.until(lambda: "spBv1.0/g/DDATA/n/plc" in got)
        assert not rig.pump.view()["error"]
        subscribed.remove("n")
        await rig.until(lambda: not node.connected and node.progress.backlog_length)


class Stepped(PumpRig):
    """A pump that the test steps, with a backlog of ten data messages for a host that is not available yet."""

    def __init__(self, **options):
        super().__init__()
        self.context = self.pump.context
        self.context.turn.touch, self.context.request_rebirth = self.broker.pump, Mock()
        self.context.recorder = Mock(replays={})
        self.pump.configure(Options(True, 60_000, **options))
        self.host = self.pump.destination = Mock(
            available=False, serve=self.serve, room=lambda: 0, view=dict, reaches=bool
        )
        self.source.births()
        self.source.data(times=10)

    def serve(self, node, is_current):
        self.node = node
        if self.host.available and is_current:
            if not node.connected:
                node.start(0, self.context.utc())
            node.advance(self.context.utc())
            node.drain()

    async def step(self, ms=1000):
        self.broker.advance(ms)
        await self.pump.step()
        return self.pump.view()


@pytest.mark.parametrize(("room", "options"), [(1, {}), (10**6, {"max_rate": 1}), (10**6, {"max_bytes_per_s": 10})])
async def test_history_keeps_to_the_room_and_the_rates_and_its_progress_is_shown(room, options):
    rig = Stepped(**options)
    await rig.step(60_000)
    rig.host.available = True
    before = await rig.step()
    rig.host.room = lambda: room
    for _ in range(4):
        row = await rig.step()
    assert 0 < row["backlog"] < before["backlog"]
    assert (row["state"], row["nodes_behind"], row["history_age_s"], row["unlimited"]) == (
        "replaying",
        1,
        65,
        not options,
    )
    assert row["seconds_left"] > 0
    rig.host.available = False
    assert (rig.pump.view()["seconds_left"], rig.pump.view()["history_age_s"]) == (None, 0)


async def test_each_notice_of_a_node_is_handled_once():
    rig = Stepped()
    began = rig.context.utc()
    await rig.step()
    rig.context.request_definitions, notices = Mock(), rig.node.notices
    notices.needs_birth, notices.unrepeated, notices.undefined_metrics = True, 4, {"x": 1}
    rig.pump.stream.dead_letter, notices.refused = Mock(), [(Record(1, "t", b""), "too large")]
    await rig.step()
    row = await rig.step()
    assert (row["unrepeated"], row["refused"]) == (4, 1)
    rig.context.request_rebirth.assert_called_once_with("g/n")
    rig.context.request_definitions.assert_called_once_with("g/n", {"x": 1})
    rig.context.recorder.may_have_missed.assert_called_once_with(row["session"], "g/n", UNREPEATED, began)
    rig.pump.delete()
    assert rig.context.recorder.replays == {}


@pytest.mark.parametrize("unread", [0, 1])
async def test_dropped_queue_causes_one_rebirth_request_only_if_values_were_unread(unread):
    rig = Stepped()
    await rig.step()
    rig.source.data(times=unread)
    rig.broker.advance(1000)
    rig.router.discard(rig.pump.stream.client_id, rig.broker.now)
    await rig.step()
    row = await rig.step()
    assert (row["backlog"], row["dropped"], rig.context.request_rebirth.call_count) == (0, 12 + unread, unread)


@pytest.mark.parametrize("selection", ["g", "g/n"])
async def test_selected_node_counts_as_dead_after_ten_seconds_of_failing_writes(selection):
    rig = Stepped(nodes=(selection,))
    await rig.step(20_000)
    failing = {HostPort: Mock(store_fails=lambda: True)}
    rig.context.turn.router = Mock(wraps=rig.router, port=port_lookup(failing, rig.router.port))
    assert [(await rig.step(ms))["nodes_alive"] for ms in (10_000, 250)] == [1, 0]


async def test_node_that_leaves_without_a_death_counts_as_dead_until_its_next_birth():
    rig = Stepped()
    for _ in range(2):
        assert (await rig.step())["nodes_alive"] == 1
        rig.source.publish = connect(rig.broker, "n", clean=True, expiry=0).publish
        await rig.step()
        assert (await rig.step())["nodes_alive"] == 0
        rig.source.bd_seq += 1
        rig.source.births()


async def test_failures_and_unknown_nodes_of_the_replay_are_handled_once():
    rig, record = Stepped(), Record(1, "t", b"")
    rig.pump.stream.dead_letter = Mock()
    rig.pump.replay.failed.append((record, KeyError()))
    rig.pump.replay.unknown.add(NodeId("g", "new"))
    for _ in range(2):
        await rig.step()
    rig.pump.stream.dead_letter.assert_called_once_with(record, "internal error: KeyError", True)
    rig.context.request_rebirth.assert_called_once_with("g/new")


async def test_new_replay_knows_no_device_from_before_the_last_node_birth():
    rig = Stepped()
    rig.source.layout = {None: {"speed": 1}, "saw": {"a": 2}}
    rig.source.births()
    rig.pump = Pump(rig.context, "uplink/new", Options(True, 0), {})
    assert set(rig.cache.sources) == {None, "saw"}


async def test_message_that_provokes_a_defect_is_refused_and_blocks_no_other(monkeypatch):
    rig = Stepped()
    await rig.step()
    take = Mock(side_effect=[KeyError, None])
    monkeypatch.setattr(type(rig.pump.replay), "take", take)
    rig.source.data(times=2)
    await rig.step()
    assert ((await rig.step())["refused"], take.call_count) == (1, 2)


async def test_history_after_dropped_messages_is_named_by_the_birth_of_its_device():
    """The device has had more births than the cache holds, so the one in force must come from the gateway's store."""
    rig = Stepped()
    for alias in range(10, 14 + EPOCHS_MAX):
        rig.source.layout["plc"] = {"a": alias}
        rig.source.birth("plc")
    await rig.step()
    dropped_to = rig.router.port(StreamPort).end()
    assert rig.router.discard(rig.pump.stream.client_id, rig.broker.now)
    rig.source.data()
    kept = rig.source.made[-1]
    rig.source.layout["plc"] = {"b": alias}
    rig.source.birth("plc")
    await rig.step()
    birth = rig.cache.sources["plc"].at_cursor(dropped_to + 1)
    assert [(metric.name, metric.alias) for metric in birth.message().metrics] == [(kept.name, alias)]


async def test_session_stays_while_a_node_sends_its_buffer_and_ends_when_the_node_leaves():
    rig = Stepped()
    rig.host.available, rig.host.room = True, lambda: 10**6
    node = BufferingNode.in_memory(rig.broker, "n")
    node.births()
    await rig.step()
    node.reconnect()
    await rig.step()
    await rig.step()
    rig.node.end()  # its death
    node.buffer(2)
    for _ in range(4):
        row = await rig.step(30_000)
        assert (rig.node.finished, row["refused"]) == (False, 0)
    assert row["stalled_s"] == 0
    node.disconnect()
    await rig.step()
    assert (rig.node.finished, rig.node.wanted, rig.node.progress.backlog_length) == (True, False, 2)


async def test_buffer_of_a_node_that_has_never_had_a_birth_is_refused_at_the_limit():
    rig = Stepped()
    rig.host.available, rig.host.room, rig.host.serve = True, lambda: 10**6, lambda *_: None
    BufferingNode.in_memory(rig.broker, "unborn").buffer(2)
    assert [(await rig.step(10_000))["refused"] for _ in range(4)] == [0] * 4
    rig.broker.now += BIRTH_OVERDUE_MS
    await rig.step()
    assert ((await rig.step())["refused"], rig.pump.replay.nodes[NodeId("g", "unborn")].needed_from) == (2, None)
