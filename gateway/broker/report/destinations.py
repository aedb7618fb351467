"""Track the destinations: their lifetimes, and the periods in which they miss messages without any drop.

A destination misses messages while it has no session or subscription, or while the ACL denies it a topic. Such a gap
stays in ``Destination.missing`` until it ends, and then becomes a record. A "sid" is the stored id of a session.

A "restriction" is a text that describes how the ACL limits a subscription: "" for not at all, or REVOKED. The one that
a subscription has when it is first seen is accepted as intended. Any other, except "", opens a gap.
"""

from collections.abc import Callable
from typing import Final, NamedTuple, final

from gateway.broker.core.model.outcomes import JOIN_MS, LATE_MS, UNCERTAIN, Ended
from gateway.broker.features.outcome_port import REVOKED, OutcomePort, Subscriber, permitted
from gateway.broker.machines import sources
from gateway.broker.report.records import Key, RecordedStep
from gateway.broker.report.state import RESUBSCRIBE_MS, Destination, OpenGap, Taken, pack
from gateway.common.auth.policy import HEALTH_ID
from gateway.common.base.acl import covers
from gateway.common.base.destinations import DEAD_LETTERS, SERVICE, SPARKPLUG_HOST, kind_of, misses_nothing_while_away
from gateway.common.base.store_batch import ORPHAN_PREFIX
from gateway.common.base.topics import SHARE
from gateway.common.status.drop_reasons import ACL, DAMAGED, SESSION_END
from gateway.common.status.report import ENGINE, NO_RECORDS, NO_SESSION, REMOVED, UNSUBSCRIBED

TOPICS_MAX: Final = 8  # filters of one destination; more are replaced by their common prefix
RESTRICTIONS_MAX: Final = 32  # likewise
TAKEN_MAX: Final = 256  # likewise
FORMER_MAX: Final = 32  # subscriptions that have ended; older ones no longer prove that a source was collected
REMOVAL_MS: Final = 10_000  # between the steps of removing a collector: its user, its settings and its session
CAUGHT_UP_MS: Final = 10_000  # for which a reader of an engine must have no backlog


class _CaughtUp(NamedTuple):
    """From when to when a reader of an engine was seen without a backlog."""

    first: int
    last: int


