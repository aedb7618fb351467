"""The state that is stored beside the report's records, and the gaps that it shows since the previous run.

``State`` and one ``Destination`` per row are stored as JSON. ``since_last_run`` compares them with the store and with
the witness, a small file outside the database, to detect a crash, a restored backup or a run without records.

A "clock stamp" is the time that the store saves once a minute. The last one tells about when a run has ended.
"""

import dataclasses
import json
import zlib
from collections.abc import Container, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from gateway.broker.core.model.outcomes import HOUR_MS, JOIN_MS, LATE_MS, LOST, UNCERTAIN, ArrivalRange
from gateway.broker.core.model.presence import Absence
from gateway.broker.machines.sources import ANY
from gateway.broker.report.archive import PREFIX, ArchiveRow, stored_rows
from gateway.broker.report.records import ALL, INTERRUPTIONS, RecordedStep, Records
from gateway.broker.report.witness import MARK_MS, Mark, Witness
from gateway.broker.store.db.totals import KEY_RECORDED, KEY_RUNNING, KEY_UNSAVED_MS
from gateway.common.base.counters import total_drops
from gateway.common.base.destinations import kind_of, output_name
from gateway.common.base.store_batch import FROM_BACKUP
from gateway.common.status import drop_reasons
from gateway.common.status.report import CLOCK, CONNECTION, CRASH, GATEWAY_DOWN, INPUT_OFFLINE, NO_RECORDS, RESTORE
from gateway.common.system.clock import KEY_WALL_MS

STATE_KEY: Final = PREFIX + "state"
INTERRUPTIONS_KEY: Final = PREFIX + "interruptions"  # the open ones, which change less often
PRESENCE_KEY: Final = PREFIX + "presence"  # see presence_records.py
_OF_INTERRUPTIONS: Final = (
    "absences",
    "behind",
    "lapses",
    "clock_errors",
    "rejections",
    "stopped_sources",
)
DESTINATION_PREFIX: Final = PREFIX + "destination "
WRITEBACK_MS: Final = 300_000  # that a power cut can lose if commits are not synced
NEVER: Final = 10**15  # a UTC time after all others
SAVE_MS: Final = 65_000  # between two clock stamps, at most
# Each of these drops is stored with its record, so a higher counter shows that records are missing.
CHECKED_REASONS: Final = (drop_reasons.EVICTED, drop_reasons.RETENTION, drop_reasons.DISCARDED, drop_reasons.DAMAGED)

RESUBSCRIBE_MS: Final = 2000  # from a clean start to the subscriptions
RESTART_MS: Final = 900_000  # the longest downtime that is only an interruption
ERRORS_MAX: Final = 32  # in ``State.clock_errors``; older gaps no longer give their error
REJECTIONS_MAX: Final = 32  # in ``State.rejections``; older gaps no longer give their sender
PERIODS_MAX: Final = 20  # in ``State.elsewhere``
DOWNTIME: Final = (INTERRUPTIONS, ANY, GATEWAY_DOWN, UNCERTAIN)


class Taken(NamedTuple):
    """A destination's filter, those that its ACL denies within it, and when it had that subscription."""

    filter: str
    denied: tuple[str, ...] = ()
    first: int = 0  # UTC ms; 0 = from the destination's start
    last: int = 0  # 0 = to its end


class OpenGap(NamedTuple):
    """A destination misses the messages of a source, although nothing is dropped: it lacks the subscription, say."""

    cause: str
    since: int  # UTC ms


