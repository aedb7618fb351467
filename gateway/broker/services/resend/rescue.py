"""A rescue: the resend of a twin's folder, which is destroyed afterwards. A twin is a copy of this gateway's folder on
which it has also run.

Unlike other resends, it writes each copy to disk and waits for no destination. It ends without an error only if the
declared destinations have all their copies; what others lack becomes a gap. A restart ends it, and the next rescue of
the same twin continues from ``progress``.
"""

from collections.abc import Iterator
from contextlib import aclosing
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple, final

from gateway.broker.core.model.history_record import has_original
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.outcomes import LOST, UNCERTAIN
from gateway.broker.core.model.session import Target
from gateway.broker.features.history_port import HistoryPort
from gateway.broker.features.state_port import StatePort
from gateway.broker.history import tail
from gateway.broker.history.difference import fingerprint, has_message, only_in_own, only_in_twin
from gateway.broker.history.keeper import Keeper
from gateway.broker.history.manifest import read_manifest
from gateway.broker.history.reader import Reading, Selection
from gateway.broker.history.stored_message import StoredMessage
from gateway.broker.machines import sources
from gateway.broker.report.query import StoredReport
from gateway.broker.report.records import ALL, BY_MONTH, DETAILS, Records
from gateway.broker.report.state import Destination, stored_destinations
from gateway.broker.report.twin import RescueRecords, compare, read_own, read_twin
from gateway.broker.services.base import Context
from gateway.broker.services.resend.history_source import messages_of, require_other_folder
from gateway.broker.services.resend.job import ResendJob
from gateway.broker.services.resend.rescue_progress import PROGRESS_KEY, RescueProgress, unpack_progress
from gateway.broker.services.resend.shared_ties import TiedReading, read_tied, ties_collide
from gateway.broker.services.resend.shared_times import Sample, samples_in, times_collide
from gateway.broker.services.resend.waiting import StoppedError
from gateway.broker.store.admin.history_files import FOLDER
from gateway.broker.store.admin.report_reader import read_rows
from gateway.broker.store.db.connection import DATABASE, StoreError
from gateway.common.base.commands import is_command
from gateway.common.base.destinations import ENGINE, UPLINK, describe, kind_of, output_name
from gateway.common.base.stamp import LINE_VALUES
from gateway.common.errors import reraised
from gateway.common.settings.gateway_name import drawn_name, taken_names
from gateway.common.status.drop_reasons import DAMAGED
from gateway.common.status.history import RESET
from gateway.common.status.report import NO_RECORDS, NO_SESSION
from gateway.common.util.threads import in_thread

SAVE_MS: Final = 200  # a crash repeats the copies of this time
GAPS_MAX: Final = 2000  # of the messages that are left out; more are merged


class _Twin(NamedTuple):
    records: StoredReport
    destinations: dict[str, Destination]  # by queue
    progress: RescueProgress  # of its own attempt to rescue this folder
    files_from: int  # a log offset
    has_other_name: bool  # its outputs have stored rows under another gateway name
    has_histories: bool  # both folders keep delivered messages
    written_ns: int  # of its database file


def _differ_in_name(folder: Path, data_dir: Path) -> bool:
    theirs, ours = taken_names(folder) or {}, taken_names(data_dir) or {}
    drawn = {drawn_name(folder), drawn_name(data_dir)} - {""}
    return len(drawn) > 1 or any(theirs[queue] != ours[queue] for queue in theirs.keys() & ours.keys())


def _examine(folder: Path, data_dir: Path, since: int) -> _Twin:
    """It blocks. Raises StoreError and OSError."""
    records = read_twin(folder)
    rows = dict(read_rows(folder / DATABASE, PROGRESS_KEY).bridge)
    manifests = [read_manifest(side / FOLDER) for side in (folder, data_dir)]
    return _Twin(
        records,
        {destination.name: destination for destination in stored_destinations(records.rows).values()},
        unpack_progress(rows.get(PROGRESS_KEY, b"")),
        tail.first_offset(folder / FOLDER, since),
        has_other_name=_differ_in_name(folder, data_dir),
        has_histories=all(manifest is not None and manifest.is_on for manifest in manifests),
        written_ns=(folder / DATABASE).stat().st_mtime_ns,
    )


