"""A replay's pump on a broker in memory, when the selection of nodes changes."""

import asyncio
from collections.abc import AsyncIterator, Callable
from types import SimpleNamespace
from typing import Any

import pytest

from gateway.bridge.replay.pump import Options, Pump, Site
from sparkplug.cache import NodeCache
from sparkplug.topic import NodeId
from tests.core_rig import broker, connect
from tests.replay_rig import Source
from tests.sparkplug_rig import T0


class Rig:
    def __init__(self) -> None:
        self.broker = b = broker()
        self.router = b.router
        turn: Any = SimpleNamespace(router=b.router, now=lambda: b.now, touch=lambda: None)
        log: Any = None
        self.pump = Pump(Site(turn, log, lambda _: None), "host", Options(True, 0), {})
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
async def rig() -> AsyncIterator[Rig]:
    made = Rig()
    made.pump.start()
    made.source.births()
    await made.until(lambda: "plc" in made.cache.sources)
    yield made
    made.pump.stop()


async def test_a_deselected_node_dies(rig: Rig) -> None:
    assert rig.cache.alive
    rig.pump.configure(Options(True, 0, ("other",)))
    await rig.until(lambda: not rig.cache.alive)


async def test_a_replay_that_is_enabled_again_takes_the_births_that_it_missed(rig: Rig) -> None:
    assert not rig.router.streams.retire("host", rig.broker.now)
    rig.source.layout["plc"] = {"b": 2, "a": 3}
    rig.source.births()
    rig.pump.configure(rig.pump.options)
    metrics = rig.cache.sources["plc"].values.message().metrics
    assert [(one.name, one.alias, one.is_historical) for one in metrics] == [("b", 2, True), ("a", 3, True)]


async def test_a_stream_has_missed_nothing_after_a_restart(rig: Rig) -> None:
    rig.broker.crash()
    assert rig.broker.router is not rig.router
    assert rig.broker.router.streams.takes("host", "spBv1.0/g/NBIRTH/n")


async def test_a_release_empties_the_stream(rig: Rig) -> None:
    streams = rig.router.streams
    streams.release("host", streams.end(), rig.broker.now)
    assert streams.retire("host", rig.broker.now)
