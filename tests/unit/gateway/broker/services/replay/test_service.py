"""Which replays run with which options, and the STATE that local nodes see."""

import json
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from gateway.broker.features.bridge_port import BridgePort
from gateway.broker.features.stream_port import StreamPort
from gateway.broker.services.base import Context
from gateway.broker.services.replay import upstream
from gateway.broker.services.replay.pump import Options, Pump
from gateway.broker.services.replay.service import Replays
from gateway.broker.services.uplink.state_machine import PAUSED
from gateway.common.settings.groups.replay import AUTO
from gateway.common.settings.groups.uplink import parsed
from gateway.common.settings.table import Settings
from gateway.common.util.log import Log
from sparkplug.topic import NodeId
from tests.property.sparkplug.model.peer import Peer
from tests.support.core.memory import MemoryBroker
from tests.support.core.ports import port_lookup
from tests.support.sparkplug.spb_bytes import nbirth


def uplink(name="a", sparkplug=(), **keys):
    table = {"name": name, "addresses": ["mqtt://127.0.0.1:1"], "sparkplug": {"primary_host": "h", **dict(sparkplug)}}
    return parsed(table | keys, "")


class Rig:
    def __init__(self, monkeypatch):
        self.broker = broker = MemoryBroker()
        self.watches, self.states = [], {"a": "connected", "b": "connected"}
        monkeypatch.setattr(upstream, "HostWatch", self.new_watch)
        monkeypatch.setattr(Pump, "start", Mock())
        turn = SimpleNamespace(router=broker.router, now=lambda: broker.now, time=lambda: broker.now, touch=broker.pump)
        self.context = Context(turn, Mock(spec=Log))
        self.context.service_status = lambda _: [
            {"name": name, "state": state, "address": None, "remote_client_id": name}
            for name, state in self.states.items()
        ]
        self.replays = Replays(self.context, Settings())

    def new_watch(self, *_):
        self.watches.append(Mock(available=False, **{"host.state.timestamp": 50}))
        return self.watches[-1]

    def configure(self, *uplinks, **settings):
        self.replays.configure(Settings(uplink=list(uplinks), **settings))
        return list(self.replays._pumps.values())

    def local_state(self):
        found = json.loads(self.broker.router.port(BridgePort).retained("spBv1.0/STATE/h"))
        assert self.broker.router.port(BridgePort).retained("STATE/h") == (b"ONLINE" if found["online"] else b"OFFLINE")
        return found["online"], found["timestamp"]


@pytest.fixture
async def rig(monkeypatch):
    rig = Rig(monkeypatch)
    yield rig
    rig.replays.stop()


async def test_changed_settings_reach_a_running_replay(rig):
    [pump] = rig.configure(uplink())
    assert pump.options == Options(True, 120_000, default_rate=True, relayed=True)
    table = {"history": "in_order", "replay_window": "9s", "nodes": ["g"], "keep_timestamps": True}
    rig.configure(
        uplink("a", table, max_rate=5, max_bytes_per_s=6000, max_bytes="1MiB", max_age="1h", dead_letter=False),
        bridge_command_expiry=7000,
    )
    assert pump.options == Options(
        False, 9000, ("g",), 5, 6000, 1 << 20, 3600, keep_dead_letters=False, keep_timestamps=True, relayed=True
    )
    assert (pump.destination.command_expiry_ms, [watch.close.called for watch in rig.watches]) == (7000, [True, False])


@pytest.mark.parametrize(("rate", "shown"), [(AUTO, 1000), (0, None), (50, 50)])
async def test_rate_of_a_direct_host_is_the_default_none_or_its_own(rig, rate, shown):
    rig.configure(primary_host_id="h", primary_host_max_rate=rate)
    [row] = rig.replays.status()
    assert (row["rate"], row["unlimited"], row["state"]) == (shown, shown is None, "disconnected")


async def test_nothing_is_replayed_in_safe_mode(rig):
    rig.context.held = True
    rig.configure(uplink(), primary_host_id="direct")
    assert ([row["state"] for row in rig.replays.status()], Pump.start.called) == (["paused"] * 2, False)


async def test_host_is_online_while_any_uplink_reaches_it_and_its_timestamp_never_falls(rig):
    rows = uplink("a"), uplink("b")
    rig.configure(*rows)
    first, second = rig.watches
    for first.available, second.available, online in [(True, False, True), (False, False, False), (False, True, True)]:
        rig.configure(*rows)
        assert rig.local_state() == (online, 50)
    rig.states["b"] = PAUSED
    rig.configure(*rows)
    assert rig.local_state() == (False, 50)


@pytest.mark.parametrize("end", ["stop", "removal", "failing store"])
@pytest.mark.parametrize("is_direct", [False, True])
async def test_stand_in_goes_offline_when_it_can_no_longer_store(rig, end, is_direct):
    settings = (
        Settings(primary_host_id="h", primary_host_stand_in=True)
        if is_direct
        else Settings(uplink=[uplink("a", {"stand_in": True})])
    )
    rig.replays.configure(settings)
    assert rig.local_state() == (True, rig.context.utc())
    if end == "stop":
        rig.replays.stop()
    elif end == "removal":
        rig.configure()
    else:
        router = rig.broker.router
        unhealthy = {BridgePort: Mock(wraps=router.port(BridgePort), healthy=lambda: False)}
        rig.context.turn.router = SimpleNamespace(port=port_lookup(unhealthy, router.port))
        rig.replays.configure(settings)
    assert rig.local_state() == (False, rig.context.utc())


async def test_stored_state_follows_a_rename_and_ends_with_an_empty_replay(rig):
    [pump] = rig.configure(uplink("a"))
    pump.checkpoints.next_bd_seq(NodeId("g", "e"))
    for rig.context.renamed_uplink, rows, keys in [
        (("a", "b"), [uplink("b")], ["replay uplink/b bdSeq g/e"]),
        (None, [], []),
    ]:
        rig.configure(*rows)
        rig.broker.advance(10_000)
        assert [key for key in rig.broker.store.bridge if key.startswith("replay ")] == keys


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize(("is_removed", "bd_seq"), [(False, 1), (True, 0)])
async def test_replay_that_returns_continues_unless_its_queue_was_removed(rig, restarts, is_removed, bd_seq):
    broker, [pump] = rig.broker, rig.configure(uplink())
    pump.checkpoints.next_bd_seq(NodeId("g", "e"))
    Peer(broker, "edge", "unused").publish("spBv1.0/g/NBIRTH/e", nbirth(), 1)
    broker.advance(2000)
    rig.configure()
    if is_removed:
        broker.router.remove_session(pump.stream.client_id, broker.now)
    if restarts:
        rig.context.rows = dict(broker.store.bridge)
        rig.replays = Replays(rig.context, Settings())
        rig.configure()
    [pump] = rig.configure(uplink())
    assert pump.checkpoints.next_bd_seq(NodeId("g", "e")) == bd_seq
    assert broker.router.port(StreamPort).takes("uplink/a", "spBv1.0/g/NDATA/e")


@pytest.mark.parametrize("payload", [b"OFFLINE", b"nonsense"])
async def test_stand_in_corrects_a_state_that_a_client_has_retained(rig, payload):
    row = uplink("a", {"stand_in": True})
    rig.configure(row)
    Peer(rig.broker, "other", "unused").publish("STATE/h", payload, 1, retain=True)
    rig.configure(row)
    assert rig.local_state() == (True, rig.context.utc())
