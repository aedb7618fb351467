"""When an uplink connects an edge node, repeats its data, and passes a command on. Node and network are mocks."""

import asyncio
import itertools
from unittest.mock import AsyncMock, Mock

import pytest

from gateway.broker.features.bridge_port import BridgePort
from gateway.broker.services.replay import edge_session, upstream
from gateway.broker.services.replay.link import Link
from gateway.broker.services.uplink.connect import DialError
from gateway.mqtt.pings import ping_hold_ms
from sparkplug._replay.live_feed import LIVE_MS
from sparkplug._replay.outbound_session import node_death
from tests.support.mqtt import wire_format as mqtt
from tests.support.sparkplug.messages import ID, T0, topic


class Rig:
    def __init__(self, monkeypatch):
        self.now, self.links = 0, []
        self.watch = Mock(dial=AsyncMock(), error="", version=4)
        self.node = Mock(id=ID, finished=False, unconfirmed=False, connected=False, drain=list)
        self.node.notices.next_server, self.node.sender.sent_history = False, 0
        self.pump = pump = Mock()
        pump.replay.nodes, pump.checkpoints.next_bd_seq.side_effect = {ID: self.node}, itertools.count()
        pump.context.turn.now, pump.context.utc = lambda: self.now, lambda: T0

        async def open_link(link, *_):
            link.sent_connect = True
            self.links.append(link)
            return []

        def new_watch(*arguments):
            *_, self.on_lost, self.on_found, _ = arguments
            return self.watch

        monkeypatch.setattr(Link, "open", open_link)
        monkeypatch.setattr(upstream, "HostWatch", new_watch)
        row = Mock(version=4, max_payload=1000, keep_alive_s=60)
        self.upstream = upstream.Upstream(pump, row, Mock(primary_host="scada", legacy_state=False), 0)
        self.upstream.resume("edge", is_uplink_connected=True)

    async def serve(self, after_ms=0, cache_is_current=True):
        self.now += after_ms
        self.upstream.serve(self.node, cache_is_current)
        for _ in range(5):
            await asyncio.sleep(0)

    def receive(self, name, payload, retain=False):
        self.links[-1].data_received(mqtt.publish(name, payload, 0, retain, False, 0, 4, []))

    def host(self, state):
        self.receive("spBv1.0/STATE/scada", state)

    def answer_ping(self):
        self.links[-1].data_received(b"\xd0\x00")

    async def start(self):
        await self.serve()
        self.host(b"ONLINE")
        await self.serve()


@pytest.fixture
async def rig(monkeypatch):
    rig = Rig(monkeypatch)
    yield rig
    rig.upstream.close()
    rig.pump.context.log.defect.assert_not_called()


@pytest.mark.parametrize(
    ("available", "wanted", "is_current", "is_stored"),
    [(False, True, True, True), (True, False, True, True), (True, True, False, True), (True, True, True, False)],
)
async def test_a_connection_needs_the_host_a_current_node_and_a_stored_bd_seq(
    rig, available, wanted, is_current, is_stored
):
    rig.watch.available, rig.node.wanted, rig.pump.checkpoints.stored.return_value = available, wanted, is_stored
    await rig.serve(cache_is_current=is_current)
    assert rig.links == []


@pytest.mark.parametrize(("brokers_limit", "limit"), [(0, 1000), (500, 500), (2000, 1000)])
async def test_a_node_is_born_once_its_own_connection_has_seen_the_host(rig, brokers_limit, limit):
    await rig.serve()
    await rig.serve()
    rig.host(b"ONLINE")
    await rig.serve(cache_is_current=False)
    rig.node.start.assert_not_called()
    rig.links[0].max_bytes = brokers_limit
    await rig.serve()
    await rig.serve()
    rig.node.start.assert_called_once_with(0, T0, max_bytes=limit)


async def test_a_failure_is_shown_and_retried_later_and_only_a_connect_uses_a_bd_seq(rig):
    rig.watch.dial.side_effect = [DialError("TCP", "refused"), None, None]
    await rig.serve()
    await rig.serve()
    assert (rig.links, rig.upstream.view()["error"]) == ([], "node g/e: TCP: refused")
    for _ in range(2):
        rig.now += 60_000
        await rig.start()
        rig.upstream.abort(rig.node, "reset")
        await rig.serve()
    assert [call.args[0] for call in rig.node.start.call_args_list] == [0, 1]


