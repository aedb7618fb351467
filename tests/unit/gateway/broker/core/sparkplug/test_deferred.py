"""The timing of delivery and of disk writes for Sparkplug messages of QoS 0."""

from typing import Any

import pytest

from gateway.broker.core.sparkplug.ingest import ID_BLOCK
from gateway.broker.features.stream_port import StreamPort
from gateway.common.base.destinations import STREAM_PREFIX
from gateway.common.base.node_filters import node_filters
from tests.support.core.core_rig import connect, core_of
from tests.support.sparkplug.memory_plant import TOPIC, SparkplugRig
from tests.support.sparkplug.spb_bytes import data

NDATA = TOPIC.format("NDATA")


def settled(**limits: Any) -> SparkplugRig:
    plant = SparkplugRig(**{"commit_window_ms": 20, **limits})
    plant.born()
    plant.broker.advance(2000)
    return plant


def commits(plant: SparkplugRig) -> int:
    return len(plant.broker.store.numbers)


def arrives_before_its_commit(plant: SparkplugRig) -> bool:
    plant.broker.hold()
    plant.edge.publish(NDATA, data(1))
    plant.broker.advance(200)
    return bool(plant.collector.link.inbox)


def second_collector(plant: SparkplugRig) -> None:
    connect(plant.broker, "second").subscribe(NDATA, qos=1)


def test_promptly_acknowledged_data_is_not_written_to_disk() -> None:
    plant = settled()
    before = commits(plant)
    for number in range(1, 100):
        plant.edge.publish(NDATA, data(number))
        plant.broker.advance(50)  # longer than the window of QoS 1, for which a publisher waits
        plant.collector.take(payload=data(number))
    assert commits(plant) == before


@pytest.mark.parametrize(
    ("limits", "collectors", "early"),
    [
        ({}, 1, True),
        ({}, 2, False),
        ({"bridge_elide": True}, 2, True),
        ({"bridge_elide_single": False}, 1, False),
        ({"commit_window_ms": 0}, 1, False),
        ({"bridge_elide": True, "log_keep_bytes": 100_000}, 1, False),
    ],
)
def test_early_delivery_before_the_commit_depends_on_settings_and_collectors(
    limits: dict[str, Any], collectors: int, early: bool
) -> None:
    plant = settled(**limits)
    if collectors == 2:
        second_collector(plant)
    assert arrives_before_its_commit(plant) == early


@pytest.mark.parametrize("elide", [False, True])
def test_data_for_a_sparkplug_replay_is_always_committed(elide: bool) -> None:
    plant = settled(bridge_elide=elide)
    plant.broker.router.port(StreamPort).open("up", node_filters([]), 0, 0, plant.broker.now)
    plant.say("NDATA", data(1))
    plant.broker.advance(70)
    plant.broker.crash()
    assert core_of(plant.broker).sessions[STREAM_PREFIX + "up"].backlog_length() == 2  # and the will


def test_commits_are_batched_while_the_collector_is_offline() -> None:
    plant = settled()
    plant.collector.disconnect()
    plant.broker.advance(2000)
    before = commits(plant)
    for number in range(1, 71):
        plant.edge.publish(NDATA, data(number))
        plant.broker.advance(10)
    assert commits(plant) - before == 10
    plant.broker.crash()
    assert core_of(plant.broker).sessions["collector"].backlog_length() == 71  # with the will


def test_large_batch_is_committed_immediately() -> None:
    plant = settled()
    plant.collector.disconnect()
    before = commits(plant)
    plant.edge.publish(NDATA, bytes(300_000))
    assert commits(plant) == before + 1


def test_deferred_writes_resume_although_a_commit_is_always_in_progress() -> None:
    plant = settled()
    plant.edge.publish(NDATA, data(1))
    plant.broker.hold()
    plant.broker.advance(70)  # the collector is late once
    plant.collector.take(payload=data(1))
    for number in range(2, 30):
        plant.edge.publish(NDATA, data(number))
        plant.collector.take(payload=data(number))
    plant.edge.publish(NDATA, data(30))
    assert core_of(plant.broker).log.deferred


def test_ingest_ids_are_reserved_ahead_although_no_message_is_written() -> None:
    plant = settled()
    core = core_of(plant.broker)
    core.log.skip_to(core.log.reserved_to - ID_BLOCK // 4)
    plant.say("NDATA", data(1))
    assert core.log.reserved_to - core.log.next_offset > ID_BLOCK // 2