@dataclass(slots=True)
class Destination:
    """A persistent session or shared group, across the sessions of the same name. ``sid`` is the present one's id."""

    id: int
    name: str
    start: int  # UTC ms; 0 = before the records
    end: int = 0  # 0 = it exists
    sid: int = 0
    user: str = ""
    topics: list[str] = field(default_factory=list)  # filters that cover all it has ever subscribed to
    restrictions: dict[str, str] = field(default_factory=dict)  # by subscription, as first accepted
    missing: dict[str, OpenGap] = field(default_factory=dict)  # by source
    declared: bool = False  # by the settings
    collector: bool = False  # the settings have its client id as a collector's
    removed: int = 0  # when it was removed from the settings
    qos: int = 0  # one more than the highest QoS of its subscriptions so far; 0 = unknown
    behind: int = 0  # an engine may hold unread messages for it that arrived since then
    local: bool = False  # it has never read from an engine
    taken: list[Taken] = field(default_factory=list)  # its present subscriptions, and the latest that have ended

    def __post_init__(self) -> None:
        """Turn the lists of stored JSON into records again."""
        self.missing = {source: OpenGap(*gap) for source, gap in self.missing.items()}
        self.taken = [Taken(filter, tuple(denied), first, last) for filter, denied, first, last in self.taken]

    def is_ignored(self, ignored: Container[str]) -> bool:
        """Tell whether it is left out of the verdict: it was promised nothing, or an operator has said so."""
        return not self.declared and (self.has_only_qos0 or self.name in ignored)

    def note_subscription(self, highest_qos: int, reads_engine: bool) -> None:
        """``highest_qos`` is -1 while it has no subscription. A new destination starts as local."""
        self.local = (self.local or not self.qos) and not reads_engine
        self.qos = max(self.qos, highest_qos + 1)

    @property
    def has_only_qos0(self) -> bool:
        return self.qos == 1

    @property
    def key(self) -> str:
        return f"{DESTINATION_PREFIX}{self.id}"

    @property
    def kind(self) -> str:
        return kind_of(self.name)

    @property
    def may_be_ignored(self) -> bool:
        return not self.declared and self.kind in ("session", "group")

    @property
    def is_removed(self) -> bool:
        """Tell whether it was once in the settings, and now has no queue and no longer expects one."""
        was_declared = bool(self.removed) or not self.may_be_ignored
        return was_declared and bool(self.end) and not self.collector and not self.missing

    @property
    def may_read_engine(self) -> bool:
        return not self.local and self.kind == "session"


def has_undeclared(destinations: Iterable[Destination], since: int) -> bool:
    """Tell whether a subscriber that was not added may have collected messages, which the history then lacks."""
    undeclared = (one for one in destinations if one.may_be_ignored and not one.removed and not output_name(one.name))
    return any(not one.end or one.end >= since for one in undeclared)


class QueuedRanges(NamedTuple):
    """A destination's queue, as ranges of arrival times: (first, last, count)."""

    id: int
    connected: bool
    backlog: bool  # there is more than live traffic in flight
    waiting: list[ArrivalRange]
    handled: list[ArrivalRange]  # still stored, although the service that reads the queue is done with them


class ClockError(NamedTuple):
    """Values that arrived in this period were delivered with times that are ``ms`` too late."""

    first: int
    last: int
    ms: int
    restored_after_ms: int = 0  # if a restore has brought their rows back: they arrived so long before this period
    restored_span_ms: int = 0  # the period is then a moment, which stands for the end of one that lasted so long


class Rejection(NamedTuple):
    """Who has sent the messages that were refused in this period, and why. They are gaps of the ``sources``."""

    first: int
    last: int
    client_id: str
    why: str
    sources: list[str]


