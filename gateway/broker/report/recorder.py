"""The broker's interface to the completeness report: services tell it of gaps, and it decides when records are saved.

The drop of a stored message is written in the same commit as its record. Everything else is saved with the clock stamp,
once a minute. The records are in a ``Ledger``: ``recover`` continues it at start-up, ``OutcomeReader`` adds the core's
outcomes, ``ClockSteps`` corrects its times, and ``LedgerWriter`` stores it.
"""

import base64
import contextlib
import functools
from collections.abc import Callable, Container, Iterable, Iterator, Mapping
from typing import Final, final

from gateway.broker.core.model.outcomes import (
    LOST,
    UNCERTAIN,
)
from gateway.broker.features.outcome_port import OutcomePort
from gateway.broker.machines import sources
from gateway.broker.report import awaited, misdated
from gateway.broker.report.clock_steps import ClockSteps
from gateway.broker.report.closures import IGNORED_MAX, ClosedGap, Closure
from gateway.broker.report.ledger import Ledger
from gateway.broker.report.ledger_writer import LedgerWriter
from gateway.broker.report.lost_rows import LostRows
from gateway.broker.report.outcome_reader import OutcomeReader
from gateway.broker.report.presence_records import PresenceRecords
from gateway.broker.report.queues import QueueReader
from gateway.broker.report.records import ALL, INTERRUPTIONS, RecordedStep, Records
from gateway.broker.report.recovery import recover
from gateway.broker.report.replays import ReplayProgress
from gateway.broker.report.state import (
    CHECKED_REASONS,
    NEVER,
    SAVE_MS,
    Destination,
    Previous,
)
from gateway.broker.report.witness import Witness
from gateway.common.base.destinations import output_name
from gateway.common.base.store_batch import FROM_BACKUP
from gateway.common.base.topics import matches
from gateway.common.control.results import LiveRecords
from gateway.common.settings.groups.source_parts import node_filter
from gateway.common.status.report import (
    CRASH,
    FAILING_TAGS,
    INPUT_GAPS,
    INPUT_OFFLINE,
    NO_DESTINATION,
    SEQ_GAP,
)

CHECKS_PER_TICK: Final = 40
_OF_INPUTS: Final = (FAILING_TAGS, INPUT_OFFLINE)  # the causes of their lapses


def _count_current_values(destination: Destination, retained: Mapping[str, int]) -> int:
    """Count the retained messages of which an output got copies when it began to take their topics."""
    if not output_name(destination.name):
        return 0
    starts = {taken.filter: taken.first or destination.start for taken in destination.taken if not taken.last}
    return sum(
        any(arrived < start and matches(filter, topic) for filter, start in starts.items())
        for topic, arrived in retained.items()
    )


def _guarded[T](method: Callable[[Recorder], T]) -> Callable[[Recorder], T | None]:
    """Keep a defect from stopping the commits or the timers. The records of that time then count as missing."""

    @functools.wraps(method)
    def guarded(self: Recorder) -> T | None:
        since = self._reader.collected_at
        try:
            return method(self)
        except Exception as error:
            if self.on_defect is None:
                raise
            self.on_defect(error)
            self._port.state.urgent = False
            self._ledger.records_missing_since(since - SAVE_MS)
            return None

    return guarded


