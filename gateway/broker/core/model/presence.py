"""Where each source was heard. Only proof makes a source known, and all its other time is an interruption.

A source is a topic, a device with its own prefix on a topic, a Sparkplug node or device, or a PLC. Its proof:

- A source that repeats its values at a pace, or connects for each message, *holds* for three pauses after each reading.
- Any other source is known while its *carrier* answers: the connection that has brought its last message. If it has a
  heartbeat, or a pace that may be chance, that ends three pauses after its last message.

So no end has to be noticed. When a source is heard again, the time since its last proof becomes a ``Note`` for the
report. Times are UTC ms, by the values' own times. ``report/presence_records.py`` stores what is here.
"""

from collections.abc import Callable
from typing import Final, NamedTuple, final

from mypy_extensions import i64

from gateway.broker.core.model.arrival_clock import ArrivalClock
from gateway.broker.core.model.connection import BaseConnection
from gateway.broker.core.model.rhythm import SCAN_MS, Rhythm
from gateway.broker.core.model.traffic import at_most
from gateway.common.base.source_tags import SPARKPLUG
from gateway.common.base.topics import Subscription, Trie
from gateway.common.status.report import CONNECTION, GATEWAY_DOWN, SILENCE

# The causes of the notes that are no interruptions; these names are stored.
FILLED: Final = "filled"  # the source's buffer has supplied this time
RESTATED: Final = "restated"  # at the end of this time, the source has stated all its values again

_NEVER: Final = 1 << 60
SOURCES_MAX: Final = 20_000  # beyond it, those that were heard longest ago are given up
RETURN_MS: Final = 130_000  # Paho's longest backoff is 120 s; a source that takes longer is taken to have been off
PAUSES: Final = 3
HOLD_MS_MIN: Final = 3000
PROMPT_MS: Final = 6000  # a reading that arrives later has waited in a buffer
AWAITED_MS_MAX: Final = 450_000  # the timeout of a keep alive of 5 minutes
_VISIT_MS: Final = 10_000  # a sleeper's connection carries no packet after so long
_BIRTHS_MS: Final = 1000  # within which the births of a node's devices follow its own
_LEAD_MS_MAX: Final = 3_600_000  # a reading that is dated further ahead counts at its arrival
_FILTERS_MAX: Final = 32  # that stand for the sources that are given up


class Note(NamedTuple):
    """An interruption that has ended, or a time that is FILLED or RESTATED."""

    source: str  # a topic, or the filter of a node
    device: str | None  # None = the whole source; "" = the names on a topic that have no device's prefix
    cause: str
    first: int
    last: int


class Absence(NamedTuple):
    """A source that has not been known ``since`` then."""

    source: str
    device: str | None
    cause: str
    since: int


@final
class Carrier:
    """A client's connection, or the link to a PLC. It stores monotonic ms, and returns UTC."""

    def __init__(self, connection: BaseConnection | None, opened_at: i64, clock: ArrivalClock) -> None:
        self.answered_at = opened_at  # while it has no ``connection``
        self.ended_by: str = ""  # the cause of its sources' interruptions; "" while it is open
        self._opened_at = opened_at
        self._connection = connection
        self._clock = clock

    def opened_at(self) -> i64:
        return self._opened_at + self._clock.offset_ms

    def heard_at(self) -> i64:
        connection = self._connection
        return (self.answered_at if connection is None else connection.last_packet_at) + self._clock.offset_ms

    def end(self, cause: str) -> None:
        self.answered_at = self.heard_at() - self._clock.offset_ms
        self.ended_by, self._connection = cause, None

    def is_visit(self) -> bool:
        return self.heard_at() - self.opened_at() <= _VISIT_MS

    def timeout_ms(self) -> i64:
        """Return within how long it will either answer or end, or 0 if that is not worth waiting for."""
        connection = self._connection
        if connection is None:
            return PROMPT_MS
        return connection.keep_alive_ms if connection.keep_alive_ms <= AWAITED_MS_MAX else 0