@dataclass
class State:
    """Times are in UTC ms, and destinations are given by their ids.

    The fields up to ``backdated`` are copies that ``LedgerWriter`` takes for each save, and the next four belong to
    ``PresenceRecords``. All others change only through the methods here.
    """

    rows: list[tuple[int, int, int]] = field(default_factory=list)  # the number, first and last time of each
    next_row: int = 1
    next_destination: int = 1
    expired: int = 0  # records up to this time were deleted
    forgotten: int = 0  # the highest id of a deleted destination that was not ignored
    drops: dict[str, int] = field(default_factory=dict)  # the broker's counters of the CHECKED_REASONS
    queues: list[QueuedRanges] = field(default_factory=list)
    exposed: list[int] = field(default_factory=list)  # a crash can lose their messages without a trace, as at QoS 0
    # Queued messages that arrived long before their commit: the destination, and the first and last arrival time.
    backdated: list[tuple[int, int, int]] = field(default_factory=list)
    absences: list[Absence] = field(default_factory=list)  # of the sources that are lost
    behind: list[Absence] = field(default_factory=list)  # of the others that were not known until the save
    stopped_sources: list[str] = field(default_factory=list)  # those that lose messages by the stop of this run
    presence_since: int = 0  # the start of the first run with that record; a release without it drops this field
    earlier_gaps: list[tuple[str, int, int]] = field(default_factory=list)  # see ``_take_over``
    lapses: list[tuple[str, str, int]] = field(default_factory=list)  # of declared sources: filter, cause and start
    resuming: list[str] = field(default_factory=list)  # the topics of the inputs that account for their own downtime
    awaited: dict[str, int] = field(default_factory=dict)  # collectors' client ids that have had no session: since when
    era: str = ""  # the boot and the database file
    offset_ms: int = 0  # UTC minus monotonic time, while the clock is not synchronised
    unsynchronised: int | None = None  # since when the clock is not synchronised; None = it is
    # While it is not: first and last time, and whether the first is by this clock too. A step moves each end by itself.
    downtimes: list[tuple[int, int, bool]] = field(default_factory=list)
    began: int = 0  # the earliest time of any start
    earlier: int = 0  # while the clock is not synchronised: the last clock stamp of earlier boots
    clock_errors: list[ClockError] = field(default_factory=list)  # of the latest gaps with the cause MISDATED
    rejections: list[Rejection] = field(default_factory=list)  # of the latest gaps with the cause REJECTED
    restored_at: int = 0  # the latest start from a restored backup
    stale_since: int = 0  # where the gap of a stale store begins, while an unset clock may hide its end
    unrescued: tuple[int, int] | None = None  # the time of a twin (see ``twin``) whose rescue has not succeeded
    elsewhere: list[tuple[int, int]] = field(default_factory=list)  # the times of twins, whose messages the log lacks

    # Sources and collectors that are away

    def set_lapses(self, lapses: Mapping[tuple[str, str], int]) -> None:
        self.lapses = [(source, cause, since) for (source, cause), since in lapses.items()]

    def set_resuming(self, topics: list[str]) -> bool:
        """Return whether they have changed."""
        has_changed = topics != self.resuming
        self.resuming = topics
        return has_changed

    def note_inputs_stopped(self, since: int) -> None:
        """The inputs that account for their own downtime count as offline until they have done so."""
        offline = {topic for topic, cause, _ in self.lapses if cause == INPUT_OFFLINE}
        self.lapses += [(topic, INPUT_OFFLINE, since) for topic in self.resuming if topic not in offline]

    def await_collectors(self, patterns: Iterable[str], now: int) -> None:
        self.awaited = {pattern: min(self.awaited.get(pattern, now), now) for pattern in patterns}

    def stop_awaiting(self, pattern: str) -> int:
        """Return since when the collector was awaited."""
        return self.awaited.pop(pattern)

    def add_rejection(self, new: Rejection) -> None:
        """Add a refused message, or prolong the entry of the same client if that repeats it."""
        for known in self.rejections:
            if (known.client_id, known.sources) == (new.client_id, new.sources) and new.first <= known.last + JOIN_MS:
                self.rejections.remove(known)
                new = new._replace(first=min(known.first, new.first))
                break
        self.rejections = [*self.rejections, new][-REJECTIONS_MAX:]

    # Stops and starts

    def note_downtime(self, ended: int, started: int, same_boot: bool) -> None:
        self.downtimes.append((ended, started, same_boot and self.unsynchronised is not None))

    def settle_downtimes(self, records: Records, keep: int) -> None:
        """Turn all but the last ``keep`` downtimes into records, whose ends a step no longer moves separately."""
        while len(self.downtimes) > keep:
            first, last, _ = self.downtimes.pop(0)
            add_downtime(records, first, last)

    def begin_era(self, era: str, last_stamp: int, recorded_to: int) -> None:
        """The machine has booted, or has another database file."""
        self.era = era
        self.unsynchronised = None
        self.earlier = max(last_stamp, self.earlier)
        self.began = self.began or recorded_to

    # Restores and twins

    def note_restore(self, at: int) -> None:
        self.restored_at = at

    def begin_stale_gap(self, since: int) -> None:
        self.stale_since = self.stale_since or since

    def end_stale_gap(self) -> None:
        self.stale_since = 0

    def begin_rescue(self, first: int, last: int) -> None:
        self.unrescued = (first, last)

    def end_rescue(self) -> None:
        self.unrescued = None

    def note_twin(self, first: int, last: int) -> None:
        """Beyond PERIODS_MAX, the two oldest periods become one."""
        periods = sorted({(first, last), *((begin, end) for begin, end in self.elsewhere)})
        if len(periods) > PERIODS_MAX:
            (begin, end), (_, next_end) = periods[:2]
            periods[:2] = [(begin, max(end, next_end))]
        self.elsewhere = periods

    # The clock

    def note_synchronised(self) -> None:
        self.unsynchronised, self.offset_ms, self.earlier = None, 0, 0

    def note_unsynchronised(self, since: int, offset_ms: int) -> None:
        self.unsynchronised, self.offset_ms = since, offset_ms

    def step(self, step: RecordedStep, offset_ms: int) -> None:
        """Move the times that the stepped clock has given. ``offset_ms`` is the clock's new offset."""
        self.lapses = [(source, cause, step.time(at)) for source, cause, at in self.lapses]
        self.absences = [one._replace(since=step.time(one.since)) for one in self.absences]
        self.behind = [one._replace(since=step.time(one.since)) for one in self.behind]
        # A downtime has ended by this clock, but may have begun by that of an earlier boot.
        self.downtimes = [
            (first + step.ms if same_clock else first, last + step.ms, same_clock)
            for first, last, same_clock in self.downtimes
        ]
        # The rows stay where they are, so their error changes by as much as their period moves.
        self.clock_errors = [
            ClockError(step.time(first), step.time(last), ms - (step.time(last) - last), after_ms, span_ms)
            for first, last, ms, after_ms, span_ms in self.clock_errors
        ]
        self.rejections = [
            one._replace(first=step.time(one.first), last=step.time(one.last)) for one in self.rejections
        ]
        self.unsynchronised, self.offset_ms = step.first + step.ms, offset_ms
        self.began = min(self.began, self.unsynchronised)

    def add_clock_error(self, error: ClockError) -> None:
        self.clock_errors = _latest([*self.clock_errors, error])

    def merge_clock_error(self, error: ClockError) -> None:
        """Add an error, or widen the last one if that is the same step, for another destination."""
        errors = self.clock_errors
        if errors and (errors[-1].ms, errors[-1].restored_after_ms) == (error.ms, error.restored_after_ms):
            same = errors.pop()
            error = error._replace(first=min(same.first, error.first), last=max(same.last, error.last))
        self.add_clock_error(error)


