"""One resend: queue the stored messages of a period again, in the order of their offsets.

Each step is short, and the copies wait for room, so that live traffic continues. The progress is stored, so it
continues after a restart. After a crash, it repeats the last few seconds.
"""

import json
from bisect import bisect_right
from collections import Counter, deque
from collections.abc import AsyncGenerator
from contextlib import aclosing
from pathlib import Path
from typing import Final, NamedTuple, cast

from gateway.broker.core.model.backlog import PRIORITY_SID_STEP
from gateway.broker.core.model.history_coverage import Coverage, HistoryHole
from gateway.broker.core.model.message import PROVISIONAL, UNSYNCHRONISED, Message
from gateway.broker.core.model.outcomes import JOIN_MS
from gateway.broker.core.model.session import Target
from gateway.broker.features.resend_port import ResendPort
from gateway.broker.features.state_port import StatePort
from gateway.broker.features.stream_port import StreamPort
from gateway.broker.history.index import NUMBER_MAX
from gateway.broker.history.keeper import Keeper
from gateway.broker.history.own_times import OwnTimes
from gateway.broker.history.reader import PeriodFilter, Reading, Selection
from gateway.broker.history.stored_message import StoredMessage
from gateway.broker.machines import sources
from gateway.broker.report.records import Interval, joined
from gateway.broker.services.base import Context
from gateway.broker.services.resend.copies import Copier
from gateway.broker.services.resend.history_source import messages_of, require_other_folder
from gateway.broker.services.resend.rereading import Rereading
from gateway.broker.services.resend.retained_source import RetainedLog
from gateway.broker.services.resend.waiting import PATIENCE_MS, StoppedError, Waits
from gateway.broker.services.resend.window import Window
from gateway.broker.services.series.service import SeriesEnds
from gateway.common.base.carried_decisions import AS_NEW, BY_ARRIVAL, encode_reading, ends_in, reading_in
from gateway.common.base.commands import is_command
from gateway.common.base.destinations import describe
from gateway.common.base.source_tags import is_of_source
from gateway.common.base.topics import matches
from gateway.common.status.drop_reasons import EXPIRED, REFUSED
from gateway.common.status.history import CRASH, DAMAGE, UNREADABLE
from gateway.common.status.resend import Period, Resend, names_sources
from gateway.common.util import periods
from sparkplug._cache.interpreter import DEATHS
from sparkplug.topic import node_topic

ROW_KEY: Final = "resend job"
DESTINATION_MS: Final = 600_000  # how long a destination may take no copies
FLUSH_MS: Final = 30_000
SAVE_MS: Final = 5000  # the interval at which the progress is stored, while the copies are not
PERIODS_MAX: Final = 100  # beyond it, they are joined
SOURCES_MAX: Final = 40_000  # pairs of queue and source whose copies are counted
MARGIN_MS: Final = 1000  # by which a commit can follow the arrival of an acknowledged message
_STATES: Final = ("spBv1.0/STATE/", "STATE/", "$sparkplug/certificates/")  # an old one would mislead a host


class _Deferred(NamedTuple):
    """A copy that a crash may lose."""

    position: int  # of the job, before this copy
    copy: Message