@final
class Rescue(ResendJob):
    """``queues`` are the declared ones. In ``state``, ``messages`` counts originals, also those of earlier attempts.

    Set ``progress``, ``undeclared``, and ``folder`` in ``state`` before ``run``.
    """

    def __init__(self, context: Context, id: int, queues: list[str], since: int, decoded: str) -> None:
        super().__init__(context, id, queues, since, max(since, context.utc()), 0, decoded)
        assert context.recorder is not None
        self.progress = RescueProgress()
        self.undeclared: set[str] = set()  # further queues, which get only what the twin has not delivered to them
        self._recorder = context.recorder
        self._records = RescueRecords(context.recorder.ledger)
        self._removed = {known.name for known in context.recorder.ledger.destinations.by_id.values() if known.removed}
        self._twin: _Twin
        self._left_out = Records()  # by the twin's ids
        self._stopped: set[str] = set()  # the queues that get no more copies in this attempt
        self._is_copied = False  # the present message is in some queue
        self._earliest = since or context.utc()  # of the twin's own time
        self._latest = since
        self._parted_at = 0  # the offset of the first message that only the twin has

    def _save(self, position: int) -> None:
        self._saved_messages = self.state["messages"]
        self._save_at = self._turn.now() + SAVE_MS
        self._turn.router.port(StatePort).keep(PROGRESS_KEY, self.progress.pack(), self._turn.now())

    # The steps

    async def _copy_folder(self, history: Keeper, folder: Path) -> None:
        await require_other_folder(folder, history.data_dir)
        self._records.begin(self.state["from"], self.state["to"])
        await self._commit_records()
        with reraised((StoreError, OSError), as_=StoppedError):
            self._twin = await in_thread(partial(_examine, folder, history.data_dir, self.state["from"]))
            await self._check_progress(history, folder)
            own_tied = await in_thread(partial(read_tied, history.data_dir, is_own=True))  # copies add to them
            reading = await self._copy_difference(history, folder)
            if await self._may_replace_rows(history, folder, own_tied):
                self._note_replaced_rows()
            if (await in_thread((folder / DATABASE).stat)).st_mtime_ns != self._twin.written_ns:
                raise StoppedError(f"{folder} has changed meanwhile")
        await self._commit()
        await self._note_hole(history)
        if self.state["error"] or reading.warnings:
            raise StoppedError(self.state["error"] or "; ".join(reading.warnings))
        await self._take_records(reading)

    async def _check_progress(self, history: Keeper, folder: Path) -> None:
        """Forget the progress with another twin."""
        offset = self.progress.last_offset
        is_same_twin = partial(has_message, folder, offset, self.progress.last_fingerprint, history.data_dir)
        if not offset or not await in_thread(is_same_twin):
            self.progress.reset()

    def _read_twin(self, history: Keeper, folder: Path) -> Reading:
        reading = Reading(folder, Selection(), scratch=history.data_dir)
        reading.files_from = self._twin.files_from
        return reading

    async def _copy_difference(self, history: Keeper, folder: Path) -> Reading:
        await self._flush(history)
        reading = self._foreign = self._read_twin(history, folder)
        difference = only_in_twin(reading, self.state["from"], history.data_dir, self._end)
        returning = range(self._twin.progress.copies_first, self._twin.progress.copies_end)
        async with aclosing(messages_of(difference, self._waits)) as messages:
            async for stored in messages:
                if not (has_original(stored.message) and stored.message.offset in returning):
                    await self._rescue(stored)
                await self._waits.step()
        self._latest = max(self._latest, reading.last_active())
        if not self.state["from"]:  # it may have had messages that it has not kept
            unkept = [hole.last for hole in reading.missing() if not hole.first]
            if max(unkept, default=0) > self._port.coverage.begins:
                self._earliest = 0
        return reading

    async def _may_replace_rows(self, history: Keeper, folder: Path, own_tied: set[TiedReading]) -> bool:
        twin_tied = await in_thread(partial(read_tied, folder, is_own=False))
        if await in_thread(partial(ties_collide, own_tied, twin_tied, self._parted_at, self._twin.has_histories)):
            return True
        if not self._parted_at or not self._may_feed_database():
            return False
        since, data_dir, own_times = self.state["from"], history.data_dir, history.own_times()

        def twin_samples() -> Iterator[Sample]:
            return samples_in(only_in_twin(self._read_twin(history, folder), since, data_dir, self._end), own_times)

        def own_samples() -> Iterator[Sample]:
            first = min(tail.first_offset(data_dir / FOLDER, since), self._parted_at)
            return samples_in(only_in_own(self._read_twin(history, folder), data_dir, first, self._end), own_times)

        return await in_thread(partial(times_collide, own_samples, twin_samples))

    def _may_feed_database(self) -> bool:
        collectors = self._context.turn.router.port(HistoryPort).limits().declared
        takes_rows = any(collector.stamp.place == LINE_VALUES for collector in collectors)
        return takes_rows or UPLINK in map(kind_of, self.state["queues"])

    def _note_replaced_rows(self) -> None:
        """Either side's rows may be the replaced ones, so the gap lasts until this rescue."""
        first, last = min(self._earliest, self.state["to"]), max(self._latest, self.state["to"])
        self._left_out.add((ALL, sources.ANY, NO_RECORDS, UNCERTAIN), first, last)

    async def _note_hole(self, history: Keeper) -> None:
        """The history takes no copies, so a later resend must say that it lacks them."""
        first, last = min(self._earliest, self._latest), self._latest
        self._records.note_time(first, last)
        self._port.coverage.add_hole(first, last, RESET)
        await self._flush(history)

    async def _take_records(self, reading: Reading) -> None:
        first, last = min(self.state["from"], self._earliest), self._latest
        for hole in reading.damage.lacks(first, last):
            self._left_out.add((ALL, sources.ANY, DAMAGED, UNCERTAIN), hole.first, hole.last)
        if min(first, self._twin.records.now) < self.state["from"]:  # its clock does not tell which gaps are new
            first = 0
        own = read_own(self._recorder.snapshot())
        findings = await in_thread(partial(compare, own, self._twin.records, self._left_out, first, last))
        self._records.finish(findings, last, set(self.progress.positions))
        await self._commit_records()

    async def _commit_records(self) -> None:
        commit = self._recorder.commit()
        self.save()
        await self._waits.until_clear(
            lambda: "" if self._recorder.is_saved(commit) else "the disk does not take the messages"
        )

    # One message

    async def _rescue(self, stored: StoredMessage) -> None:
        self._parted_at = self._parted_at or stored.message.offset
        self._is_copied = False
        await self._copy(stored)
        self.state["messages"] += self._is_copied
        if stored.arrived and not has_original(stored.message):
            self._earliest = min(self._earliest, stored.arrived)
            self._latest = max(self._latest, stored.arrived)

    def _queues_for(self, stored: StoredMessage, topic: str) -> list[str]:
        if is_command(stored.message.topic):
            return []
        declared = [queue for queue in self.state["queues"] if self._port.target(queue, topic) is not None]
        queues = [queue for queue in declared if not self._would_double(queue, stored)]
        for queue in [*stored.owed_to, *stored.awaited_by]:
            if queue in declared or (kind_of(queue) == ENGINE and declared):  # the copies bypass NATS or Kafka
                continue
            is_required = self._is_required(queue, stored)
            if (is_required or queue in self.undeclared) and self._port.target(queue, topic) is not None:
                queues.append(queue)
            elif is_required:
                self._stop_queue(queue, f"it does not take {topic} on this gateway, so add it to the settings")
            else:
                self._leave_out(queue, stored, NO_SESSION)
        return queues

    def _would_double(self, queue: str, stored: StoredMessage) -> bool:
        """Tell whether the twin has delivered a message whose copy could get another key in a database."""
        is_delivered = queue not in stored.owed_to and ENGINE not in map(kind_of, stored.owed_to)
        return is_delivered and self._twin.has_other_name and bool(output_name(queue))

    def _is_required(self, queue: str, stored: StoredMessage) -> bool:
        """Tell whether either folder declares a destination, unless the owner has removed it here."""
        if queue in self.state["queues"] or queue in stored.awaited_by:
            return True
        known = self._twin.destinations.get(queue)
        return known is not None and not known.may_be_ignored and queue not in self._removed

    def _stop_queue(self, queue: str, why: str) -> None:
        self._stopped.add(queue)
        self.state["error"] = self.state["error"] or f"messages wait for {describe(queue).label}: {why}"

    def _leave_out(self, queue: str, stored: StoredMessage, cause: str) -> None:
        if queue not in stored.owed_to and queue not in stored.awaited_by:
            return
        known = self._twin.destinations.get(queue)
        source = sources.of_topic(stored.message.topic.decode(errors="replace"))
        self._left_out.add((ALL if known is None else known.id, source, cause, LOST), stored.arrived, stored.arrived, 1)
        if len(self._left_out.intervals) > GAPS_MAX:
            self._left_out = self._left_out.coarser(DETAILS[BY_MONTH])

    async def _queue(self, queue: str, original: StoredMessage, copy: Message, becomes_gap: bool) -> None:
        offset = original.message.offset
        if offset > self.progress.positions.get(queue, 0):
            target = await self._target_with_room(queue, original, copy)
            if target is None:
                self._leave_out(queue, original, NO_SESSION)
                return
            queued = self._port.queue(target, original.message, copy, False, self._turn.now())
            self.progress.note_copy(queue, offset, fingerprint(original.message), queued.offset)
        self._is_copied = True

    async def _target_with_room(self, queue: str, original: StoredMessage, copy: Message) -> Target | None:
        """A queue without room is stopped, and the others continue. A forgotten session must not fail the rescue."""
        if queue in self._stopped:
            return None
        topic = copy.topic.decode()

        def obstacle() -> str:
            if not self._port.has_queue(queue):
                return "it was removed"
            target = self._port.target(queue, topic)
            return "" if target is None else self._port.obstacle(target, copy.size, self._turn.now(), is_rescue=True)

        try:
            await self._waits.until_clear(obstacle)
        except StoppedError as error:
            self._stopped.add(queue)
            if self._is_required(queue, original):
                self._stop_queue(queue, str(error))
            return None
        return self._port.target(queue, topic)