def _latest(errors: list[ClockError]) -> list[ClockError]:
    """The repeats have a limit of their own, since the next restore needs the originals again."""
    repeats = [error for error in errors if error.restored_after_ms]
    originals = [error for error in errors if not error.restored_after_ms]
    return repeats[-ERRORS_MAX:] + originals[-ERRORS_MAX:]


def add_downtime(records: Records, ended: int, started: int) -> None:
    """Record the time between two runs. If the clock has gone back meanwhile, only its ends are known."""
    for first, last in [(ended, started)] if ended <= started else [(ended, ended), (started, started)]:
        records.add(DOWNTIME, first, last)


def _json(value: object) -> bytes:
    return json.dumps(value, separators=(",", ":")).encode()


def pack(destination: Destination) -> bytes:
    values = {name: getattr(destination, name) for name in Destination.__slots__}
    return _json({name: value for name, value in values.items() if value or name in ("id", "name", "start")})


def state_rows(state: State) -> dict[str, bytes]:
    values = dict(vars(state))
    interruptions = {name: values.pop(name) for name in _OF_INTERRUPTIONS}
    return {STATE_KEY: zlib.compress(_json(values), 3), INTERRUPTIONS_KEY: zlib.compress(_json(interruptions), 3)}


def _known(cls: type[State] | type[Destination], stored: dict[str, Any]) -> dict[str, Any]:
    """Leave out the fields that another release has added."""
    names = {field.name for field in dataclasses.fields(cls)}
    return {name: value for name, value in stored.items() if name in names}


def stored_state(rows: Mapping[str, bytes]) -> State | None:
    try:
        interruptions = json.loads(zlib.decompress(rows[INTERRUPTIONS_KEY])) if INTERRUPTIONS_KEY in rows else {}
        stored = json.loads(zlib.decompress(rows[STATE_KEY])) | interruptions
    except KeyError, ValueError, zlib.error:
        return None
    state = State(**_known(State, stored))
    state.queues = [QueuedRanges(*queue) for queue in state.queues]
    state.clock_errors = [ClockError(*error) for error in state.clock_errors]
    state.rejections = [Rejection(*rejection) for rejection in state.rejections]
    state.absences = [Absence(*absence) for absence in state.absences]
    state.behind = [Absence(*absence) for absence in state.behind]
    _take_over(state, stored)
    return state


