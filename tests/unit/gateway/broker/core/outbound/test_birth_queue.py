"""Data that precedes its node's births waits on disk for them, and holds up no other source."""

import pytest

from gateway.broker.core.model.birth_queue import TOPICS_MAX
from gateway.broker.core.outbound.birth_queue import COPYING_MAX, IN_PLACE_MS, PAUSE_MS_MIN
from gateway.broker.core.pressure.eviction import victims
from gateway.broker.features.queue_ages import QueueAges
from gateway.common.base.birth_limits import BIRTH_OVERDUE_MS, BIRTH_WAIT_MS_MAX, DEVICE_BIRTH_MS
from gateway.common.base.limits import Collector
from gateway.common.base.stamp import LINE_VALUES, NO_STAMP, with_values
from gateway.common.base.value_options import DEFAULTS
from tests.property.sparkplug.model.peer import Peer
from tests.support.core.core_rig import broker, core_of
from tests.support.core.pressure_rig import refuse_messages
from tests.support.sparkplug.buffering_node import BufferingNode
from tests.support.sparkplug.messages import T0
from tests.support.sparkplug.value_rig import install

UNNAMED = "unnamed"


class Plant:
    """A broker in memory with an online collector of values."""

    def __init__(self):
        stamp = with_values(NO_STAMP, DEFAULTS, LINE_VALUES, True)
        self.broker = b = broker(declared=[Collector("historian", "historian", (), stamp=stamp)])
        b.utc_offset_ms, b.era = T0 - b.now, "boot 1"
        self.restart()

    def restart(self):
        self.broker.crash()
        install(self.broker)
        self.collector = Peer(self.broker, "historian", "#", clean=False)

    def node(self, name="n"):
        """Return a node that was born, and has reconnected without its births."""
        node = BufferingNode.in_memory(self.broker, name)
        node.births()
        node.reconnect()
        self.values(10_000)
        return node

    def values(self, after_ms=IN_PLACE_MS):
        self.broker.now += after_ms
        lines = []
        for _ in range(6):
            self.broker.advance(300)
            lines += b"".join(packet.payload for packet in self.collector.receive()).decode().splitlines()
        return [UNNAMED if " payload" in line else _name_and_value(line) for line in lines]

    @property
    def session(self):
        return core_of(self.broker).sessions["historian"]


def _name_and_value(line):
    return line.split("metric=")[1].split(",")[0].split()[0], int(
        float(line.split(" value=")[1].split(",")[0].split()[0].rstrip("i"))
    )


@pytest.fixture
def plant():
    return Plant()


def test_buffer_waits_while_it_arrives_and_other_sources_pass(plant):
    node, other = plant.node(), plant.node("other")
    buffered = []
    for _ in range(3):
        buffered += node.buffer(2)
        assert other.births() == plant.values(BIRTH_OVERDUE_MS - 5000)
    assert sorted(node.births() + buffered) == sorted(plant.values())
    assert (plant.session.backlog_length(), plant.session.routed_count) == (0, plant.session.delivered_count)


def test_waiting_data_counts_for_eviction_and_for_the_saved_report(plant):
    plant.node().buffer(2)
    assert (plant.values(), plant.session.backlog.count) == ([], 0)
    core = core_of(plant.broker)
    core.quota.log_bytes = 100
    sids, _others = QueueAges(core).busiest(5, plant.broker.now)
    assert ([owner.name for owner in victims(core)], sids) == (["historian"], [plant.session.sid])


def test_birth_that_follows_at_once_keeps_the_order_and_needs_no_copy(plant):
    node = plant.node()
    assert node.buffer(2) + node.births() == plant.values()
    assert plant.session.birth_queue is None


@pytest.mark.parametrize("aliases", [{"a": 2, "b": 3}, {"a": 3, "b": 2}])
def test_after_a_restart_only_births_that_agree_name_the_buffer(plant, aliases):
    node = plant.node()
    buffered = node.buffer(2)
    assert plant.values() + plant.values(60_000) == []
    plant.restart()
    assert plant.values(2 * BIRTH_OVERDUE_MS) == []
    node.reconnect()
    for _ in range(2):
        buffered += node.buffer(1)
        assert plant.values(BIRTH_OVERDUE_MS - 5000) == []
    node.source.layout["plc"] = aliases
    born = node.births()
    late = [value for value in plant.values() if value not in born]
    assert sorted(late) == (buffered if aliases["a"] == 2 else [UNNAMED] * 4)