@final
class Presence:
    def __init__(self, source: str, device: str | None, since: i64) -> None:
        self.source = source
        self.device = device
        self.node: Presence | None = None  # of a Sparkplug device
        self.may_hold: bool = not source.startswith(SPARKPLUG)  # a node sends only changes
        self.left_at: i64 = 0  # the beginning of its last interruption
        self.silence_ms: i64 = 0  # as declared
        self.rhythm = Rhythm()
        self.carrier: Carrier | None = None
        self.has_visited: bool = False  # the carrier before that was a mere visit
        self.since = since  # its first reading
        self.settled = since  # before this time, it was known, or has an interruption
        self.ended_by: str = ""  # since ``settled``, it is unknown for this cause
        self.reading_time: i64 = 0  # of its newest reading
        self.stated_at: i64 = 0  # the same, unless that was sent again
        self.arrived: i64 = since  # its last message; after a restart, the time by which it must be back
        self.is_dated: bool = False
        self.lag_ms: i64 = 0  # for how long it keeps its readings, as a logger does
        self.prompt_since: i64 = 0  # the first of its latest readings that did not wait
        self.unconfirmed: Note | None = None  # its last interruption, until it has stated all its values
        self.is_forgotten: bool = False  # routes must look up another one

    def is_paced(self) -> bool:
        return self.may_hold and self.rhythm.is_proven()

    def limit_ms(self) -> i64:
        """Return for how long after a message its carrier is proof, or 0 for ever."""
        pause = self.rhythm.longest_pause()
        return max(PAUSES * pause, HOLD_MS_MIN) if pause else 0

    def is_sleeper(self) -> bool:
        carrier = self.carrier
        return self.may_hold and self.has_visited and (carrier is None or carrier.is_visit())

    def hold_ms(self) -> i64:
        if not (self.is_paced() or self.is_sleeper()):
            return 0
        return max(PAUSES * self.rhythm.pause, HOLD_MS_MIN) if self.rhythm.pause else self.silence_ms

    def longest_pause_ms(self) -> i64:
        """Return within how long its next reading shows that it has held. A lost connection voids its ``silence``."""
        carrier = self.carrier
        is_open = carrier is not None and not carrier.ended_by
        pause_ms = self.hold_ms() or (self.limit_ms() if is_open else 0)
        return max(pause_ms, self.silence_ms if self.is_sleeper() or (is_open and pause_ms) else 0)

    def known_until(self) -> i64:
        if self.ended_by:
            return self.settled
        ahead_ms, carrier = self.hold_ms(), self.carrier
        if self.is_dated and self.rhythm.pause:  # its next reading may yet come from a buffer
            ahead_ms = min(ahead_ms, self.rhythm.pause)
        until = max(self.settled, self.stated_at + ahead_ms)
        if carrier is not None and not self.is_paced() and not self.lag_ms:
            limit_ms = self.limit_ms()
            return max(until, min(carrier.heard_at(), self.arrived + limit_ms) if limit_ms else carrier.heard_at())
        return until

    def unknown_since(self) -> i64:
        """Return a time after all others for a Sparkplug device of which its node's presence tells."""
        since, node = self.known_until(), self.node
        if node is None:
            return since
        since = max(since, node.settled + _BIRTHS_MS) if since >= node.left_at else since
        return since if since < node.known_until() or (node.is_carried() and not self.is_carried()) else _NEVER

    def timeout_ms(self) -> i64:
        """Return within how long its carrier will prove it or end, or 0 if it is not waited for."""
        carrier = self.carrier
        return carrier.timeout_ms() if carrier is not None and self.is_carried() and not self.lag_ms else 0

    def is_overdue(self, utc: i64) -> bool:
        return utc >= self.arrived + self.longest_pause_ms() + PAUSES * self.lag_ms

    def is_carried(self) -> bool:
        carrier = self.carrier
        if carrier is None or carrier.ended_by or self.ended_by or self.is_paced():
            return False
        limit_ms = self.limit_ms()
        return not limit_ms or carrier.heard_at() <= self.arrived + limit_ms + PAUSES * self.lag_ms

    def is_lost(self, utc: i64) -> bool:
        """Otherwise it is known, or its next message may yet show that it was."""
        if self.ended_by and self.ended_by != GATEWAY_DOWN:
            return True
        return (self.limit_ms() > 0 or not self.is_carried()) and self.is_overdue(utc)

    def cause(self) -> str:
        carrier = self.carrier
        if self.ended_by or carrier is None:
            return CONNECTION if self.ended_by in ("", GATEWAY_DOWN) else self.ended_by
        return carrier.ended_by or (SILENCE if self.limit_ms() else CONNECTION)

    def note_delay(self, time: i64, utc: i64, could_be_prompt: bool) -> None:
        if utc - time <= PROMPT_MS:
            self.prompt_since = self.prompt_since or time
            if time - self.prompt_since > PROMPT_MS:  # so they are not just the end of one batch
                self.lag_ms = 0
        elif could_be_prompt:
            is_new_batch = utc - self.arrived > 2 * SCAN_MS
            self.lag_ms, self.prompt_since = max(utc - time, 0 if is_new_batch else self.lag_ms), 0