class ResendJob:
    """``start`` is the first log offset of the broker's present run, and ``decoded`` the prefix of decoded topics.

    Set ``original`` or ``reread``, and perhaps ``folder``, in ``state`` before ``run``.
    """

    def __init__(
        self, context: Context, id: int, queues: list[str], since: int, until: int, start: int, decoded: str = ""
    ) -> None:
        self.state: Resend = {
            "id": id,
            "queues": queues,
            "from": since,
            "to": until,
            "done": False,
            "percent": 0,
            "messages": 0,
            "pending": 0,
            "own": 0,
            "commands": 0,
            "expired": 0,
            "unnamed": 0,
            "not_stored": [],
            "gaps": [],
            "unlogged": 0,
            "fills": 0,
            "error": "",
            "stopped_at": None,
        }
        self.copies: Counter[tuple[str, str]] = Counter()  # by queue and source, for the first SOURCES_MAX of them
        self.unnamed: dict[tuple[str, str], list[Interval]] = {}  # the arrivals of those that become gaps themselves
        self._context = context
        self._turn = context.turn
        self._port = context.turn.router.port(ResendPort)
        self._waits = Waits(context.turn, self._save_if_due)
        self._copier = Copier(decoded)
        self._windows: dict[str, Window] = {}  # by queue; none while the retained log is read
        self._foreign: Reading | None = None  # of another gateway's folder
        self._missing: list[tuple[int, int]] = []  # periods, in UTC ms, of which messages may be missing
        self._damage = Coverage()  # its holes are what could not be read, also before a restart
        self._former_filters: list[tuple[str, int]] = []  # of an output that is repaired, with their ends in UTC ms
        self._rereading: Rereading | None = None  # while it corrects how this gateway's messages are read
        self._start = start
        self._end = 0  # the log's next offset when the resend began
        self._position = 0  # the offset up to which the copies are queued
        self._deferred: deque[_Deferred] = deque()
        self._saved_messages = -1
        self._save_at = 0

    # Progress

    def resume(self, state: Resend, position: int, end: int) -> None:
        """Continue from what ``save`` has stored."""
        self.state.update(state)
        self._position, self._end = position, end
        if "answered_topic" in state:  # its ties are counted from message to message, and that count is lost
            self._position = 0
        for period in self.state["not_stored"]:
            self._damage.add_hole(period["from"], period["to"], UNREADABLE)

    def next_offset(self) -> int:
        """Return the log offset from which no copy is queued yet."""
        return self._position + 1

    def save(self) -> None:
        """Store the progress in the same commit as all copies so far."""
        self._port.flush(self._turn.now())
        self._save(self._position)

    def _save_if_due(self) -> None:
        while self._deferred and self._deferred[0].copy.is_durable():
            self._deferred.popleft()
        if self._windows and self._context.history is not None:
            self._context.history.stretch()  # so that the copies displace no history
        if self.state["messages"] != self._saved_messages and self._turn.now() >= self._save_at:
            self._save(self._deferred[0].position if self._deferred else self._position)

    def _save(self, position: int) -> None:
        self._saved_messages = self.state["messages"]
        self._save_at = self._turn.now() + (SAVE_MS if self._windows else 0)
        unread = [{"from": hole.first, "to": hole.last} for hole in self._damage.holes]
        state = {**self.state, "not_stored": unread}
        self._save_corrections()
        self._turn.router.port(StatePort).keep(
            ROW_KEY, json.dumps([state, position, self._end]).encode(), self._turn.now()
        )

    def _save_corrections(self) -> None:
        if self._context.revisions is not None:
            self._context.revisions.save()

    async def run(self) -> None:
        """Do the resend. A failure is not raised, but left in ``state``, with the time at which the copies stop."""
        state = self.state
        try:
            self._end = self._end or self._port.next_offset()
            await self._commit()
            if "first_offset" in state and (recorder := self._context.recorder) is not None:
                self._former_filters = recorder.lost_rows.former_filters(state["queues"][0], state["from"])
                self._former_filters += state.get("former_filters", {}).items()
            if self._context.revisions is not None and not state.get("original") and "folder" not in state:
                self._rereading = Rereading(self._context.revisions, state)
                if names_sources(reread := state.get("reread", [])):  # after a restart, it keeps its first choice
                    state.setdefault("only_topics", self._context.revisions.revisions.filters_of(reread))
            await self._copy_period()
            await self._commit()
        except StoppedError as error:
            self._stop(str(error), state["from"])
        except Exception as error:  # the caller waits for an answer
            self._context.log.defect("resend", error)
            self._stop(f"internal error: {type(error).__name__}", state["from"])
        state["not_stored"] = periods_within(self._missing, state["from"], state["to"])
        state["done"] = True
        self._deferred.clear()
        self._foreign, self._copier = None, Copier("")  # a finished job stays, for its counts
        self._save_corrections()
        self._turn.router.port(StatePort).keep(ROW_KEY, None, self._turn.now())

    def _stop(self, error: str, uncopied_from: int) -> None:
        self.state["error"] = error
        self.state["stopped_at"] = uncopied_from

    def _note_missing(self, holes: list[HistoryHole]) -> None:
        self._missing += [(hole.first, hole.last) for hole in holes]

    async def _commit(self) -> None:
        """Wait until all messages are on disk."""
        streams = self._turn.router.port(StreamPort)
        self.save()
        commit = streams.last_commit()
        await self._waits.until_clear(
            lambda: "the disk does not take the messages" if streams.committed() < commit else ""
        )

    # Reading

    async def _copy_period(self) -> None:
        history = self._context.history
        if history is not None and "folder" in self.state:
            await self._copy_folder(history, Path(self.state["folder"]))
        elif history is not None and self._port.has_history():
            await self._copy_history(history)
        else:
            if history is not None:  # from before keep_bytes was set
                await self._flush(history)
                reading = Reading(history.data_dir, self._selection(history.manifest.end), self._own_times())
                await self._copy_all(reading, messages_of(reading, self._waits))
            period = PeriodFilter(self._selection(self._end), self._own_times())
            log = RetainedLog(self._turn, self._waits, period, self._start, self._end)
            await self._copy_all(log, log.messages())
            self._missing += log.missing
            if (recorder := self._context.recorder) is not None:
                self._missing += [(first, last) for first, last in recorder.ledger.state.elsewhere]
        self.state["percent"] = 100

    def _own_times(self) -> OwnTimes:
        history, keeper = self._context.history, self._context.revisions
        if keeper is not None and self.state.get("original"):
            return OwnTimes(rules_of=keeper.revisions.as_sent_to(self._port.receiver_of(self.state["queues"])))
        return OwnTimes() if history is None else history.own_times()

    def _selection(self, end: int) -> Selection:
        state = self.state
        filters = self._port.filters(state["queues"]) + [former for former, _ in self._former_filters]

        def is_subscribed(topic: str) -> bool:
            return self._is_chosen(topic) and any(matches(subscribed, topic) for subscribed in filters)

        if first_offset := state.get("first_offset"):  # a step of the clock, or an uplink, can disorder the times
            return Selection(topics=is_subscribed, first=max(first_offset, self.next_offset()), end=end)
        since = min([state["from"], *(first for first, _ in state.get("earlier_periods", ()))])
        return Selection(since, state["to"], is_subscribed, by_own_time=True, first=self.next_offset(), end=end)

    def _is_chosen(self, topic: str) -> bool:
        only_topics = self.state.get("only_topics")
        return only_topics is None or any(is_of_source(filter, topic) for filter in only_topics)

    async def _flush(self, history: Keeper) -> None:
        history.flush()
        await self._waits.until_clear(lambda: "" if history.is_flushed() else "the disk does not answer", FLUSH_MS)
        if (unwritten_since := history.unwritten_since(self._end)) is not None:
            self._missing.append((unwritten_since, 0))

    async def _copy_history(self, history: Keeper) -> None:
        state, coverage = self.state, self._port.coverage
        await self._flush(history)
        if "answered_topic" in state:
            series_ends = cast(SeriesEnds, self._context.service("series ends"))
            await series_ends.follow_answer(state["answered_topic"], history.data_dir)
        if (kept_since := self._port.kept_since(state["queues"])) > state["from"]:
            state["kept_since"] = kept_since
        self._note_missing(coverage.lacks(state["from"], state["to"] + MARGIN_MS))
        reading = Reading(history.data_dir, self._selection(self._end), self._own_times())
        await self._feed(reading)
        self._note_missing(reading.missing())
        for hole in reading.damage.holes:
            is_recorded = any(known.first <= hole.first and hole.last <= known.last for known in coverage.holes)
            if hole.cause == DAMAGE and not is_recorded:
                coverage.add_hole(hole.first, min(hole.last, self._context.utc()), DAMAGE)
        if state["stopped_at"] is not None:  # after a step back of the clock, later messages have earlier times
            earlier = self._selection(self._end)._replace(until=state["stopped_at"] - 1, by_own_time=False)
            async for stored in messages_of(Reading(history.data_dir, earlier), self._waits):
                state["stopped_at"] = min(state["stopped_at"], stored.arrived)

    async def _copy_folder(self, history: Keeper, folder: Path) -> None:
        state = self.state
        reading = self._foreign = Reading(
            folder, self._selection(NUMBER_MAX), history.own_times(), scratch=history.data_dir
        )
        await require_other_folder(folder, history.data_dir)
        await self._feed(reading)
        if state["error"] or reading.warnings:
            self._stop(state["error"] or "; ".join(reading.warnings), state["from"])
            return
        reading.note_crash()
        # Without a period, the caller wants what the folder has.
        self._note_missing(reading.missing() if state["from"] else reading.damage.holes)
        if self._is_of_this_store(reading):
            # A crash costs only messages that had been delivered.
            whole_from = max([state["from"], *(hole.last for hole in reading.missing() if hole.cause != CRASH)])
            state["covered"] = {"from": whole_from, "to": min(reading.last_active(), state["to"])}

    async def _feed(self, reading: Reading) -> None:
        """Queue the copies as fast as their destination takes them."""
        reading.damage = self._damage
        self._windows = {queue: Window(self._port, queue, self._turn.now()) for queue in self.state["queues"]}
        await self._copy_all(reading, messages_of(reading, self._waits))

    async def _copy_all(self, source: Reading | RetainedLog, messages: AsyncGenerator[StoredMessage]) -> None:
        state = self.state
        async with aclosing(messages):
            async for stored in messages:
                if state["stopped_at"] is None:
                    await self._copy_or_stop(stored)
                elif self._windows:
                    break
                else:  # look for the earliest time that is left: the log is not in order of arrival
                    state["stopped_at"] = max(state["from"], min(state["stopped_at"], stored.arrived))
                state["percent"] = source.percent
                await self._waits.step()

    # Copying

    async def _copy_or_stop(self, stored: StoredMessage) -> None:
        state = self.state
        try:
            await self._copy(stored)
            self._position = stored.message.offset
        except StoppedError as error:
            # After the period's end, late values of any part of the period may have arrived.
            has_ended = state["to"] < state["id"] - MARGIN_MS
            self._stop(str(error), state["from"] if has_ended else max(state["from"], stored.arrived))

    async def _copy(self, stored: StoredMessage) -> None:
        """Copy one message to each queue that should get it, or count why it is left out."""
        state, port, message = self.state, self._port, stored.message
        name = message.topic.decode(errors="replace")
        topic = node_topic(name)
        if name.startswith(_STATES) or (topic is not None and topic.type in DEATHS) or not self._is_chosen(name):
            return
        if self._lies_between_periods(stored.arrived):
            return
        if self._foreign is not None and message.expires_at:  # it counts by that gateway's uptime
            message.expires_at = max(1, message.expires_at + self._foreign.clock.offset_ms - port.clock.offset_ms)
        for queue in self._queues_for(stored, name):
            target, addressed_id = self._target(queue, name, stored.arrived), self._addressed_id(queue, stored)
            if target is None or (message.is_copy and not addressed_id):  # such a message is for one queue alone
                continue
            if ends_in(message.props) and not port.takes_values(target, name):
                continue
            if is_command(message.topic):
                state["commands"] += 1
                return
            if "answered_topic" in state:
                await self._await_original(target, stored)
            if self._is_pending(target, stored, was_addressed=addressed_id != 0):
                state["pending"] += 1
                self._reread(target, stored, name, will_be_sent=port.is_unsent(target, message))
            elif not addressed_id and queue not in stored.awaited_by and port.may_be_own(target, name):
                state["own"] += 1
            elif 0 < message.expires_at <= self._turn.now() and not port.ignores_expiry(target):
                state["expired"] += 1
                self._leave_out(queue, stored, EXPIRED)
            else:
                gets_values = port.names_metrics(target)
                copy, unnamed = self._copier.copy(stored, name, gets_values)
                state["unnamed"] += unnamed
                if unnamed and gets_values:
                    state["unnamed_as_gaps"] = state.get("unnamed_as_gaps", 0) + 1
                elif unnamed:
                    self._leave_out(queue, stored, REFUSED)
                if copy is not None:
                    copy.repeats_delivery = addressed_id != 0 and self._foreign is None and not message.is_copy
                    self._date_if_foreign(copy, message, addressed_id)
                    self._mark_if_foreign(copy, target)
                    await self._queue(queue, stored, copy, becomes_gap=unnamed and gets_values)

    async def _await_original(self, target: Target, stored: StoredMessage) -> None:
        """An output may be about to write it under its former names, which only a later copy deletes."""

        def obstacle() -> str:
            is_pending = self._port.is_pending(target, stored.message, stored.queued)
            return "the destination does not take the messages" if is_pending else ""

        await self._waits.until_clear(obstacle, DESTINATION_MS)

    def _lies_between_periods(self, arrived: int) -> bool:
        """Before its own period, a repair takes only the current values with which the database began."""
        earlier = self.state.get("earlier_periods")
        if not earlier or arrived >= self.state["from"]:
            return False
        at = bisect_right(earlier, arrived, key=lambda period: period[0])
        return at == 0 or arrived > earlier[at - 1][1]

    def _reread(self, target: Target, stored: StoredMessage, topic: str, will_be_sent: bool = True) -> None:
        if self._rereading is None or (receiver := self._port.revisions_at(target)) is None:
            return
        if will_be_sent:
            self._rereading.take(receiver, topic, stored)
        else:
            self._rereading.skip()

    def _is_pending(self, target: Target, stored: StoredMessage, was_addressed: bool) -> bool:
        """Tell whether the destination will get the message anyway."""
        if self._foreign is not None:
            return False
        if was_addressed and self._port.awaits_birth(target, stored.message, self._turn.now()):
            return True
        return self._port.is_pending(target, stored.message, stored.queued)

    def _queues_for(self, stored: StoredMessage, topic: str) -> list[str]:
        return [*self.state["queues"], *self._services_for(stored, topic)]

    def _leave_out(self, queue: str, stored: StoredMessage, cause: str) -> None:
        """Called if a queue gets no full copy. That is a loss only in a rescue, after which the original is gone."""

    def _target(self, queue: str, topic: str, arrived: int) -> Target | None:
        """A database has also lost the rows of the topics that its output took then, and no longer does."""
        target = self._port.target(queue, topic)
        if target is None and any(arrived <= end and matches(former, topic) for former, end in self._former_filters):
            is_withheld = any(matches(own, topic) for own in self._port.filters([queue]))  # since it repeats values
            return None if is_withheld else self._port.output_target(queue)
        return target

    def _services_for(self, stored: StoredMessage, topic: str) -> list[str]:
        """Return the queues of the services that must do here what those of the other gateway have left undone."""
        queues = []
        for queue in () if is_command(stored.message.topic) else stored.awaited_by:
            if self._port.target(queue, topic) is None:
                label = describe(queue).label
                self.state["error"] = f"messages on {topic} wait for {label} that this gateway does not have"
                continue
            if queue not in self._windows:
                self._windows[queue] = Window(self._port, queue, self._turn.now())
            queues.append(queue)
        return queues

    def _addressed_id(self, queue: str, stored: StoredMessage) -> int:
        """Return the stored id under which the original was for this destination, or 0."""
        log = None if self._foreign is None else self._foreign.log
        owner = self._port.sid_of(queue) if log is None else log.sids.get(queue)
        return next((queue_id for queue_id in stored.addressed if queue_id % PRIORITY_SID_STEP == owner), 0)

    def _date_if_foreign(self, copy: Message, original: Message, queue_id: int) -> None:
        """Give a copy the time with which the other gateway would have sent it."""
        if self._foreign is not None:
            copy.arrived_utc, clock_state = self._foreign.clock.time_of(original, queue_id)
            copy.clock_state = UNSYNCHRONISED if clock_state == PROVISIONAL else clock_state

    def _mark_if_foreign(self, copy: Message, target: Target) -> None:
        """The offset in another folder's log says nothing about this gateway's revisions. The time does, if this
        gateway has that folder's past, as after a restore.
        """
        if self._foreign is not None and self._port.receiver_at(target) and not reading_in(copy.props):
            copy.add_property(encode_reading(BY_ARRIVAL if self._is_of_this_store(self._foreign) else AS_NEW))

    def _is_of_this_store(self, reading: Reading) -> bool:
        history = self._context.history
        return history is not None and reading.manifest.store_id in ("", history.manifest.store_id)

    async def _queue(self, queue: str, original: StoredMessage, copy: Message, becomes_gap: bool) -> None:
        """Queue a copy as soon as there is room. Raises StoppedError."""
        port, now, topic, window = self._port, self._turn.now, copy.topic.decode(), self._windows.get(queue)

        def obstacle() -> str:
            if not port.has_queue(queue):
                raise StoppedError(f"{queue} was removed")
            if window is None and port.needs_room():
                raise StoppedError("the disk limit is nearly reached")
            if window is not None and window.is_full(now()):
                return "the destination does not take the messages"
            target = self._target(queue, topic, original.arrived)  # the ACL may change during a wait
            return "" if target is None else port.obstacle(target, copy.size, now())

        await self._waits.until_clear(obstacle, PATIENCE_MS if window is None else DESTINATION_MS)
        if (target := self._target(queue, topic, original.arrived)) is None:
            return
        self._reread(target, original, original.message.topic.decode(errors="replace"))
        queued = port.queue(target, original.message, copy, window is not None, now())
        if window is not None:
            window.add(queued)
            self._deferred.append(_Deferred(self._position, queued))
        self.state["messages"] += 1
        if "first_offset" not in self.state:  # a repair writes nothing that the database has not had
            self._context.note_resent(queue, original.arrived)
        if (key := (queue, sources.of_topic(topic))) in self.copies or len(self.copies) < SOURCES_MAX:
            self.copies[key] += 1
            if becomes_gap and len(known := self.unnamed.setdefault(key, [])) < PERIODS_MAX:
                known[-1:] = joined([*known[-1:], Interval(original.arrived, original.arrived, 1, 0)], JOIN_MS)


def periods_within(ranges: list[tuple[int, int]], since: int, until: int) -> list[Period]:
    """Clip ranges to a period, and merge those that overlap. An end of 0 is open."""
    clipped = [(max(begin - MARGIN_MS, since), min(end or until, until)) for begin, end in ranges]
    merged = periods.joined(((first, last) for first, last in clipped if first <= last), most=PERIODS_MAX)
    return [{"from": first, "to": last} for first, last in merged]
