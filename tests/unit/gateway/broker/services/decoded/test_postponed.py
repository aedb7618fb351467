"""The decoded topics on a broker in memory, through a crash and past data that waits for a birth."""

import asyncio
import json
from types import SimpleNamespace

import pytest

from gateway.broker.core.model.outcomes import DELIVERED, LOST
from gateway.broker.services.base import Context
from gateway.broker.services.decoded.postponed import Position, stored_position
from gateway.broker.services.decoded.publisher import Decoding, take_position
from gateway.common.base.destinations import DECODED_ID
from gateway.common.settings.table import Settings
from tests.property.sparkplug.model.peer import Peer
from tests.property.sparkplug.model.world import Log
from tests.support.core.core_rig import broker, core_of
from tests.support.core.report_rig import ReportRig
from tests.support.sparkplug.buffering_node import BufferingNode


class Plant:
    def __init__(self):
        self.broker = broker()
        self.restart()
        Peer(self.broker, "reader", "uns/#", clean=False).link.close()

    def restart(self):
        self.broker.crash()
        self.start(None)

    def start(self, recorder):
        b = self.broker
        turn = SimpleNamespace(router=b.router, now=lambda: b.now, time=lambda: b.now, touch=self._touch)
        self.decoding = Decoding(
            Context(turn, Log(), recorder=recorder), Settings(), take_position(dict(b.store.bridge))
        )

    def _touch(self):
        asyncio.get_running_loop().call_soon(self._turn)

    def _turn(self):
        self.broker.pump()
        self.decoding.stream.wake()

    async def values(self):
        for _ in range(4):
            self.broker.advance(1000)
            await self.decoding.step()
        reader = Peer(self.broker, "reader", "uns/#", clean=False)
        self.broker.advance(100)
        rows = [json.loads(packet.payload) for packet in reader.receive()]
        reader.link.close()
        self.broker.advance(5000)
        return sorted((row["name"], row["value"]) for row in rows)


async def test_crash_right_after_the_output_does_not_repeat_it():
    plant = Plant()
    born = BufferingNode.in_memory(plant.broker, "n").births()
    await plant.decoding.step()
    plant.broker.advance(100)
    plant.restart()
    assert await plant.values() == sorted(born)


async def test_buffer_is_published_once_after_its_birth_and_others_pass_meanwhile():
    plant = Plant()
    node, other = BufferingNode.in_memory(plant.broker, "n"), BufferingNode.in_memory(plant.broker, "other")
    assert sorted(node.births()) == await plant.values()
    node.reconnect()
    buffered = node.buffer(3)
    assert sorted(other.births()) == await plant.values()
    plant.restart()
    node.reconnect()
    buffered += node.buffer(2)
    assert await plant.values() == []
    assert sorted(node.births() + buffered) == await plant.values()
    assert (await plant.values(), plant.decoding.view()["queued"]) == ([], 0)


@pytest.mark.parametrize("packed", [b"", b"[1]", b"[9, []]", Position(9, {"topic": (3, 8)}).packed()])
def test_damaged_or_outdated_row_leaves_the_position_that_skips_nothing(packed):
    assert stored_position(5, packed) == Position(5, {})


async def test_dropped_message_is_lost_if_it_was_passed_over():
    plant, site = Plant(), ReportRig()
    plant.broker, core = site.b, core_of(site.b)
    plant.start(site.recorder)
    node, other = BufferingNode.in_memory(site.b, "n"), BufferingNode.in_memory(site.b, "other")
    node.births()
    node.reconnect()
    node.buffer(1)
    other.births()
    await plant.values()
    records = (await plant.decoding.stream.read(0)).records
    sid = core.sessions[DECODED_ID].sid
    core.outcomes.read_to[sid] = records[-1].offset
    fates = {
        ("DATA" in record.topic, core.outcomes.judge(sid, record.topic.encode(), record.offset, site.utc, "quota"))
        for record in records
    }
    assert fates == {(True, LOST), (False, DELIVERED)}