def test_buffer_of_one_node_does_not_wait_for_the_birth_of_another(plant):
    slow, quick = plant.node("slow"), plant.node("quick")
    of_slow, of_quick = slow.buffer(2), quick.buffer(2)
    assert plant.values() == []
    assert sorted(quick.births() + of_quick) == sorted(plant.values())
    written = core_of(plant.broker).log.next_offset
    assert (plant.values(10 * PAUSE_MS_MIN), core_of(plant.broker).log.next_offset) == ([], written)
    assert sorted(slow.births() + of_slow) == sorted(plant.values())


def test_live_data_without_a_birth_is_stored_unnamed_at_the_limit(plant):
    node = plant.node()
    node.buffer(1)
    assert plant.values(BIRTH_OVERDUE_MS - 5000) == []
    node.source.data()
    assert plant.values(5000) == [UNNAMED] * 2


def test_buffer_of_a_node_whose_clock_was_set_forward_waits_while_it_arrives(plant):
    node, buffered = plant.node(), []
    for _ in range(3):
        node.clock_ahead_ms += 3_600_000
        buffered += node.buffer(1)
        assert plant.values(BIRTH_OVERDUE_MS - 5000) == []
    assert sorted(node.births() + buffered) == sorted(plant.values())


def test_live_data_of_a_node_whose_clock_was_set_forward_is_no_buffer(plant):
    node = plant.node()
    node.clock_ahead_ms = 3_600_000
    node.buffer(1)
    node.source.data()
    assert plant.values(BIRTH_OVERDUE_MS - 5000) == []
    node.source.data()
    assert plant.values(5000) == [UNNAMED] * 3


def test_buffer_of_a_node_that_stays_away_is_stored_unnamed_at_the_limit(plant):
    node = plant.node()
    node.buffer(1)
    node.disconnect()
    assert (plant.values(BIRTH_WAIT_MS_MAX - 5000), plant.values(5000)) == ([], [UNNAMED])


def test_old_buffer_still_waits_for_the_device_birth_that_follows_the_node_birth(plant):
    node = plant.node()
    buffered = node.buffer(1)
    plant.values(60_000)
    node.source.birth(None)
    assert buffered[0] not in plant.values(DEVICE_BIRTH_MS - 3000)
    assert plant.values(3000) == buffered


@pytest.mark.slow
def test_many_messages_and_topics_stay_on_disk(plant):
    node = plant.node()
    devices = [f"d{number}" for number in range(max(TOPICS_MAX, COPYING_MAX) + 1)]
    node.source.layout |= {device: {"a": 10 + number} for number, device in enumerate(devices)}
    node.births()
    node.reconnect()
    plant.values()
    plant.collector.link.close()
    buffered = [value for device in devices for value in node.buffer(1, device=device)]
    plant.collector = Peer(plant.broker, "historian", "#", clean=False)
    assert plant.values() == []
    queue = plant.session.birth_queue
    assert (plant.session.backlog.count, queue.backlog.count, len(queue.newest)) == (0, len(devices), TOPICS_MAX)
    assert sorted(node.births() + buffered) == sorted(plant.values())


@pytest.mark.parametrize("is_same_connection", [True, False])
def test_very_first_births_name_only_the_buffer_of_their_own_connection(plant, is_same_connection):
    node = BufferingNode.in_memory(plant.broker, "n")
    buffered = []
    for _ in range(2):
        buffered += node.buffer(1)
        assert plant.values(BIRTH_OVERDUE_MS - 5000) == []
    if not is_same_connection:
        node.reconnect()
    born = node.births()
    late = [value for value in plant.values() if value not in born]
    assert late == (buffered if is_same_connection else [UNNAMED] * 2)


def test_message_that_is_set_aside_during_a_commit_survives_a_failed_write_of_its_copy(plant):
    b, node = plant.broker, plant.node()
    buffered = node.buffer(1)
    while plant.session.birth_queue is None:
        b.advance(50)
    b.hold()
    buffered += node.buffer(1)  # it is committed with the first copy, so its own copy needs the next commit
    b.release_one()
    refuse_messages(b, seconds=10)
    plant.restart()
    node.reconnect()
    assert set(node.births() + buffered) == set(plant.values())  # a crash may repeat a message