@final
class Destinations:
    """``changes`` collects the rows that the owner must write, and ``add_gap`` gets each gap that has ended.

    ``backdate`` turns the time from which a filter's messages are missed into the arrival time of the first of them.

    ``on_subscribed`` gets each filter that a destination begins to take, so that inputs can repeat their values.
    ``ignored`` has the client ids that an operator has taken out of the verdict. The main entry is ``check``.
    """

    def __init__(
        self,
        port: OutcomePort,
        stored: dict[int, Destination],
        next_id: int,
        add_gap: Callable[[Key, int, int], None],
        backdate: Callable[[str, int], int],
        ignored: set[str],
        on_subscribed: Callable[[str], None],
    ) -> None:
        self.forgotten = 0  # the highest id of a deleted destination that was not ignored
        self.active: dict[int, int] = {}  # by id: when a message was last counted
        self.on_first_session: Callable[[Destination, int], None] = lambda destination, sid: None
        self._ignored = ignored
        self._caught_up: dict[int, _CaughtUp] = {}  # by sid
        self._readers: set[int] = set()  # the sids that read from an engine
        self._started = 0  # the previous run's last clock stamp
        self.by_id = stored
        self.by_sid: dict[int, Destination] = {}  # those that have a session
        self.next_id = max(next_id, max(stored, default=0) + 1)
        self.changes: dict[str, bytes | None] = {}
        self._port = port
        self._add_gap = add_gap
        self._backdate = backdate
        self._on_subscribed = on_subscribed
        self._checked: dict[int, int] = {}  # by sid: the hash of the session when it was last compared
        self._ended = {destination.name: destination for destination in stored.values() if destination.end}  # by name
        self._rows = {destination.id: pack(destination) for destination in stored.values()}  # by id, as last stored

    def resume(self, ended: list[Ended], alive: int, since: int, damaged: bool) -> None:
        """Match the stored destinations with the sessions at start-up. Unknown ones have existed from ``since``.

        ``ended`` has the sessions that have ended during this start, and ``alive`` is the previous run's last clock
        stamp. ``damaged`` says that the store has lost rows, which explains a missing subscription.
        """
        self._started = alive
        names = {other.sid: other.name for other in ended}
        names |= {sid: found.name for sid in self._port.sids() if (found := self._port.subscriber(sid)) is not None}
        sids = {name: sid for sid, name in names.items()}
        gone = []
        for destination in [other for other in self.by_id.values() if not other.end]:
            # A session whose row was lost has a placeholder name, so only its sid identifies it.
            sid = (
                destination.sid
                if names.get(destination.sid, "").startswith(ORPHAN_PREFIX)
                else sids.get(destination.name)
            )
            if sid is None:
                gone.append(destination)
            else:
                destination.sid, self.by_sid[sid] = sid, destination
        for destination in gone:  # only now are the services known, whose backlogs backdate a gap
            self._end(destination, alive)
        for sid, destination in self.by_sid.items():
            found = self._port.subscriber(sid)
            for filter in () if found is None else destination.restrictions.keys() - _restrictions(found).keys():
                destination.missing.setdefault(
                    filter, OpenGap(DAMAGED if damaged else NO_RECORDS, self._backdate(filter, alive))
                )
        for sid in names.keys() - self.by_sid.keys():
            self.check(sid, since)

    def of(self, sid: int, now: int) -> Destination | None:
        """Return the destination of a session that has had traffic, registering it if need be; None if it is none."""
        if sid not in self.by_sid:
            self.check(sid, now, True)
        return self.by_sid.get(sid)

    def check_again(self, sid: int, now: int) -> None:
        """Look for a rename or another user. A change of subscriptions or rights leads to ``check`` by itself."""
        session, destination = self._port.session(sid), self.by_sid.get(sid)
        if session is not None and destination is not None and len(session.subscriptions) > TAKEN_MAX:
            is_same = (destination.name, destination.user) == (session.client_id, session.user)
            if is_same and not destination.missing:
                return  # it has too many subscriptions to be compared each second
        self.check(sid, now)

    def check(self, sid: int, now: int, has_traffic: bool = False) -> None:
        """Compare a destination with its session, and open or close its gaps."""
        found = self._port.subscriber(sid)
        if found is None or not _is_destination(found.name) or found.name.startswith(ORPHAN_PREFIX):
            return
        destination = self.by_sid.get(sid)
        if destination is None and not found.filters and not has_traffic:
            return
        roles = found.declared, self._port.is_collector(found.name), found.name in self._ignored
        digest = hash((found.name, found.user, found.qos, roles, *found.filters.items()))
        if destination is not None and not destination.missing and self._checked.get(sid) == digest:
            return
        self._checked[sid] = digest
        if self._port.reads_engine(sid):
            self._readers.add(sid)
        destination = destination or self._begin(sid, found.name, now, found.declared)
        destination.name, destination.user, destination.declared = found.name, found.user, found.declared
        destination.note_subscription(found.qos, reads_engine=sid in self._readers)
        if destination.is_ignored(self._ignored):
            self._port.state.ignored.add(sid)
        else:
            self._port.state.ignored.discard(sid)
        for filter in _follow_subscriptions(destination, found, now):
            self._on_subscribed(filter)
        self._add_topics(destination, list(found.filters))
        current = _restrictions(found)
        # The session has a new filter. Its former ones then count as replaced on purpose, and their gaps end.
        reconfigured = bool(current.keys() - destination.restrictions.keys() - destination.missing.keys())
        was_missing = set(destination.missing)
        for source in list(destination.missing):
            restored = source in current and current[source] in ("", destination.restrictions.get(source))
            if restored or (reconfigured and source not in current):
                self._close(destination, source, now)
        for filter, restriction in current.items():
            accepted = destination.restrictions.get(
                filter, "" if filter in destination.missing or restriction == REVOKED else restriction
            )
            if restriction not in ("", accepted):
                if filter not in destination.missing:
                    destination.missing[filter] = OpenGap(ACL, self._denied_since(destination, filter, now))
                current[filter] = accepted
        self._follow_declaration(destination, found, current, was_missing - destination.missing.keys(), now)
        self._follow_removal(destination, now)
        # A withdrawn subscription keeps its entry, so that it can be recognised as restored.
        destination.restrictions = {
            source: destination.restrictions.get(source, "") for source in destination.missing
        } | current
        self._save(destination)

    def _follow_declaration(
        self, destination: Destination, found: Subscriber, current: dict[str, str], replaced: set[str], now: int
    ) -> None:
        """Keep a gap open while a collector has given up a subscription to a topic that is declared for it."""
        declared = self._port.declared_topics(destination.sid) if found.declared else []
        lacking = [topic for topic in declared if not any(covers(own, topic) for own in found.filters)]
        for filter in destination.restrictions.keys() - current.keys() - replaced:
            needed = any(sources.concerns(filter, topic) for topic in lacking)
            if needed and not any(covers(own, filter) for own in found.filters):
                if filter not in destination.missing:
                    destination.missing[filter] = OpenGap(UNSUBSCRIBED, self._backdate(filter, now))
            elif filter in destination.missing and destination.missing[filter].cause == UNSUBSCRIBED:
                self._close(destination, filter, now)

    def _follow_removal(self, destination: Destination, now: int) -> None:
        """Give their own cause to the gaps that the removal of a collector opens, until it is added again."""
        was_collector, destination.collector = destination.collector, self._port.is_collector(destination.name)
        if destination.collector:
            destination.removed = 0
        elif was_collector:
            destination.removed = now
        for source, (cause, since) in list(destination.missing.items()):
            if cause == REMOVED and destination.collector:
                self._close(destination, source, now)
                destination.missing[source] = OpenGap(ACL, now)
            elif destination.removed and abs(since - destination.removed) <= REMOVAL_MS:
                destination.missing[source] = OpenGap(REMOVED, since)

    def follow_engine(self, sid: int, behind: Callable[[], bool], now: int) -> None:
        """Note since when an engine may hold a session's messages, which are lost if it stops reading from there."""
        if (destination := self.by_sid.get(sid)) is None:
            return
        if not self._port.reads_engine(sid):
            if not destination.behind and sid not in self._readers:  # nothing changes
                return
            self._leave_engine(destination, ENGINE, now)
        elif behind():
            self._readers.add(sid)
            destination.behind = self.unread_since(destination, now)
            self._caught_up.pop(sid, None)
        else:
            self._readers.add(sid)
            since = self._caught_up[sid].first if sid in self._caught_up else now
            self._caught_up[sid] = _CaughtUp(since, now)
            if now - since >= CAUGHT_UP_MS:
                destination.behind = 0
        destination.local = destination.local and sid not in self._readers
        self._save(destination)

    def unread_since(self, destination: Destination, now: int) -> int:
        """Return the earliest arrival time of a message that an engine may hold for one of its readers."""
        if destination.behind:
            return destination.behind
        caught_up = self._caught_up.get(destination.sid)
        seen = min(self._started if caught_up is None else caught_up.last, now)
        earliest = min([seen - LATE_MS, *(self._backdate(topic, now) for topic in destination.topics)])
        return max(earliest, destination.start, 1)

    def _denied_since(self, destination: Destination, filter: str, now: int) -> int:
        """The ACL also applies to the backlog in an engine, when that is read."""
        return min(self._backdate(filter, now), destination.behind or now)

    def _leave_engine(self, destination: Destination, cause: str, now: int) -> None:
        """Record as a gap what an engine may still hold for a destination that no longer reads from it."""
        if destination.behind:
            self._add_gap(
                (destination.id, sources.common(destination.topics), cause, UNCERTAIN), destination.behind, now
            )
        destination.behind = 0
        self._readers.discard(destination.sid)
        self._caught_up.pop(destination.sid, None)

    def lesser(self) -> list[tuple[frozenset[int], int]]:
        """Return the destinations whose records lose detail first; see ``Archive.shrink``."""
        everyone = self.by_id.values()
        ignored = frozenset(destination.id for destination in everyone if destination.is_ignored(self._ignored))
        undeclared = frozenset(
            destination.id for destination in everyone if not destination.declared and destination.kind == "session"
        )
        return [(ignored, 0), (undeclared if len(undeclared) < len(everyone) else frozenset(), 1)]

    def withdrawn(self, sid: int, filter: str, now: int) -> None:
        """Open a gap for a subscription that the ACL has ended. It lasts until the client subscribes again."""
        if (destination := self.by_sid.get(sid)) is not None:
            since = (
                destination.missing[filter].since
                if filter in destination.missing
                else self._denied_since(destination, filter, now)
            )
            destination.missing[filter] = OpenGap(ACL, since)
            self._save(destination)

    def refused(self, sid: int, filter: str, now: int) -> None:
        """Open a gap if the ACL refuses a destination a subscription that it has had, perhaps in an earlier session."""
        destination = self.by_sid.get(sid)
        if destination is not None and filter in destination.topics and filter not in destination.missing:
            self.withdrawn(sid, filter, now)

    def find_ended(self, ended: Ended) -> None:
        """Register a session that has ended before it was seen, so that its losses have a destination."""
        filters = [filter for filter in ended.filters if not filter.startswith(SHARE)]
        if ended.sid not in self.by_sid and filters and _is_destination(ended.name):
            self._add_topics(self._begin(ended.sid, ended.name, ended.utc_ms, False), filters)

    def end(self, ended: Ended, appended: int) -> None:
        """``appended`` is when an engine last took a message. A reader may have ended before its backlog was seen."""
        self._checked.pop(ended.sid, None)
        self._port.state.ignored.discard(ended.sid)
        if (destination := self.by_sid.pop(ended.sid, None)) is not None:
            if ended.sid in self._readers and appended >= (since := self.unread_since(destination, ended.utc_ms)):
                destination.behind = since
            if destination.kind in ("uplink", SPARKPLUG_HOST):  # their sessions last as long as their settings
                destination.removed = ended.utc_ms
            self._end(destination, ended.utc_ms)

    def end_earlier(self, destination: Destination, utc_ms: int) -> None:
        if destination.end:
            destination.end = min(destination.end, max(utc_ms, destination.start, 1))
            self._save(destination)

    def check_ended(self, now: int) -> None:
        """Close the gaps of former collectors that have a session again, or are no longer declared."""
        for destination in self._ended.values():
            if destination.missing and not self._port.lacks_session(destination.name):
                self._close_all(destination, now)
                self._save(destination)
            if destination.collector and not self._port.is_collector(destination.name):
                destination.collector, destination.removed = False, now
                self._save(destination)
            elif destination.removed and destination.kind == "session" and self._port.is_collector(destination.name):
                # It was added again, and has no session yet: only the time from now on counts against it.
                self._add_gap(
                    (destination.id, sources.common(destination.topics), REMOVED, UNCERTAIN),
                    destination.end,
                    max(now, destination.end),
                )
                destination.collector, destination.removed, destination.end = True, 0, max(now, destination.end)
                if self._port.lacks_session(destination.name):
                    destination.missing[sources.common(destination.topics)] = OpenGap(NO_SESSION, destination.end)
                self._save(destination)

    def forget(self, before: int, most_bytes: int) -> int:
        """Delete the destinations that ended before a time, and the oldest beyond a size. Their gaps remain.

        Return the size of the rest.
        """
        size = sum(len(self._rows[other.id]) for other in self._ended.values())
        for destination in sorted(self._ended.values(), key=lambda other: not other.is_ignored(self._ignored)):
            if not destination.missing and (destination.end < before or size > most_bytes):
                self.forgotten = max(self.forgotten, 0 if destination.is_ignored(self._ignored) else destination.id)
                self.active.pop(destination.id, None)
                size -= len(self._rows.pop(destination.id))
                del self._ended[destination.name], self.by_id[destination.id]
                self.changes[destination.key] = None
        return size

    def clock_restarted(self, latest: int, now: int) -> None:
        """End the open gaps at the latest time of the previous run, and continue them by a clock that may be behind."""
        for destination in self.by_id.values():
            destination.start = min(destination.start, now)
            destination.taken = [
                own if own.last else own._replace(first=min(own.first, now)) for own in destination.taken
            ]
            if now < latest:
                for source, (cause, _) in list(destination.missing.items()):
                    self._close(destination, source, latest)
                    destination.missing[source] = OpenGap(cause, now)
            self._save(destination)

    def step(self, step: RecordedStep) -> None:
        """Move the times. What was open before this clock was in use must also cover all its times after the step."""

        def moved(since: int) -> int:
            earliest, _ = step.range(since, since)
            return min(earliest, max(since, step.first) + step.ms)

        def moved_end(end: int) -> int:
            _, latest = step.range(end, end)
            return latest if end else 0  # 0 = it has not ended

        for destination in self.by_id.values():
            if destination.start and not 0 < destination.end < step.first:
                destination.start = moved(destination.start)
            destination.behind = destination.behind and moved(destination.behind)
            destination.taken = [
                own._replace(
                    first=own.first if not own.first or 0 < own.last < step.first else moved(own.first),
                    last=moved_end(own.last),
                )
                for own in destination.taken
            ]
            destination.end = moved_end(destination.end)
            for source, (cause, since) in list(destination.missing.items()):
                # After a step back, the gap's end may fall before the part that precedes this clock: record that part.
                if step.ms < 0 and since <= step.earlier_last:
                    if since < step.first:
                        self._close(destination, source, min(step.first, step.earlier_last))
                elif step.ms < 0 and since < step.first - JOIN_MS:
                    self._close(destination, source, step.first)
                destination.missing[source] = OpenGap(cause, moved(since))
            self._save(destination)

    def rows(self) -> dict[str, bytes]:
        return {self.by_id[id].key: data for id, data in self._rows.items()}

    def _begin(self, sid: int, name: str, now: int, declared: bool) -> Destination:
        """Give a new session its destination. One that had ended under this name continues, usually after a gap."""
        destination = self._ended.pop(name, None)
        if destination is None:
            destination = self.by_id[self.next_id] = Destination(self.next_id, name, now)
            self.next_id += 1
            self.on_first_session(destination, sid)
        else:
            since = min([destination.end, now, *(since for _, since in destination.missing.values())])
            idle = self.active.get(destination.id, 0) < since - JOIN_MS
            is_clean_start = not declared and idle and now - since <= RESUBSCRIBE_MS
            if not is_clean_start and not misses_nothing_while_away(name):
                cause = REMOVED if destination.removed else NO_SESSION
                self._add_gap(
                    (destination.id, sources.common(destination.topics), cause, UNCERTAIN),
                    since,
                    max(now, destination.end),
                )
                for filter in destination.topics:  # it has missed what the inputs sent meanwhile
                    self._on_subscribed(filter)
            destination.end, destination.removed, destination.missing = 0, 0, {}
        destination.sid, self.by_sid[sid] = sid, destination
        if self._port.reads_engine(sid):
            self._caught_up[sid] = _CaughtUp(now, now)
        return destination

    def _end(self, destination: Destination, now: int) -> None:
        """Note that a destination's session has ended. A declared collector gets an open gap until it has one again."""
        self._leave_engine(destination, SESSION_END, now)
        self._follow_removal(destination, now)
        has_removal_gap = any(gap.cause == REMOVED for gap in destination.missing.values())
        if now - destination.removed > REMOVAL_MS and not has_removal_gap:
            destination.removed = 0  # it has gone on as an undeclared subscriber
        now = self._close_all(destination, now)
        source = sources.common(destination.topics)
        since = min((self._backdate(topic, now) for topic in destination.topics), default=now)
        if self._port.lacks_session(destination.name):
            destination.missing[source] = OpenGap(NO_SESSION, since)
        elif since < now - JOIN_MS and destination.kind != SERVICE:
            self._add_gap((destination.id, source, NO_SESSION, UNCERTAIN), max(since, destination.start), now)
        destination.end, destination.sid, destination.restrictions = max(now, 1), 0, {}
        former = self._ended.pop(destination.name, None)  # a session was renamed to the name of one that had ended
        if former is not None:
            del self.by_id[former.id], self._rows[former.id]
            self.changes[former.key] = None
        self._ended[destination.name] = destination
        self._save(destination)

    def _close_all(self, destination: Destination, now: int) -> int:
        """Close the gaps of a destination that is gone. Return its end: the start of a gap that has just begun."""
        end = now
        for source, (_, since) in list(destination.missing.items()):
            if 0 <= now - since <= REMOVAL_MS:
                end = min(end, destination.missing.pop(source).since)
            else:
                self._close(destination, source, now)
        return end

    def _close(self, destination: Destination, source: str, now: int) -> None:
        cause, since = destination.missing.pop(source)
        self._add_gap((destination.id, source, cause, UNCERTAIN), since, now)

    def _add_topics(self, destination: Destination, filters: list[str]) -> None:
        new = [filter for filter in filters if not any(covers(known, filter) for known in destination.topics)]
        destination.topics = (
            destination.topics + new
            if len(destination.topics) + len(new) <= TOPICS_MAX
            else [sources.common(destination.topics + new)]
        )

    def _save(self, destination: Destination) -> None:
        data = pack(destination)
        if data != self._rows.get(destination.id):
            self._rows[destination.id] = self.changes[destination.key] = data