@final
class Recorder:
    """Runs on the event loop. ``now`` returns monotonic ms; ``replays`` is filled by the replays, by client id.

    ``rows`` are the stored rows, and ``era`` identifies the system boot and the database file.
    """

    def __init__(
        self,
        port: OutcomePort,
        now: Callable[[], int],
        rows: Iterable[tuple[str, bytes]],
        previous: Previous,
        era: str,
        on_defect: Callable[[Exception], None] | None = None,
        write_witness: Callable[[Witness], None] = lambda witness: None,
    ) -> None:
        self.replays: dict[str, ReplayProgress] = {}
        self.on_node_loss: Callable[[str, int, int, str, int], None] = lambda node, first, last, cause, messages: None
        self.on_step: Callable[[RecordedStep], None] = lambda step: (
            None
        )  # the clock was stepped, and the records have followed
        self.on_subscribed: Callable[[str], None] = lambda filter: None  # a destination has begun to take a filter
        self.on_operator_change: Callable[[], None] = lambda: None  # such as closed gaps, or an ignored session
        self.polled_topics: list[str] = []  # of the inputs that have dated values by the gateway's clock
        self.undated_topics: list[str] = []  # of the inputs whose payloads all say that this clock is not set
        self.previous_end = previous.alive or 0  # of the run before this one, in UTC ms
        self.follows_crash = previous.crashed
        self._is_from_backup = bool(previous.meta.get(FROM_BACKUP))
        self.on_defect = on_defect  # without it, defects are raised

        def replay_of(client_id: str) -> ReplayProgress | None:
            return self.replays.get(client_id)

        def backdate(filter: str, utc: int) -> int:
            return self._queues.oldest_unpublished(filter, utc)

        ledger = Ledger(port, now, rows, write_witness, backdate, lambda filter: self.on_subscribed(filter))
        self.traffic = ledger.traffic
        self._port = port
        self._ledger = ledger
        self._destinations = ledger.destinations
        self._destinations.on_first_session = functools.partial(awaited.note_first_session, ledger)
        self._queues: QueueReader = QueueReader(ledger, replay_of)
        self.lost_rows = LostRows(ledger, self._queues, self.save)
        self._reader = OutcomeReader(
            ledger, min(ledger.utc(), previous.alive or NEVER), replay_of, lambda *loss: self.on_node_loss(*loss)
        )
        self._clock = ClockSteps(ledger)
        self.presences = PresenceRecords(ledger)
        self._writer = LedgerWriter(ledger, self._queues)
        self._unchecked: list[int] = []  # the sids that ``tick`` has yet to check in this round
        _guarded(lambda self: self._resume(previous, era))(self)
        port.state.before_commit = self._write_urgent
        port.state.judge = self._reader.judge

    def _resume(self, previous: Previous, era: str) -> None:
        recorded_to = recover(self._ledger, self._clock, previous, era)
        self.previous_end = self._clock.missed.time(self.previous_end)
        self.presences.resume(recorded_to, previous)
        # The ACL may have changed, and sessions expired, while the broker was down.
        self._reader.collected_at = recorded_to
        self.collect()
        for sid in self._port.sids():
            self._destinations.check(sid, recorded_to)
        awaited.note_declared(self._ledger, self._ledger.utc())
        misdated.record_deliveries(self._ledger)
        self.save()

    @property
    def ledger(self) -> Ledger:
        return self._ledger

    # The core's outcomes

    def offset_ms(self) -> int:
        """Return UTC minus monotonic time."""
        return self._port.offset_ms()

    @_guarded
    def collect(self) -> None:
        """Take what the core has noted."""
        self._reader.collect()
        self.presences.collect()

    @contextlib.contextmanager
    def removing_drained(self, client_id: str) -> Iterator[None]:
        """Surround the removal of a queue that has only messages from after the request for it.

        They are no loss. The destination ends at the first of them instead, so that it lacks them if it ever returns.
        """
        self.collect()
        own = {sid: known for sid, known in self._destinations.by_sid.items() if known.name == client_id}
        yield
        for sid, destination in own.items():
            first = self._reader.collect_without_drops(sid)
            self._destinations.end_earlier(destination, first)

    def set_progress(self, client_id: str, has_handled: Callable[[str, int], bool]) -> None:
        """Let a service that reads its stream out of order tell, by topic and offset, which messages it has handled."""
        self._reader.has_handled[client_id] = has_handled

    def take_dropped_range(self) -> tuple[int, int] | None:
        """Return the arrival times of the messages whose drop has raised an alarm since the last call."""
        self.collect()
        return self._reader.take_alarming()

    # Other sources of gaps

    def nodes_cut_off(self, nodes: Iterable[str]) -> None:
        """Note the nodes without a buffer that a planned stop is about to cut off, whatever their QoS."""
        self._port.state.traffic.cut_off += map(node_filter, nodes)

    def lapses(self) -> list[tuple[str, str, int]]:
        """Return the open interruptions of declared sources: filter, cause and start."""
        return self._ledger.state.lapses

    def set_lapses(
        self, starts: Mapping[tuple[str, str], int], causes: Container[str], ends: Mapping[str, int] | None = None
    ) -> None:
        """Open these interruptions, given by filter and cause, and end the others that have one of the ``causes``.

        They end now, or at the time that ``ends`` has for their filter, if they had begun by then.
        """
        lapses = dict(starts)
        for source, cause, since in self._ledger.state.lapses:
            if (source, cause) in starts or cause not in causes:
                lapses[source, cause] = since
            elif cause != INPUT_OFFLINE:  # the input has recorded what is really missing
                end = ends.get(source, 0) if ends else 0
                last = end if end > since else self._ledger.utc()
                self._ledger.pending.add((INTERRUPTIONS, source, cause, UNCERTAIN), since, last)
        self._ledger.state.set_lapses(lapses)

    def set_inputs(self, lapses: Mapping[tuple[str, str], int], resuming: list[str]) -> None:
        """Set the lapses of all inputs. After a restart, each of the ``resuming`` topics begins with one."""
        self.set_lapses(lapses, _OF_INPUTS)
        if self._ledger.state.set_resuming(resuming):
            self.save()

    def sequence_gap(self, node: str, first: int, last: int, missing: int) -> None:
        """Record a break in a node's sequence numbers. With ``missing`` 0, the loss counts as uncertain."""
        first, last = self._clock.missed.time(first), self._clock.missed.time(last)
        self._ledger.pending.add(
            (ALL, node_filter(node), SEQ_GAP, LOST if missing else UNCERTAIN), first, last, missing
        )
        self._ledger.store_soon()

    def source_missed(self, topic: str, cause: str, first: int, last: int) -> None:
        """Record an input's gap or interruption."""
        self._ledger.pending.add((ALL if cause in INPUT_GAPS else INTERRUPTIONS, topic, cause, UNCERTAIN), first, last)

    def source_uncollected(
        self,
        source: str,
        topics: list[str],
        first: int,
        last: int,
        messages: int,
        retained: Mapping[str, int] | None = None,
    ) -> None:
        """Record messages that nobody took as a gap of each declared destination that now takes one of ``topics``.

        ``retained`` has the arrival times of those that are still retained, by topic.
        """
        self.collect()
        for destination in self._destinations.by_sid.values():
            filters = [taken.filter for taken in destination.taken if not taken.last]
            if destination.declared and any(sources.concerns(topic, filter) for topic in topics for filter in filters):
                missing = messages - _count_current_values(destination, retained or {})
                if missing > 0:
                    self._ledger.pending.add((destination.id, source, NO_DESTINATION, LOST), first, last, missing)
                    self._ledger.store_soon()

    def source_moved(self, source: str, client_id: str, first: int, last: int, messages: int) -> None:
        """Record messages on a device's new topic as a gap of a destination that took only its former one."""
        self.collect()
        for destination in self._destinations.by_sid.values():
            if destination.name == client_id:
                self._ledger.pending.add((destination.id, source, NO_DESTINATION, LOST), first, last, messages)
                self._ledger.store_soon()

    def source_lost_in_crash(self, source: str) -> None:
        """Record that the last minute of a source may be lost, since only the history was to keep its messages."""
        if self._is_from_backup:  # a backup of a running gateway only looks like a crash, and has a gap of its own
            return
        now = self._ledger.utc()
        first = min(self.previous_end or now, now) - SAVE_MS
        self._ledger.pending.add((ALL, source, CRASH, UNCERTAIN), first, now)
        self._ledger.store_soon()

    def may_have_missed(self, client_id: str, node: str, cause: str, since: int) -> None:
        """Record that a destination may lack messages from ``since`` to now, of one node or, with "", of any source."""
        for destination in self._destinations.by_sid.values():
            if destination.name == client_id:
                source = node_filter(node) if node else sources.common(destination.topics)
                self._ledger.pending.add(
                    (destination.id, source, cause, UNCERTAIN), max(since, 0) or destination.start, self._ledger.utc()
                )
                self._ledger.store_soon()

    # What operators do

    def left_out(self) -> set[str]:
        """Return the client ids that are left out of the verdict."""
        self.collect()
        known, sids, named = self._destinations.by_sid, self._port.state.ignored, self._ledger.closures.ignored
        if named:
            named = named - {destination.name for sid, destination in known.items() if sid not in sids}
        return named | {known[sid].name for sid in sids if sid in known}

    def ignored(self) -> set[str]:
        """Return the client ids that the health does not judge as collectors. A device's gaps still count."""
        return self.left_out() | self._port.devices()

    def ignore(self, client_id: str, ignored: bool) -> str:
        """Take an undeclared session out of the verdict, or back into it. Return why that is refused, or ""."""
        self.collect()
        known = [destination for destination in self._destinations.by_id.values() if destination.name == client_id]
        if not known and client_id not in self._ledger.closures.ignored:
            return f"{client_id} is not a known destination: forebay report lists them"
        if ignored and not all(destination.may_be_ignored for destination in known):
            return f"{client_id} is declared in the settings, so it always counts"
        if ignored and len(self._ledger.closures.ignored) >= IGNORED_MAX:
            return f"{IGNORED_MAX} sessions are ignored already"
        self._ledger.closures.ignore(client_id, ignored)
        for destination in known:
            self._destinations.check(destination.sid, self._reader.collected_at)
        return ""

    def close_gaps(self, gaps: list[ClosedGap], by: str, note: str, filled: bool) -> None:
        """Acknowledge gaps, or note that the copies that fill one destination's gaps are in its queue."""
        self._ledger.closures.add(
            Closure(gaps, by, self._ledger.utc(), note, self._port.next_offset() if filled else 0)
        )

    def commit(self) -> int:
        """Save everything at once. Return the number of that commit for ``is_saved``."""
        self._ledger.marks.force()
        self.save()
        return self._port.open_commit()

    def is_saved(self, commit: int) -> bool:
        return self._port.is_durable(commit)

    # The witness

    def committed(self) -> None:
        """Call after each event-loop iteration."""
        if self._port.store_fails():
            self._ledger.marks.failing(self._unsaved, self._ledger.now(), self._ledger.utc())
        elif self._ledger.marks.awaits_commit:
            self._ledger.marks.committed(self._ledger.utc())

    def stopping(self) -> None:
        """Call before the last save."""
        collected = {topic for destination in self._destinations.by_sid.values() for topic in destination.topics}
        polled = set(self.polled_topics) - {absence.source for absence in self.presences.absences()}
        cut_off = polled.union(self._port.state.traffic.cut_off)
        self.presences.stopping({one for one in cut_off if any(sources.concerns(one, own) for own in collected)})
        self._ledger.marks.force()

    def stopped(self) -> None:
        """Call after the last commit."""
        self._ledger.marks.close(self._unsaved(), self._ledger.utc())

    def _unsaved(self) -> Records:
        """Return the gaps that wait for the store, without those that the stored counters would show."""
        self.collect()
        pending, unsaved = self._ledger.pending.intervals, Records()
        for (id, source, cause, kind), intervals in pending.items():
            if cause not in CHECKED_REASONS:
                unsaved.intervals[id, source, cause, kind] = intervals
        return unsaved

    # Timers and reloads

    @_guarded
    def reloaded(self) -> None:
        """Check all destinations after a change of the settings, the users or the ACL."""
        self.presences.follow_replacements()
        self.collect()
        for sid in self._port.sids():
            self._destinations.check(sid, self._reader.collected_at)
        self._destinations.check_ended(self._reader.collected_at)
        awaited.note_declared(self._ledger, self._reader.collected_at)
        if self._destinations.changes:
            self._ledger.store_soon()

    @_guarded
    def tick(self) -> bool:
        """Call once a second: first ``collect``, then pass the wall clock to the core, then this. Return True if the
        records should be saved at once: the clock was stepped, or the store works again.
        """
        if (step := self._clock.detect()) is not None:
            self._clock.apply(step)
            self._reader.unconfirmed.step(step)
            self.on_step(step)
            misdated.record_polls(self._ledger, self.polled_topics, self.undated_topics, step)
        misdated.record_deliveries(self._ledger)
        self._clock.missed = self._clock.missed._replace(ms=0)
        self.traffic.tick(self._ledger.now(), self._port.offset_ms())
        self._clock.follow_synchronisation()
        self._reader.collected_at = self._ledger.utc()
        self._reader.settle_unconfirmed()
        self._unchecked = self._unchecked or list(self._destinations.by_sid)
        for sid in self._unchecked[-CHECKS_PER_TICK:]:
            self._destinations.check_again(sid, self._reader.collected_at)
            self._destinations.follow_engine(
                sid, functools.partial(self._queues.lags_engine, sid), self._reader.collected_at
            )
        del self._unchecked[-CHECKS_PER_TICK:]
        self._ledger.closures.settle(self._queues.has_delivered)
        if self._destinations.changes or self._ledger.closures.changes:
            self._ledger.store_soon()
        return step is not None or (self._ledger.marks.has_unsaved and not self._port.store_fails())

    # Writing and reading

    @_guarded
    def _write_urgent(self) -> None:
        """Add the new records to the commit that is being closed."""
        if not self._port.store_fails():
            self.collect()
            self._writer.write_urgent()

    @_guarded
    def save(self) -> None:
        """Save everything with the next commit, which is due at once if anything has changed."""
        self.collect()
        self.presences.save()
        self._writer.save(self._reader.collected_at)

    def traffic_rows(self) -> Iterator[list[str]]:
        """Return the key and the base64 data of each row of counts by source, for the control socket."""
        return ([row.key, base64.b64encode(row.pack()).decode()] for row in self.traffic.rows(self.offset_ms()))

    def snapshot(self) -> LiveRecords:
        """Return all rows as they would be saved now, and the queues, for the control socket."""
        self.collect()
        self._ledger.state.absences = self.presences.absences()
        return self._writer.snapshot(self._reader.collected_at, self._reader.unconfirmed.provisional())
