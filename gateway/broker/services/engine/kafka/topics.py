"""Manage the applications' Kafka topics and group offsets. All coroutines raise EngineDown and EngineRefused."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Mapping, Sequence
from typing import Final, NamedTuple

from aiokafka import TopicPartition
from aiokafka.admin import AIOKafkaAdminClient, NewTopic, RecordsToDelete
from aiokafka.admin.config_resource import ConfigResource, ConfigResourceType
from aiokafka.errors import KafkaError, TopicAlreadyExistsError, UnknownTopicOrPartitionError, for_code

from gateway.broker.services.engine.base.protocol import EngineDown
from gateway.broker.services.engine.kafka.consumer import ApplicationState, consumer_of, stop
from gateway.broker.services.engine.kafka.options import KafkaOptions
from gateway.broker.services.engine.kafka.producer import fault

REMIND_S: Final = 43_200.0  # interval of commits that keep an idle group's offset from expiring
DELETION_DISABLED: Final = 73  # an error code that aiokafka does not name


class Replicas(NamedTuple):
    """The Kafka servers that hold the replicas of a topic's partition."""

    all: Sequence[int]
    in_sync: Sequence[int]
    has_leader: bool


@contextlib.asynccontextmanager
async def asking(options: KafkaOptions) -> AsyncIterator[AIOKafkaAdminClient]:
    admin = AIOKafkaAdminClient(**options.link())
    try:
        async with asyncio.timeout(2 * options.timeout_s):
            await admin.start()
            yield admin
    except (KafkaError, OSError, TimeoutError) as e:
        raise EngineDown(f"no answer from {', '.join(options.servers)}: {str(e) or 'no answer'}") from e
    finally:
        with contextlib.suppress(KafkaError, OSError):
            await admin.close()


async def make(options: KafkaOptions, topics: Sequence[str]) -> tuple[set[str], dict[str, str]]:
    """Create missing topics, with one partition each to preserve order.

    Return the created topics and the refused ones.
    """
    settings = options.topic_settings()
    wanted = [
        NewTopic(topic, 1, options.replication or -1, {} if not options.replication else None, settings)
        for topic in topics
    ]
    created: set[str] = set()
    refused: dict[str, str] = {}
    async with asking(options) as admin:
        for topic, code, *details in (await admin.create_topics(wanted)).topic_errors:
            error = for_code(code)
            if not code:
                created.add(topic)
            elif error is not TopicAlreadyExistsError:
                refused[topic] = f"topic {topic} cannot be created: {(details and details[0]) or error.__name__}"
                if error.retriable:
                    raise EngineDown(refused[topic])
        if refused:  # an administrator may have created it for a user who cannot
            existing = set(await admin.list_topics())
            refused = {topic: text for topic, text in refused.items() if topic not in existing}
    return created, refused


async def delete(options: KafkaOptions, topic: str) -> str:
    """Delete a topic, and with it the group's offset. Return the reason if it was not deleted, or ""."""
    async with asking(options) as admin:
        for _, code, *_ in (await admin.delete_topics([topic])).topic_error_codes:
            error = for_code(code)
            if code and error is not UnknownTopicOrPartitionError and topic in await admin.list_topics():
                return "delete.topic.enable is false" if code == DELETION_DISABLED else str(error.__name__)
    return ""


async def delete_records(options: KafkaOptions, topic: str, before: int) -> str:
    """Delete the records below an offset. Return the reason if they were not deleted, or ""."""
    async with asking(options) as admin:
        try:
            await admin.delete_records({TopicPartition(topic, 0): RecordsToDelete(before)})
        except KafkaError as e:
            if e.retriable:
                raise
            return type(e).__name__
    return ""


async def describe(options: KafkaOptions, topics: Sequence[str]) -> dict[str, tuple[Replicas, dict[str, str]]]:
    """Return the replicas and settings of those topics that exist. Without permission, the settings are empty."""
    async with asking(options) as admin:
        described = await admin.describe_topics()  # naming a topic could create it with the cluster's defaults
        answers = await admin.describe_configs([ConfigResource(ConfigResourceType.TOPIC, topic) for topic in topics])
    settings = {
        name: {key: value for key, value, *_ in entries if value is not None}
        for answer in answers
        for _, _, _, name, entries in answer.resources
    }
    return {
        description["topic"]: (
            Replicas(part["replicas"], part["isr"], part["leader"] >= 0),
            settings[description["topic"]],
        )
        for description in described
        if description["topic"] in settings
        for part in description["partitions"]
        if part["partition"] == 0
    }


def largest(settings: Mapping[str, str]) -> int:
    """Return the size of the largest batch that a topic accepts, 0 = unknown."""
    return min((int(settings[key]) for key in ("max.message.bytes", "segment.bytes") if key in settings), default=0)


def risks(options: KafkaOptions, settings: Mapping[str, str]) -> list[str]:
    """List the settings of a topic that are stricter than the gateway's."""
    found: list[str] = []
    if "compact" in settings.get("cleanup.policy", ""):
        found.append("cleanup.policy is compact: unread messages are deleted when their MQTT topic gets a newer one")
    for key, wanted in (("retention.ms", options.retention_ms), ("retention.bytes", options.retention_bytes)):
        there = int(settings.get(key, -1))
        if there >= 0 and (wanted < 0 or there < wanted):
            found.append(f"{key} is {there}, below the gateway's setting: unread messages beyond it are deleted")
    found += [
        f"{key} is {settings[key]}, below mqtt.max_packet_size: larger messages are dead-lettered"
        for key in ("max.message.bytes", "segment.bytes")
        if int(settings.get(key, options.packet_bytes)) < options.packet_bytes
    ]
    return found


async def synchronize(options: KafkaOptions, place: ApplicationState) -> None:
    """Load the offsets of an application that is not reading, count the records that retention deleted, and save its
    position.
    """
    partition = TopicPartition(place.lane.topic, 0)
    opened = place.opened
    consumer = await consumer_of(place.application, options)
    try:
        async with asyncio.timeout(2 * options.timeout_s):
            first = place.first = (await consumer.beginning_offsets([partition]))[partition]
            end = (await consumer.end_offsets([partition]))[partition]
            place.lane.end = max(place.lane.end, end)
            if place.fresh:
                place.start_at(end)
            saved = await consumer.committed(partition)
            if place.opened != opened:
                return
            at = max(place.start(saved, first, end), first)
            now = asyncio.get_running_loop().time()
            if at != saved or now - place.committed_s > REMIND_S:
                await consumer.commit({partition: at})
                place.committed_s = now
            if place.opened == opened:
                place.note_saved(at)
    except (KafkaError, TimeoutError) as e:
        raise fault(e, f"topic {partition.topic}") from e
    finally:
        await stop(consumer)