async def test_an_answer_that_a_busy_gateway_may_have_sent_early_confirms_nothing(rig):
    rig.node.unconfirmed = True
    await rig.start()
    link = rig.links[0]
    link.keep_alive_ms = 60_000
    for _ in range(3):
        rig.now += ping_hold_ms(60)
        rig.answer_ping()
        assert link.waiting_ms == 0, "it pings again"
    rig.node.confirmed.assert_not_called()
    rig.now += 10_000
    rig.answer_ping()
    rig.node.confirmed.assert_called_once()


@pytest.mark.parametrize(("answers", "rewinds"), [(0, 1), (1, 1), (2, 0)])
async def test_a_finished_session_is_repeated_unless_its_last_ping_was_answered(rig, answers, rewinds):
    rig.node.unconfirmed = True
    await rig.start()
    rig.node.finished = True
    await rig.serve()
    for _ in range(answers):
        rig.answer_ping()
        await rig.serve()
    rig.node.wanted = False
    rig.links[0].abort("reset")
    await rig.serve()
    assert (rig.node.confirmed.call_count, rig.node.rewind.call_count) == (answers, rewinds)


async def test_live_data_awaits_one_confirmation_at_a_time_and_becomes_backlog_on_a_stalled_link(rig):
    rig.node.unconfirmed = True
    await rig.start()
    rig.answer_ping()
    for after_ms, counts in [(edge_session.CONFIRM_MS - 1, (1, 0)), (1, (2, 0)), (LIVE_MS, (2, 0)), (1, (2, 1))]:
        await rig.serve(after_ms)
        assert (rig.node.ask.call_count, rig.node.suspend.call_count) == counts


async def test_an_answer_frees_only_the_history_that_was_sent_before_its_ping(rig):
    await rig.start()
    rooms = [rig.upstream.room()]
    rig.node.drain = lambda: [(topic("NDATA"), bytes(100))]
    for _ in range(2):
        rig.node.sender.sent_history += 1
        await rig.serve()
        rooms.append(rig.upstream.room())
    rig.answer_ping()
    assert rooms[0] > rooms[1] == rig.upstream.room() > rooms[2]


async def test_a_lost_host_rewinds_a_node_with_or_without_a_session(rig):
    await rig.start()
    rig.host(b"OFFLINE")
    assert rig.links[0].closed.done()
    rig.on_lost(True)
    assert [call.args for call in rig.node.rewind.call_args_list] == [(True,), (True,)]
    rig.on_found(700)
    rig.node.window.postpone.assert_called_once_with(700)


@pytest.mark.parametrize(
    ("name", "age_ms", "retain", "allowed", "passed"),
    [
        (topic("NCMD"), 60_000, False, True, 1),
        (topic("DCMD", "d"), 0, False, True, 1),
        (topic("NCMD"), 60_001, False, True, 0),
        (topic("NCMD"), 0, True, True, 0),
        (topic("NCMD"), 0, False, False, 0),
        (topic("NDATA"), 0, False, True, 0),
        ("spBv1.0/g/NCMD/other", 0, False, True, 0),
    ],
)
async def test_only_a_fresh_command_for_this_node_is_passed_on_and_others_are_counted(
    rig, name, age_ms, retain, allowed, passed
):
    await rig.start()
    rig.now, rig.upstream.sparkplug.commands = age_ms, allowed
    rig.receive(name, b"write", retain)
    view = rig.upstream.view()
    assert rig.pump.context.turn.router.port(BridgePort).command.call_count == view["commands"] == passed
    assert view["commands_dropped"] == 1 - passed


async def test_a_dropped_request_for_the_next_server_is_not_obeyed_later(rig):
    rig.node.notices.next_server = True
    for age_ms in (60_001, 0):
        rig.upstream.command(rig.node, topic("NCMD"), b"", age_ms)
    rig.watch.try_next_address.assert_not_called()


async def test_window_grows_only_when_full_and_shrinks_once_for_each_slow_round_trip(rig):
    await rig.start()
    rig.node.drain, rig.node.sender.sent_history = lambda: [(topic("NDATA"), bytes(17_000))], 1
    await rig.serve()
    assert rig.upstream.room() == 0
    rig.now = 100
    rig.answer_ping()
    for rig.now, round_trip_ms, kib in [(1000, 600, 48), (2000, 601, 24), (2600, 601, 24), (2601, 601, 16)]:
        rig.upstream.confirmed(round_trip_ms)
        assert rig.upstream.room() == kib * 1024


async def test_round_trip_of_the_previous_broker_does_not_shrink_the_window(rig):
    rig.now, room = 9000, rig.upstream.room()
    rig.upstream.confirmed(10)
    rig.on_found(0)
    rig.upstream.confirmed(900)
    assert rig.upstream.room() == room


