"""Messages that wait for a session or a first birth."""

import pytest

from sparkplug._cache.stored_message import Origin, Record
from sparkplug._replay.hold_queues import BIRTH_HOLD_BYTES, HOLD_BYTES
from sparkplug._replay.node_replay import NodeReplay
from sparkplug.sparkplug_b_pb2 import Payload as Pb
from sparkplug.topic import parse
from tests.support.sparkplug.messages import ID, T0, data, dbirth, nbirth, topic


def take(node, offset, message, now=T0, **fields):
    parsed = parse(message[0])
    node.take(Record(offset, *message, now, **fields), parsed.type, parsed.device, now, expected=True)


def take_early(node, offset, device, now=T0, size=0):
    payload = Pb(body=bytes(size)).SerializeToString()
    take(node, offset, (topic("DDATA", device), payload), now, late=True, origin=Origin.UNSURE)


@pytest.fixture
def node():
    node = NodeReplay(ID, True, 0)
    take(node, 1, nbirth())
    return node


def test_new_node_waits_three_seconds_for_its_session(node):
    take(node, 2, data(T0, 1, 5), T0 + 2000)
    node.tick(T0 + 3000)
    assert (node.holding, node.wanted, node.needed_from) == (True, True, 0)
    node.tick(T0 + 3001)
    assert (node.holding, node.progress.seen_offset) == (False, 2)
    take(node, 3, nbirth(T0 + 1))
    assert not node.holding, "a birth behind a backlog does not wait"


def test_each_wait_for_a_session_is_limited_in_bytes(node):
    half = topic("NDATA"), Pb(body=bytes(HOLD_BYTES // 2)).SerializeToString()
    take(node, 2, half)
    node.start(0, T0)
    node.end()
    take(node, 3, nbirth(T0 + 1))
    take(node, 4, half)
    assert node.holding
    take(node, 5, half)
    assert not node.holding


def test_each_wait_for_a_birth_is_limited_in_bytes(node):
    node.start(0, T0)
    for offset, holding in enumerate([True, False, True], 2):
        take_early(node, offset, "a", size=BIRTH_HOLD_BYTES // 2)
        assert node.holding == holding


def test_wait_for_a_birth_counts_from_the_first_message_and_leaves_nothing_behind(node):
    node.start(0, T0)
    take_early(node, 2, "a")
    take_early(node, 3, "a", T0 + 4000)
    node.tick(T0 + 4999)
    assert node.holding
    node.tick(T0 + 5000)
    assert (node.holding, node.notices.needs_birth) == (False, True)
    take_early(node, 4, "b")
    take(node, 5, dbirth(T0, 1, "b"))
    assert not node.holding


def test_everything_waits_until_each_source_has_a_live_birth(node):
    node.start(0, T0)
    take_early(node, 2, "a")
    take_early(node, 3, "b")
    take(node, 4, dbirth(T0, 1, "a"))
    take(node, 5, dbirth(T0, 2, "b"), late=True)
    node.source_lost(T0)
    assert (node.progress.seen_offset, node.cache.alive) == (1, True)
    node.stop_holding(T0)
    assert node.progress.seen_offset == 5