def _follow_subscriptions(destination: Destination, found: Subscriber, now: int) -> list[str]:
    """Note when each subscription begins and ends, and return the new filters.

    An old record lists all filters that there ever were, without their times.
    """
    present = dict.fromkeys(part for filter in found.filters for part in permitted(found.rights, filter))
    if len(present) > TAKEN_MAX:
        present = {(sources.common(filter for filter, _ in present), ()): None}
    taken = []
    for own in destination.taken or map(Taken, destination.topics):
        if (own.filter, own.denied) in present and (not own.last or 0 <= now - own.last <= RESUBSCRIBE_MS):
            del present[own.filter, own.denied]
            taken.append(own._replace(last=0))
        else:
            taken.append(own._replace(last=own.last or max(now, 1)))
    taken += [Taken(filter, denied, 0 if now == destination.start else now) for filter, denied in present]
    former = sorted((own for own in taken if own.last), key=lambda own: own.last)
    destination.taken = former[-FORMER_MAX:] + [own for own in taken if not own.last]
    return [filter for filter, _ in present]


def _is_destination(client_id: str) -> bool:
    """Nobody expects messages from the dead letters, or from the session of an update's health check."""
    return kind_of(client_id) != DEAD_LETTERS and client_id != HEALTH_ID


def _restrictions(found: Subscriber) -> dict[str, str]:
    if len(found.filters) <= RESTRICTIONS_MAX:
        return found.filters
    return {sources.common(found.filters): "".join(sorted(set(found.filters.values())))}