@pytest.mark.parametrize(("expiry_ms", "ping_ms"), [(0, 20_000), (9000, 3000), (600_000, 30_000)])
async def test_idle_session_pings_often_enough_for_commands_and_ends_without_an_answer(rig, expiry_ms, ping_ms):
    await rig.start()
    [link] = rig.links
    link.keep_alive_ms, rig.upstream.command_expiry_ms = 60_000, expiry_ms
    for rig.now in (ping_ms - 1, ping_ms):
        rig.upstream.tick()
    assert link.pinged_at == ping_ms
    rig.now += 60_001
    rig.upstream.tick()
    assert link.closed.done()


async def test_host_that_returns_ends_the_backoff_of_a_node(rig):
    rig.watch.dial.side_effect = [DialError("TCP", "refused"), None]
    await rig.serve()
    rig.on_lost(True)
    await rig.serve()
    assert (len(rig.links), rig.upstream.view()["nodes_failing"]) == (1, 0)


async def test_error_of_a_node_is_not_shown_once_it_is_connected_or_unwanted(rig):
    rig.watch.dial.side_effect = DialError("TCP", "refused")
    await rig.serve()
    for rig.node.connected, rig.node.wanted, failing in [(False, True, 1), (True, True, 0), (False, False, 0)]:
        assert rig.upstream.view()["nodes_failing"] == failing


async def test_command_that_the_node_cannot_get_is_counted_as_dropped(rig):
    rig.pump.context.turn.router.port(BridgePort).command.return_value = False
    rig.upstream.command(rig.node, topic("NCMD"), b"", 0)
    assert (rig.upstream.view()["commands"], rig.upstream.view()["commands_dropped"]) == (0, 1)


async def test_full_socket_suspends_live_data_and_a_pause_publishes_the_death(rig):
    await rig.start()
    transport = Mock(is_closing=lambda: False, get_write_buffer_size=lambda: edge_session.BUFFER_BYTES_MAX + 1)
    rig.links[0].connection_made(transport)
    await rig.serve()
    rig.node.suspend.assert_called_once()
    rig.upstream.close()
    assert transport.write.call_args.args[0].endswith(node_death(ID, 0, T0)[1])
    assert rig.upstream.view()["state"] == "paused"


@pytest.mark.parametrize(("refused", "is_fatal"), [("spBv1.0/STATE/scada", True), (topic("NCMD"), False)])
async def test_refused_state_fails_a_session_and_refused_commands_are_a_warning(rig, monkeypatch, refused, is_fatal):
    monkeypatch.setattr(Link, "open", AsyncMock(return_value=[refused]))
    await rig.serve()
    assert (refused in rig.upstream.view()["error"], rig.pump.context.log.noise.called) == (is_fatal, not is_fatal)


async def test_live_data_takes_no_room_from_history_and_an_outdated_cache_makes_no_birth(rig):
    await rig.start()
    room, rig.node.drain = rig.upstream.room(), lambda: [(topic("NDATA"), bytes(100))]
    await rig.serve(cache_is_current=False)
    assert (rig.upstream.room(), rig.node.advance.call_count) == (room, 1)


@pytest.mark.parametrize(("age_ms", "dropped"), [(5000, 0), (5001, 1)])
async def test_command_expiry_replaces_the_keep_alive(rig, age_ms, dropped):
    rig.upstream.command_expiry_ms = 5000
    rig.upstream.command(rig.node, topic("NCMD"), b"", age_ms)
    assert rig.upstream.view()["commands_dropped"] == dropped


@pytest.mark.parametrize(
    ("next_server", "allowed", "has_other", "counts"),
    [
        pytest.param(False, False, True, (0, 0), id="rebirth"),
        pytest.param(True, True, True, (1, 0), id="next server"),
        pytest.param(True, True, False, (0, 1), id="only one server"),
        pytest.param(True, False, True, (0, 1), id="commands are off"),
    ],
)
async def test_command_for_the_gateway_itself_never_reaches_the_node(rig, next_server, allowed, has_other, counts):
    rig.node.command.return_value, rig.node.notices.next_server = None, next_server
    rig.upstream.sparkplug.commands, rig.watch.try_next_address.return_value = allowed, has_other
    rig.upstream.command(rig.node, topic("NCMD"), b"", 0)
    assert (rig.upstream.view()["commands"], rig.upstream.view()["commands_dropped"]) == counts
    assert rig.watch.try_next_address.called == (next_server and allowed)
    rig.pump.context.turn.router.port(BridgePort).command.assert_not_called()