@final
class Presences:
    """``utc`` is the present."""

    def __init__(self) -> None:
        self.by_source: dict[str, dict[str | None, Presence]] = {}  # and by device
        self.started: i64 = 0  # this run of the gateway
        self.unrecorded_since: i64 = 0  # the last run may have had further sources, which it has not stored
        self._count: int = 0
        self._notes: list[Note] = []
        self._filling: dict[Presence, Note] = {}
        self._silences: dict[str, int] = {}  # in ms, by filter
        self._declared = Trie()

    def all(self) -> list[Presence]:
        return [presence for devices in self.by_source.values() for presence in devices.values()]

    def of(self, source: str, device: str | None, since: i64) -> Presence:
        """Find or begin a presence. Once a topic has devices, its other values count as the device ""."""
        devices, is_of_node = self.by_source.get(source), source.startswith(SPARKPLUG)
        if devices is not None:
            device = "" if device is None and None not in devices and not is_of_node else device
            if device in devices:
                return devices[device]
            if None in devices and not is_of_node:
                others = devices.pop(None)
                others.device, devices[""] = "", others
        if self._count >= SOURCES_MAX:
            self._give_up_oldest(since)
        may_be_returning = self.unrecorded_since > 0 and since <= self.started + RETURN_MS
        presence = Presence(source, device, self.unrecorded_since if may_be_returning else since)
        presence.ended_by = GATEWAY_DOWN if may_be_returning else ""
        presence.silence_ms = self._silence_of(source)
        if is_of_node and device is not None:
            presence.node = self.of(source, None, since)
        self.by_source.setdefault(source, {})[device] = presence
        self._count += 1
        return presence

    # Proof

    def hear(self, presence: Presence, carrier: Carrier, time: i64, utc: i64) -> None:
        """Take a message whose first new reading has this time."""
        former, node = presence.carrier, presence.node
        if node is not None:
            self.hear(node, carrier, utc, utc)
            node.arrived = utc
        is_first = former is None and not presence.ended_by
        if not is_first and not (carrier is former and presence.is_carried()):
            is_due = utc - time <= PROMPT_MS or not (presence.ended_by or presence.is_overdue(utc))
            may_have_held = not presence.ended_by and (carrier is former or presence.hold_ms() > 0)
            pause_ms = presence.longest_pause_ms() if may_have_held else 0
            has_held = is_due and pause_ms > 0 and time <= max(presence.stated_at, presence.settled) + pause_ms
            if not has_held:
                self._interrupt(presence, max(time, self.started) if is_due else utc)
        if carrier is not former and former is not None:
            presence.has_visited = former.is_visit()
        presence.carrier = carrier

    def read(self, presence: Presence, carrier: Carrier, own_time: i64, utc: i64) -> bool:
        """Take a source's newest reading, and tell whether it has kept the pace. One that is sent again counts now."""
        is_of_present = own_time == presence.reading_time or own_time > utc + _LEAD_MS_MAX
        time = utc if is_of_present else own_time
        self.hear(presence, carrier, time, utc)
        is_on_time = presence.rhythm.learn(time)
        presence.note_delay(time, utc, (is_on_time and presence.may_hold) or time > carrier.opened_at())
        if time < max(presence.settled, carrier.opened_at()):
            self.fill(presence, time)
        presence.reading_time, presence.stated_at, presence.arrived = own_time, time, utc
        return is_on_time

    def fill(self, presence: Presence, time: i64) -> None:
        """Take a reading from a buffer. Two such readings cover the time between them, if that is at most 3 pauses."""
        reach_ms = PAUSES * presence.rhythm.sure_pause() // 2
        if reach_ms and presence.since <= time <= max(presence.settled, self.started):
            self.note_filled(presence, time - reach_ms, time + reach_ms)

    def note_filled(self, presence: Presence, first: int, last: int) -> None:
        run = self._filling.get(presence)
        if run is not None and first <= run.last and last >= run.first:
            first, last = min(first, run.first), max(last, run.last)
        elif run is not None:
            self._notes.append(run)
        self._filling[presence] = Note(presence.source, presence.device, FILLED, first, last)

    def confirm(self, presence: Presence, utc: i64) -> None:
        """Note that a source has stated all its values, so that each holds from now on, whatever its time."""
        note = presence.unconfirmed
        if note is None:
            return
        if utc - note.last > PROMPT_MS:  # only the end of an interruption can carry a confirmation
            note = note._replace(first=utc, last=utc)
            self._notes.append(note)
        self._notes.append(note._replace(cause=RESTATED))
        presence.unconfirmed = None

    # Ends

    def end(self, presence: Presence, cause: str, utc: i64) -> None:
        """Make a source unknown from now on, although its proof would last."""
        if not presence.ended_by:
            known_until = presence.known_until()
            presence.ended_by = presence.cause() if presence.is_lost(utc) else cause
            presence.settled = max(min(known_until, utc), presence.settled)

    def forget(self, presence: Presence, utc: i64) -> None:
        if presence.is_lost(utc):
            self._interrupt(presence, utc)
        devices = self.by_source[presence.source]
        del devices[presence.device]
        if not devices:
            del self.by_source[presence.source]
        presence.is_forgotten = True
        self._count -= 1

    def _interrupt(self, presence: Presence, until: i64) -> None:
        """Note the time since a source's last proof. Its node's interruption stands for that of a device."""
        first, node = min(presence.known_until(), until), presence.node
        if node is not None and first >= node.left_at:
            first = max(first, node.settled)
        if node is None or until - first > _BIRTHS_MS:
            presence.unconfirmed = Note(presence.source, presence.device, presence.cause(), first, until)
            self._notes.append(presence.unconfirmed)
        presence.left_at, presence.settled, presence.ended_by = first, max(until, presence.settled), ""

    def _give_up_oldest(self, utc: i64) -> None:
        """Nothing would tell of their ends, so a short interruption stops their last values from holding."""
        oldest = sorted(self.all(), key=lambda presence: presence.arrived)[: SOURCES_MAX // 10]
        alive = [presence for presence in oldest if not presence.is_lost(utc)]
        first = min([int(utc), *[int(presence.known_until()) for presence in alive]])
        for filter in at_most([presence.source for presence in alive], _FILTERS_MAX):
            self._notes.append(Note(filter, None, CONNECTION, first, utc))
        for presence in oldest:
            self.forget(presence, utc)

    # What the readers ask

    def take_notes(self) -> list[Note]:
        notes = self._notes + list(self._filling.values())
        self._notes, self._filling = [], {}
        return notes

    def unknown(self, until: i64, utc: i64, are_lost: bool) -> list[Absence]:
        """Return the sources that are not known ``until`` then: those that are lost, or else all others."""
        return [
            Absence(presence.source, presence.device, presence.cause(), presence.unknown_since())
            for presence in self.all()
            if presence.is_lost(utc) == are_lost and presence.unknown_since() <= until
        ]

    def awaited_since(self, utc: i64) -> i64:
        """Return the earliest last proof of the sources whose carriers will soon answer or end."""
        return min([int(presence.known_until()) for presence in self.all() if presence.timeout_ms()], default=int(utc))

    # The settings and the clock

    def declare(self, silences: dict[str, int]) -> None:
        self._silences, self._declared = silences, Trie()
        for filter in silences:
            self._declared.add(Subscription(1, filter, 0))
        for presence in self.all():
            presence.silence_ms = self._silence_of(presence.source)

    def _silence_of(self, source: str) -> int:
        return min([self._silences[found.filter] for found in self._declared.match(source)], default=0)

    def step(self, moved: Callable[[int], int]) -> None:
        """Follow a step of the gateway's clock."""
        self.started, self.unrecorded_since = moved(self.started), moved(self.unrecorded_since)
        for presence in self.all():
            presence.since, presence.settled = moved(presence.since), moved(presence.settled)
            presence.stated_at, presence.arrived = moved(presence.stated_at), moved(presence.arrived)
            presence.left_at, presence.rhythm.scanned_at = moved(presence.left_at), moved(presence.rhythm.scanned_at)
            if (note := presence.unconfirmed) is not None:
                presence.unconfirmed = note._replace(first=moved(note.first), last=moved(note.last))
