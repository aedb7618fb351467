"""The settings and offsets of Kafka topics. Kafka is a mock."""

from types import SimpleNamespace
from unittest.mock import AsyncMock, call, create_autospec

import pytest
from aiokafka import TopicPartition
from aiokafka.errors import RequestTimedOutError, TopicAuthorizationFailedError

from gateway.broker.services.engine.base.protocol import EngineDown
from gateway.broker.services.engine.kafka import topics
from gateway.broker.services.engine.kafka.consumer import ApplicationState
from gateway.broker.services.engine.kafka.options import KafkaOptions
from gateway.broker.services.engine.kafka.producer import Lane

OPTIONS = KafkaOptions(servers=[], retention_ms=1000, packet_bytes=500)


@pytest.mark.parametrize(
    ("key", "safe", "risky"),
    [
        ("retention.ms", "1000", "999"),
        ("retention.ms", "-1", "0"),
        ("retention.bytes", "-1", "9999"),
        ("segment.bytes", "500", "499"),
        ("max.message.bytes", "500", "499"),
        ("cleanup.policy", "delete", "compact,delete"),
    ],
)
def test_only_a_stricter_setting_is_a_risk(key, safe, risky):
    assert topics.risks(OPTIONS, {key: safe}) == []
    assert [risk.split()[0] for risk in topics.risks(OPTIONS, {key: risky})] == [key]


def test_batch_must_fit_both_size_limits():
    assert topics.largest({"max.message.bytes": "10", "segment.bytes": "9"}) == 9


@pytest.fixture
def kafka(monkeypatch):
    kafka = AsyncMock()
    monkeypatch.setattr(topics, "AIOKafkaAdminClient", lambda **_: kafka)
    monkeypatch.setattr(topics, "consumer_of", create_autospec(topics.consumer_of, return_value=kafka))
    return kafka


async def test_existing_topic_is_neither_new_nor_refused(kafka):
    kafka.create_topics.return_value.topic_errors = [("new", 0), ("old", 36), ("provided", 29), ("denied", 29, "no")]
    kafka.list_topics.return_value = ["provided"]
    assert await topics.make(OPTIONS, ["new"]) == ({"new"}, {"denied": "topic denied cannot be created: no"})
    kafka.create_topics.return_value.topic_errors = [("timed out", 7)]
    with pytest.raises(EngineDown):
        await topics.make(OPTIONS, ["timed out"])


@pytest.mark.parametrize(
    ("fresh", "is_opened_meanwhile", "offset", "lost"),
    [(False, False, 5, 3), (True, False, 20, 0), (False, True, -1, 0)],
)
async def test_offset_of_an_application_is_moved_only_while_it_does_not_read(
    kafka, fresh, is_opened_meanwhile, offset, lost
):
    place, partition = ApplicationState("a", Lane("t")), TopicPartition("t", 0)

    def committed(_):
        place.opened += is_opened_meanwhile
        return 2

    place.fresh, kafka.committed.side_effect = fresh, committed
    kafka.beginning_offsets.return_value, kafka.end_offsets.return_value = {partition: 5}, {partition: 20}
    await topics.synchronize(OPTIONS, place)
    assert (place.committed, place.lost, place.lane.end, place.fresh, place.unsaved) == (offset, lost, 20, False, False)
    assert kafka.commit.call_args_list == ([] if is_opened_meanwhile else [call({partition: offset})])


@pytest.mark.parametrize(
    ("code", "existing", "why"),
    [
        (0, ["t"], ""),
        (3, ["t"], ""),
        (29, [], ""),
        (29, ["t"], "TopicAuthorizationFailedError"),
        (73, ["t"], "delete.topic.enable is false"),
    ],
)
async def test_deletion_fails_only_if_the_topic_stays(kafka, code, existing, why):
    kafka.delete_topics.return_value.topic_error_codes, kafka.list_topics.return_value = [("t", code)], existing
    assert await topics.delete(OPTIONS, "t") == why


async def test_refused_trimming_is_a_reason_and_a_timeout_an_outage(kafka):
    kafka.delete_records.side_effect = [None, TopicAuthorizationFailedError(), RequestTimedOutError()]
    assert [await topics.delete_records(OPTIONS, "t", 7) for _ in range(2)] == ["", "TopicAuthorizationFailedError"]
    assert kafka.delete_records.call_args.args[0][TopicPartition("t", 0)].before_offset == 7
    with pytest.raises(EngineDown):
        await topics.delete_records(OPTIONS, "t", 7)


@pytest.mark.parametrize(("leader", "has_leader"), [(0, True), (-1, False)])
async def test_topic_is_described_by_its_first_partition(kafka, leader, has_leader):
    parts = [{"partition": 0, "replicas": [0, 1], "isr": [0], "leader": leader}, {"partition": 1}]
    kafka.describe_topics.return_value = [{"topic": name, "partitions": parts} for name in ("t", "foreign")]
    kafka.describe_configs.return_value = [SimpleNamespace(resources=[(0, "", 2, "t", [("a", "1"), ("b", None)])])]
    assert await topics.describe(OPTIONS, ["t"]) == {"t": (([0, 1], [0], has_leader), {"a": "1"})}


async def test_unchanged_offset_is_committed_again_only_before_it_expires(kafka):
    place, partition = ApplicationState("a", Lane("t")), TopicPartition("t", 0)
    kafka.beginning_offsets.return_value = kafka.end_offsets.return_value = {partition: 5}
    kafka.committed.return_value = 5
    for age_s, commits in [(0, 1), (0, 1), (topics.REMIND_S + 1, 2)]:
        place.committed_s -= age_s
        await topics.synchronize(OPTIONS, place)
        assert kafka.commit.call_count == commits
