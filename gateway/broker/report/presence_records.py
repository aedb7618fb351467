"""Keep the record of presence (core/model/presence.py) across restarts, and turn its notes into records.

The row of the sources and their paces seldom changes. It has no times, since most sources were known until the
last save, within a margin. ``State`` has the times of the others. Times are UTC ms.
"""

import contextlib
import json
import zlib
from collections.abc import Callable
from typing import final

from gateway.broker.core.model.outcomes import UNCERTAIN
from gateway.broker.core.model.presence import PROMPT_MS, RESTATED, RETURN_MS, Absence, Note, Presence
from gateway.broker.core.model.rhythm import Rhythm
from gateway.broker.machines import sources
from gateway.broker.report.ledger import Ledger
from gateway.broker.report.records import ALL, key_of_note
from gateway.broker.report.state import NEVER, PRESENCE_KEY, Previous
from gateway.broker.report.traffic import WRITE_MS_PER_BYTE
from gateway.common.status.report import CONNECTION, GATEWAY_DOWN


@final
class PresenceRecords:
    """The ``listeners`` get each note as it is recorded."""

    def __init__(self, ledger: Ledger) -> None:
        self.listeners: list[Callable[[Note], None]] = []
        self._ledger, self._row = ledger, ledger.stored_presence
        self._write_at = 0  # monotonic ms; a large row is written less often
        self._presences = ledger.port.presences
        self._cut_off = set(ledger.state.stopped_sources)  # the last stop has cost them messages

    # What the services ask

    def absences(self) -> list[Absence]:
        """Return the sources that are lost now."""
        return self._presences.unknown(NEVER, self._ledger.utc(), are_lost=True)

    def waiting(self, until: int) -> list[Absence]:
        """Return the other sources that are not known until then, such as a logger between two batches."""
        return self._presences.unknown(until, self._ledger.utc(), are_lost=False)

    def awaited_since(self) -> int:
        return self._presences.awaited_since(self._ledger.utc())

    def heard(self) -> list[str]:
        """Return the sources that are not lost, or have such a device."""
        utc = self._ledger.utc()
        return [presence.source for presence in self._presences.all() if not presence.is_lost(utc)]

    def device_of(self, source: str, name: str) -> str:
        """Return the device with which a value's name begins, or ""."""
        devices = self._presences.by_source.get(source, {})
        while name and name not in devices:
            name = name.rpartition("/")[0]
        return name

    def devices_by_topic(self) -> dict[str, list[str]]:
        by_source = self._presences.by_source
        return {topic: sorted(filter(None, own)) for topic, own in by_source.items() if None not in own}

    # What they tell

    def declare(self, silences_ms: dict[str, int]) -> None:
        self._presences.declare(silences_ms)

    def plc_answers(self, topic: str, at: int, has_lost_nothing: bool = False) -> None:
        """``at`` is monotonic ms. After an interruption, the PLC's input must have published all its values."""
        port, presences = self._ledger.port, self._presences
        utc = at + port.offset_ms()
        presence = presences.of(port.stored_source(topic), None, utc)
        carrier = presence.carrier if presence.carrier and presence.is_carried() else port.new_carrier(at)
        presence.may_hold, presence.arrived, carrier.answered_at = False, utc, at
        presences.hear(presence, carrier, utc, utc)
        if has_lost_nothing and (note := presence.unconfirmed):
            presences.note_filled(presence, note.first, note.last)
        presences.confirm(presence, utc)

    def plc_restates(self, topic: str, gap_end: int) -> None:
        """After a gap, a PLC's input reads all its values again. Only the end of an interruption can tell so."""
        source, utc = self._ledger.port.stored_source(topic), max(self._ledger.utc(), gap_end + 1)
        for cause in (CONNECTION, RESTATED):
            self._record(Note(source, None, cause, utc, utc))

    def plc_is_down(self, topic: str, answered_at: int) -> None:
        port = self._ledger.port
        for presence in self._presences.by_source.get(port.stored_source(topic), {}).values():
            self._presences.end(presence, CONNECTION, answered_at + port.offset_ms())

    def expect(self, source: str, since: int) -> None:
        """Add a source of the last run, in case that a crash has come before its first save."""
        if source not in self._presences.by_source:
            self._expect(source, None, since)

    def end(self, is_ended: Callable[[str], bool], cause: str) -> None:
        for presence in self._matching(is_ended):
            self._presences.end(presence, cause, self._ledger.utc())

    def retire(self, is_retired: Callable[[str], bool]) -> None:
        """Forget the sources that will not return. Their interruptions end now."""
        for presence in self._matching(is_retired):
            self._presences.forget(presence, self._ledger.utc())

    def follow_replacements(self) -> None:
        """Forget each source whose values are now stored under another, since it is heard under that name."""

        def is_moved(source: str) -> bool:
            topic = source.replace("/+/", "/NDATA/").removesuffix("/#") if sources.node_of(source) else source
            return self._ledger.port.stored_source(topic) != source

        self.retire(is_moved)

    def _matching(self, is_wanted: Callable[[str], bool]) -> list[Presence]:
        return [presence for presence in self._presences.all() if is_wanted(presence.source)]

    # The records

    def collect(self) -> None:
        for note in self._presences.take_notes():
            self._record(note)
            for listener in self.listeners:
                listener(note)
            if note.source in self._cut_off and note.cause == CONNECTION:
                self._prolong_gap(note.source, note.last)
                self._cut_off.remove(note.source)

    def _prolong_gap(self, source: str, until: int) -> bool:
        """The gap of a stop lasts until its source is back. Return False if it takes too long."""
        started = self._presences.started
        if is_in_time := started <= until <= started + RETURN_MS:
            self._ledger.pending.add((ALL, source, GATEWAY_DOWN, UNCERTAIN), started, until)
        return is_in_time

    def _record(self, note: Note) -> None:
        self._ledger.pending.add(key_of_note(note.source, note.device, note.cause), note.first, note.last)

    def stopping(self, cut_off: set[str]) -> None:
        """``cut_off`` are the sources that lose messages by this stop. Open interruptions must outlast a rollback."""
        ledger = self._ledger
        still_away = {source for source in self._cut_off if self._prolong_gap(source, ledger.utc())}
        ledger.state.stopped_sources = sorted(cut_off | still_away)
        for absence in self.absences():
            self._record(Note(*absence, max(ledger.utc(), absence.since)))

    def save(self) -> None:
        """Bring the state up to date, and hand a changed row to the archive."""
        ledger, state, utc = self._ledger, self._ledger.state, self._ledger.utc()
        state.absences, state.behind, entries = self.absences(), [], []
        for one in self._presences.all():
            margin_ms = max(one.timeout_ms(), PROMPT_MS)
            entries.append(
                (one.source, one.device, one.rhythm.sure_pause(), one.rhythm.is_proven(), one.has_visited, margin_ms)
            )
            is_behind = one.known_until() < utc - (0 if ledger.port.is_stopping() else margin_ms)
            if is_behind and not one.is_lost(utc):
                state.behind.append(Absence(one.source, one.device, CONNECTION, one.known_until()))
        row = zlib.compress(json.dumps(entries, separators=(",", ":")).encode(), 3) if entries else b""
        if row != self._row and (ledger.port.is_stopping() or ledger.now() >= self._write_at):
            self._write_at = ledger.now() + WRITE_MS_PER_BYTE * len(row)
            self._row, ledger.archive.changes[PRESENCE_KEY] = row, row or None

    def resume(self, saved: int, previous: Previous) -> None:
        """A stop ends every presence. If a release without this record has run last, the row is out of date."""
        ledger, state, presences = self._ledger, self._ledger.state, self._presences
        presences.started, state.stopped_sources = ledger.utc(), []
        entries: list[tuple[str, str | None, int, bool, bool, int]] = []
        with contextlib.suppress(ValueError, zlib.error):
            entries = json.loads(zlib.decompress(self._row)) if state.presence_since else []
        for source, device, pause, repeats, has_visited, margin_ms in entries:
            presence = self._expect(source, device, saved - margin_ms if previous.crashed else saved)
            presence.rhythm, presence.has_visited = Rhythm(pause, repeats), has_visited
        for absence in state.behind:
            self._expect(absence.source, absence.device, absence.since)
        for absence in state.absences:
            self._expect(absence.source, absence.device, absence.since).ended_by = absence.cause
        self.retire(lambda source: source.endswith("#") and not sources.node_of(source))  # a filter is never heard
        self.follow_replacements()
        if previous.crashed or (previous.alive and not state.presence_since):
            presences.unrecorded_since = saved
        state.presence_since = state.presence_since or presences.started

    def _expect(self, source: str, device: str | None, since: int) -> Presence:
        presence, started = self._presences.of(source, device, 0), self._presences.started
        presence.ended_by, presence.settled, presence.arrived = GATEWAY_DOWN, min(since, started), started + RETURN_MS
        return presence