def _take_over(state: State, stored: dict[str, Any]) -> None:
    """Read the open interruptions and the latest stops as 0.10.0 has stored them."""
    state.absences += [Absence(node, None, *away) for node, away in stored.get("offline", {}).items()]
    for absences, name in ((state.absences, "cut_off"), (state.behind, "left_at_stop")):
        for topics, since in stored.get(name, {}).values():
            absences += [Absence(topic, None, CONNECTION, since) for topic in topics]
    state.absences += [
        Absence(topic, None, cause, since) for topic, cause, since in state.lapses if cause == CONNECTION
    ]
    state.lapses = [(source, cause, since) for source, cause, since in state.lapses if cause != CONNECTION]
    for ended, started, _same_clock, away_ms in stored.get("stops", []):
        state.earlier_gaps += [(source, min(ended, started), started + ms) for source, ms in away_ms.items()]


def stored_destinations(rows: Mapping[str, bytes]) -> dict[int, Destination]:
    stored = (json.loads(data) for key, data in rows.items() if key.startswith(DESTINATION_PREFIX))
    found = (Destination(**_known(Destination, fields)) for fields in stored)
    return {destination.id: destination for destination in sorted(found, key=lambda other: other.id)}


def is_readable(key: str, data: bytes) -> bool:
    """Tell whether a stored row can be decoded. Of a row of records, only the compression's checksum is checked."""
    try:
        stored_destinations({key: data})
        for row in stored_rows({key: data}):
            zlib.decompress(row.data)
    except ValueError, TypeError, AttributeError, zlib.error:
        return False
    return True


class Previous(NamedTuple):
    """What the store tells about the previous run."""

    meta: Mapping[str, int | str]
    counters: list[tuple[int, str, int]]
    damaged: bool = False
    replaced: bool = False  # the database is another file than it was
    clock_lost: bool = False  # the machine has started again, and its clock may be behind
    unsynced: bool = False  # its commits were not synced, and the machine has started again since
    witness: Witness | None = None

    @property
    def alive(self) -> int | None:
        """The time of its last clock stamp; None for a new store."""
        wall_ms = self.meta.get(KEY_WALL_MS)
        return wall_ms if isinstance(wall_ms, int) else None

    @property
    def crashed(self) -> bool:
        return bool(self.meta.get(KEY_RUNNING))

    @property
    def unrecorded(self) -> bool:
        """Whether the store has run without records since."""
        return self.meta.get(KEY_RECORDED) != self.alive

    @property
    def never_recorded(self) -> bool:
        """Whether the store is new, or older than the report's records."""
        return self.witness is None and not self.damaged and KEY_RECORDED not in self.meta

    def is_continued_by(self, mark: Mark) -> bool:
        """Tell whether the database is the one that the previous run has closed, wherever it was copied."""
        witness = self.witness
        return witness is not None and witness.stopped and witness.mark == mark.number and not self.crashed


class _Times(NamedTuple):
    alive: int  # the last clock stamp
    saved: int  # the last save of the records
    oldest: int  # the first arrival time that a later drop can have had
    now: int
    latest: int  # when the previous run has ended at the latest
    end: int  # of the time without records
    witnessed: int  # likewise, if the database is behind the witness


def _waiting_since(state: State) -> list[int]:
    """Return the first arrival time of each range of queued messages; 0 = unknown."""
    return [first for queue in state.queues for first, _last, _count in queue.waiting]


