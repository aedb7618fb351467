"""The Kafka engine: one topic and one consumer group per APPLICATION-type client, as in TBMQ.

Each topic has one partition, with the messages that matched the application's subscriptions when they were appended.
"""

import asyncio
import contextlib
import logging
from collections.abc import Sequence
from typing import Final, final

from gateway.broker.services.engine.base.protocol import (
    Cursor,
    EngineDown,
    EngineError,
    EngineRecord,
    EngineRefused,
    OnStored,
    Rejected,
    Unconfirmed,
    wanted,
)
from gateway.broker.services.engine.kafka import topics
from gateway.broker.services.engine.kafka.consumer import ApplicationState, KafkaCursor
from gateway.broker.services.engine.kafka.options import KafkaOptions
from gateway.broker.services.engine.kafka.producer import Lane, Numbered, Writer
from gateway.common.status.engine import EngineLog

CHUNK: Final = 256  # records inflight; a crash can duplicate this many more
CHUNK_BYTES: Final = 1_048_576
ROUTES_MAX: Final = 10_000
REFUSALS: Final = 3  # of one application's topic before the others go on without it
RETRY_S: Final = 10.0  # between attempts to write to that topic
WARNINGS_MAX: Final = 100

log: Final = logging.getLogger(__name__)


@final
class KafkaEngine:
    """The Kafka engine. Assumes that no other gateway uses the same prefix.

    If Kafka keeps refusing one application's topic while another takes writes, that application is "bypassed": its
    records are reported as undelivered, and its topic is tried again every ``RETRY_S``.
    """

    name: Final = "kafka"

    def __init__(self, options: KafkaOptions) -> None:
        logging.getLogger("aiokafka").setLevel(logging.CRITICAL)  # it logs every retry; real failures raise
        self._options = options
        self._writer = Writer(options)
        self._places: dict[str, ApplicationState] = {}
        self._routes: dict[str, list[ApplicationState]] = {}  # a cache of the applications that want each MQTT topic
        self._making = asyncio.Lock()  # held while topics are created, trimmed or deleted
        self._silent: list[ApplicationState] = []  # the topics that did not answer the last append
        self._unclean: set[str] = set()  # ended applications whose old records must still be skipped
        self._warnings: dict[tuple[str, str], str] = {}  # by topic and kind
        self._lost = 0  # of ended applications

    async def connect(self) -> None:
        await self._writer.connect()
        for place in self._places.values():
            place.ready = False  # somebody may have deleted its topic
        await self._prepare(list(self._places.values()))

    # to Kafka

    async def append(self, number: int, records: Sequence[EngineRecord], on_stored: OnStored) -> None:
        await self._append(number, records, on_stored, False)

    async def append_ahead(self, number: int, record: EngineRecord, on_stored: OnStored) -> None:
        await self._append(number, [record], on_stored, True)

    def can_witness(self, record: EngineRecord) -> bool:
        """Return whether this record can test that the engine works. After a timeout it must go to the same topics as
        the failed record, and their replicas must be healthy.
        """
        readers = self._readers(record.topic)
        if self._silent:
            return all(place in readers and not place.degraded for place in self._silent)
        return any(not place.refusal for place in readers)

    async def _append(self, number: int, records: Sequence[EngineRecord], on_stored: OnStored, ahead: bool) -> None:
        """Write the records in chunks, each record to the topic of every application that wants it."""
        done = 0
        while done < len(records):
            lanes: dict[ApplicationState, list[Numbered]] = {}
            size, end = 0, min(done + CHUNK, len(records))
            while done < end and size < CHUNK_BYTES:
                record = records[done]
                for place in self._readers(record.topic):
                    lanes.setdefault(place, []).append((number + done, record))
                size += len(record.payload) + len(record.topic) + len(record.props)
                done += 1
            if lanes:
                try:
                    await self._put(lanes, ahead)
                except Unconfirmed:
                    if len(records) > 1 or all(place.lane.awaits_only(number) for place in self._silent):
                        raise
                    # It waited behind an earlier batch, which may hold a poison message: give it its own attempt.
                    await self._writer.restart(True)
                    await self._put(lanes, ahead)
            if undelivered := {
                at: place.refusal for place in lanes if place.refusal for at, _ in lanes[place] if at > place.lane.last
            }:
                on_stored(done, undelivered)
            else:
                on_stored(done)

    async def _put(self, lanes: dict[ApplicationState, list[Numbered]], ahead: bool) -> None:
        """Write to the topics concurrently, except bypassed ones. All writes have ended before this raises."""
        now = asyncio.get_running_loop().time()
        places = [place for place in lanes if not _bypassed(place) or now >= place.retry_s]
        await self._writer.restart(ahead)
        await self._prepare(places)
        places = [place for place in places if place.ready]
        puts = [self._writer.put(place.lane, lanes[place], ahead) for place in places]
        results = dict(zip(places, await asyncio.gather(*puts, return_exceptions=True), strict=True))
        self._silent = [place for place, result in results.items() if isinstance(result, Unconfirmed)]
        failed: list[BaseException] = []
        for place, result in results.items():
            if isinstance(result, EngineRefused) and not isinstance(result, Rejected):
                _refuse(place, str(result))
            elif isinstance(result, BaseException):
                failed.append(result)
            elif result:
                _admit(place)
        if True in results.values():  # a topic took new records, so the refusals are not the cluster's fault
            for place in self._places.values():
                place.singled_out = bool(place.refusal)
        for place in self._silent:
            if place.degraded:
                raise EngineDown(f"topic {place.lane.topic}: {place.degraded}")
        if failed:
            raise failed[0]
        for place in lanes:
            if place.refusal and not _bypassed(place):
                raise Rejected(place.refusal)

    def _readers(self, topic: str) -> list[ApplicationState]:
        found = self._routes.get(topic)
        if found is None:
            if len(self._routes) >= ROUTES_MAX:
                self._routes.clear()
            found = [place for place in self._places.values() if wanted(place.filters, topic)]
            self._routes[topic] = found
        return found

    async def _prepare(self, places: Sequence[ApplicationState]) -> None:
        """Create missing topics and check the existing ones. A topic that Kafka refuses stays marked as not ready.
        Raises EngineDown.
        """
        if all(place.ready for place in places):
            return
        async with self._making:
            missing = [place for place in places if not place.ready]
            if not missing:
                return
            created, refused = await topics.make(self._options, [place.lane.topic for place in missing])
            for place in missing:
                if place.lane.topic in created:
                    place.recreated()
                    place.fresh = False
            await self._inspect(missing)
            for place in missing:
                try:
                    if place.lane.topic in refused:
                        raise EngineRefused(refused[place.lane.topic])
                    await self._locate(place)
                except EngineRefused as e:
                    _refuse(place, str(e))
                else:
                    place.ready = True
                    _admit(place)

    async def _locate(self, place: ApplicationState) -> None:
        """Save the application's initial offset. Only after a clean start is that offset required before the next
        write.
        """
        if place.fresh or (place.unsaved and place.cursor is None):
            try:
                await topics.synchronize(self._options, place)
            except EngineError:
                if place.fresh:
                    raise

    async def _inspect(self, places: Sequence[ApplicationState]) -> list[topics.Replicas]:
        """Check the settings and replicas of the topics."""
        found = await topics.describe(self._options, [place.lane.topic for place in places])
        for place in places:
            if place.lane.topic not in found:
                continue
            replicas, place.settings = found[place.lane.topic]
            place.lane.largest = topics.largest(place.settings)
            self._warn(place.lane.topic, "settings", "; ".join(topics.risks(self._options, place.settings)))
            needed = min(int(place.settings.get("min.insync.replicas", 1)), len(replicas.all))
            place.degraded = "" if replicas.has_leader else "its partition has no leader"
            if len(replicas.in_sync) < needed:
                place.degraded = f"{len(replicas.in_sync)} replicas are in sync, below min.insync.replicas"
        return [replicas for replicas, _ in found.values()]

    def _warn(self, topic: str, kind: str, text: str) -> None:
        """Log a warning once and keep it for the status; "" withdraws it."""
        if not text:
            self._warnings.pop((topic, kind), None)
        elif self._warnings.get((topic, kind)) != (text := f"topic {topic}: {text}"):
            log.warning("%s", text)
            self._warnings[topic, kind] = text
            if len(self._warnings) > WARNINGS_MAX + 2 * len(self._places):
                del self._warnings[next(iter(self._warnings))]

    # applications

    async def declare(self, application: str, filters: Sequence[str], earliest: bool) -> None:
        await self._require(self._place(application, filters))

    async def open(self, application: str, filters: Sequence[str], earliest: bool, fresh: bool) -> Cursor:
        place = self._place(application, filters)
        if fresh:
            place.fresh, place.ready = True, False
        await self._require(place)
        cursor = KafkaCursor(place, self._options, lambda asked: self._filters(place, asked))
        with contextlib.suppress(EngineError):  # appends do not depend on it; the reader retries and reports
            await cursor.open()
        return cursor

    async def _require(self, place: ApplicationState) -> None:
        await self._prepare([place])
        if not place.ready:
            raise EngineRefused(place.refusal)

    def _place(self, application: str, filters: Sequence[str]) -> ApplicationState:
        place = self._places.get(application)
        if place is None:
            place = ApplicationState(application, self._writer.lane(self._options.topic(application)))
            self._places[application] = place
            place.fresh = application in self._unclean
            self._unclean.discard(application)
        self._filters(place, filters)
        return place

    def _filters(self, place: ApplicationState, filters: Sequence[str]) -> None:
        asked = tuple(filters)
        if asked != place.filters:
            place.filters = asked
            self._routes.clear()

    async def forget(self, application: str, wherever: bool) -> None:
        place = self._places.pop(application, None)
        self._routes.clear()
        if place is not None:
            self._writer.drop(place.lane)
            self._lost += place.lost
        topic = self._options.topic(application)
        self._warnings = {key: text for key, text in self._warnings.items() if key[0] != topic}
        async with self._making:
            if why := await topics.delete(self._options, topic):
                self._warn(topic, "delete", f"it is no longer needed but cannot be deleted: {why}")
                await self._empty(ApplicationState(application, Lane(topic)))

    async def _empty(self, place: ApplicationState) -> None:
        """Skip and delete the records of an ended session whose topic remains."""
        self._unclean.add(place.application)
        place.fresh = True
        with contextlib.suppress(EngineError):
            await topics.synchronize(self._options, place)
            self._unclean.discard(place.application)
            await topics.delete_records(self._options, place.lane.topic, place.committed)

    # status

    async def trim(self) -> None:
        """Delete what each application has committed, count what retention deleted, and refresh idle offsets."""
        failed: EngineError | None = None
        for place in list(self._places.values()):
            try:
                await self._trim(place)
            except EngineError as e:
                failed = e
        if failed is not None:
            raise failed

    async def _trim(self, place: ApplicationState) -> None:
        if place.cursor is not None:
            await place.cursor.save(topics.REMIND_S)
        async with self._making:  # an offset must not be applied to a successor of the topic
            if not place.ready or self._places.get(place.application) is not place:
                return
            if place.cursor is None and _may_change(place):
                await topics.synchronize(self._options, place)
            if (before := place.committed) > place.first:
                why = await topics.delete_records(self._options, place.lane.topic, before)
                self._warn(place.lane.topic, "trim", why and f"read messages cannot be deleted, so it grows: {why}")
                place.first = before

    async def stats(self) -> EngineLog:
        places = [place for place in self._places.values() if place.ready]
        ends = [(place.lane.end, place.committed) for place in places]
        found = await self._inspect(places) if places else []
        behind = {server for replicas in found for server in replicas.all if server not in replicas.in_sync}
        quorums = [int(place.settings.get("min.insync.replicas", 0)) for place in places]
        return {
            "servers": self._writer.servers(),
            "topics": len(places),
            "messages": sum(max(0, end - at) for end, at in ends if end >= 0 and at >= 0),
            "replicas": min((len(replicas.all) for replicas in found), default=0),
            "replicas_behind": [f"server {server}" for server in sorted(behind)],
            "min_insync_replicas": min(filter(None, quorums), default=None),
            "fallen_off": self._lost + sum(place.lost for place in self._places.values()),
            "warnings": list(self._warnings.values()),
            "refused": {name: place.refusal for name, place in self._places.items() if place.refusal},
        }

    async def close(self) -> None:
        await self._writer.close()


def _refuse(place: ApplicationState, text: str) -> None:
    place.refusal = text
    place.refusals += 1
    place.retry_s = asyncio.get_running_loop().time() + RETRY_S


def _admit(place: ApplicationState) -> None:
    place.refusal, place.refusals, place.singled_out = "", 0, False


def _bypassed(place: ApplicationState) -> bool:
    """Return whether the application's messages are dead-lettered, so that they do not block other applications."""
    return place.singled_out and place.refusals >= REFUSALS


def _may_change(place: ApplicationState) -> bool:
    """Return whether an offline application's offsets need checking: unknown, exposed to retention or
    about to expire.
    """
    stale = asyncio.get_running_loop().time() - place.committed_s > topics.REMIND_S
    return stale or place.unsaved or place.committed != place.lane.end