def _end_of_run(state: State, mark: Mark, previous: Previous, at: _Times) -> Records:
    """Return the downtime, and the gaps of a run that has crashed or could not save its last records."""
    found = Records()
    witness = previous.witness or Witness()
    ended, saved = at.alive, at.saved
    if witness.is_stale:  # the run may not have ended there, but continued on another copy of the folder
        found.add((ALL, ANY, RESTORE, UNCERTAIN), min(saved, at.now), at.end)
        if not witness.has_records_beyond(mark):
            return found
    if witness.has_records_beyond(mark):
        ended, saved = max(ended, witness.alive), min(saved, witness.saved)
        first = min(at.oldest, at.now)
        last = witness.alive if witness.stopped else at.witnessed
        found.add((ALL, ANY, NO_RECORDS, UNCERTAIN), first, last)
        found.update(witness.unsaved_records())
    add_downtime(found, ended, at.now)
    for source in state.stopped_sources:  # if the clock has gone back meanwhile, only the end is known
        found.add((ALL, source, GATEWAY_DOWN, UNCERTAIN), min(ended, at.now), at.now)
    if not previous.crashed:
        return found
    for id in state.exposed:  # it may have run on, without being able to write anything
        found.add((id, ANY, CRASH, UNCERTAIN), saved - 1000, at.end)
    if previous.unsynced:
        found.add((ALL, ANY, CRASH, UNCERTAIN), saved - 1000, min(saved + WRITEBACK_MS, at.latest))
    # This is no interruption: it marks the hours whose totals were not saved.
    first = min([saved - LATE_MS, *(start for start in _waiting_since(state) if start)])
    hours = first // HOUR_MS * HOUR_MS, (min(saved + SAVE_MS, at.latest) // HOUR_MS + 1) * HOUR_MS - 1
    found.add((INTERRUPTIONS, ANY, CRASH, UNCERTAIN), *hours)
    return found


def since_last_run(
    state: State | None, mark: Mark, rows: list[ArchiveRow], previous: Previous, alive: int, now: int
) -> Records:
    """Return the gaps and the interruption between the last saved records and now.

    That time is a gap, unless the database and the witness agree that nothing else has happened in it.
    """
    found, witness = Records(), previous.witness or Witness()

    # A clock that may be behind does not show when the previous run has ended at the latest.
    latest = NEVER if previous.clock_lost else max(now, alive)
    end = max(now, min(alive + SAVE_MS, latest))
    witnessed = max(end, witness.alive + (MARK_MS if previous.clock_lost and not witness.stopped else 0))

    def unknown(cause: str, first: int, last: int | None = None, id: int = ALL) -> None:
        if last is None:
            first, last = min(first, now), end
        found.add((id, ANY, cause, UNCERTAIN), first, last)

    if state is None:
        unknown(NO_RECORDS, 0, witnessed)
        return found
    for source, first, last in state.earlier_gaps:
        found.add((ALL, source, GATEWAY_DOWN, UNCERTAIN), first, last)
    recorded = previous.meta.get(KEY_RECORDED)
    saved = recorded if isinstance(recorded, int) and previous.unrecorded else alive
    saved -= int(previous.meta.get(KEY_UNSAVED_MS, 0))
    oldest = min([saved - LATE_MS, *_waiting_since(state)])
    if witness.has_records_beyond(mark):  # a full disk takes clock stamps and drop counts, but no records
        oldest = min(oldest, witness.saved - LATE_MS)
    replaced = previous.replaced and not previous.is_continued_by(mark)
    # A database behind its witness is an older copy, unless a power cut has cost it unsynced commits.
    lost_commits = previous.crashed and previous.unsynced and witness.alive <= saved + WRITEBACK_MS
    older = mark.number < witness.mark and not (lost_commits and not witness.stopped)
    if previous.meta.get(FROM_BACKUP) or (replaced and not previous.damaged):
        unknown(RESTORE, saved)
    elif older and not previous.damaged:
        unknown(RESTORE, min(saved, now), witnessed)
    else:
        found.update(_end_of_run(state, mark, previous, _Times(alive, saved, oldest, now, latest, end, witnessed)))
    if previous.unrecorded:
        unknown(NO_RECORDS, oldest)
    if previous.damaged:
        unknown(drop_reasons.DAMAGED, oldest)
    # Rows of records that the state lists, but the store has lost.
    numbers = {row.number for row in rows}
    for number, first, last in state.rows:
        if number not in numbers:
            unknown(NO_RECORDS, first, last)
    # Drops that the broker has counted beyond those of the last records. Rows appended since the state was saved have
    # newer counts.
    drops = rows[-1].records().drops if rows and rows[-1].number >= state.next_row else state.drops
    counted = total_drops(previous.counters)
    for reason in CHECKED_REASONS:
        if (count := counted.get(reason, 0) - drops.get(reason, 0)) > 0:
            found.add((ALL, ANY, reason, LOST), oldest, end, count)
    if state.unsynchronised is not None and alive < state.earlier - JOIN_MS and now > state.earlier:
        unknown(CLOCK, state.earlier)
    return found
