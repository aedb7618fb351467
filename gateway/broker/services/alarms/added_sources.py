"""Learn the topics of the sources, and notice when no destination takes their data.

The history keeps such messages. While they arrive, the source has a problem. When that ends, they become a gap of the
destinations that now take the source, which a resend fills. Times are UTC ms.

An added source is known by its login. Any other machine is known by its topics, once it sends what nobody reads.
"""

import contextlib
import json
from collections.abc import Callable, Iterable, Iterator
from typing import Final, final

from gateway.broker.core.model.publishers import NO_LOGIN, NOT_ADDED, Presented
from gateway.broker.core.model.traffic import NAME_CHARS_MAX, source_name, wider
from gateway.broker.features.bridge_port import BridgePort
from gateway.broker.features.source_port import SourcePort
from gateway.broker.services.alarms import lost_topics, moves
from gateway.broker.services.alarms.takers import Takers
from gateway.broker.services.base import Context
from gateway.broker.services.report.known_sources import (
    MACHINE_PREFIX,
    RETIRED_PREFIX,
    SOURCE_PREFIX,
    KnownSource,
    KnownTopic,
    Move,
    machine_in,
    stored_sources,
)
from gateway.broker.services.report.recorder import Recorder
from gateway.broker.services.report.sources import node_of, topics_text
from gateway.broker.services.report.traffic_summary import machine_of
from gateway.common.problems import catalogue
from gateway.common.problems.problem import Found
from gateway.common.settings.groups.input import USER_PREFIX
from gateway.common.util.safe_csv import utc_text

CERTIFICATES_KEY: Final = "client certificates"
TOPICS_MAX: Final = 500  # of a source; a few more stand for their parent topics
ALL_TOPICS_MAX: Final = 10_000
WIDER_MAX: Final = 20
MACHINES_MAX: Final = 200  # that were not added; further ones count as one, under the filter "#"
MACHINE_FORGET_MS: Final = 86_400_000  # after its last message, unless its data is lost or ignored
RETIRED_MAX: Final = 1000  # the oldest are forgotten
FORGET_MS: Final = 400 * 86_400_000  # a topic that was silent for so long
SAVE_MS: Final = 600_000  # between two writes of new topics or of missed messages
REFRESH_MS: Final = 86_400_000  # and of the times alone
STEP: Final = 500  # topics between two pauses for traffic
TOPICS_NAMED: Final = 3


@final
class AddedSources:
    def __init__(self, context: Context, recorder: Recorder, takers: Takers) -> None:
        self._context, self._recorder, self.takers = context, recorder, takers
        self._port = context.turn.router.port(SourcePort)
        self._moves = moves.MoveWatch(recorder, takers)
        rows = context.take_rows(SOURCE_PREFIX)
        self.known = stored_sources(rows.items())
        self.lost_since: dict[str, int] = {}  # by topic, as of the last check
        self._lost: dict[str, dict[str, KnownTopic]] = {}  # by the source's name, for devices only
        self.losing: list[str] = []  # the logins of those
        self._of_moves: list[Found] = []
        self._topic_count = 0
        self._looked_at = self._started = context.turn.now()  # monotonic, like the next two
        self._saved_at = {login: self._started for login in self.known if machine_in(login)}
        self._save_at: dict[str, int] = {}
        self._offset_ms = recorder.offset_ms()
        with contextlib.suppress(KeyError, ValueError, TypeError, AttributeError):
            for user, (not_after, host) in json.loads(context.take_rows(CERTIFICATES_KEY)[CERTIFICATES_KEY]).items():
                self._port.publishers.certificates.setdefault(user, Presented(not_after, host))
        self._saved_certificates = dict(self._port.publishers.certificates)
        if recorder.follows_crash:
            self._note_crash()

    def _note_crash(self) -> None:
        """The stored count of missed messages is too low, so a resend would close their gap although some are lost."""
        for source in self.known.values():
            for name, topic in source.topics.items():
                if topic.is_lost:
                    self._recorder.source_lost_in_crash(name)

    # Learning

    def listen(self) -> Iterator[None]:
        """Take the core's counts. Call it also before new settings apply. Traffic may pass at each yield."""
        self._follow_clock()
        since = self._looked_at + self._offset_ms
        self._looked_at = self._context.turn.now()
        self._topic_count = sum(len(source.topics) for source in self.known.values())
        work = 0
        for login, counts in list(self._port.publishers.by_login.items()):
            if not counts.by_topic:
                continue
            by_topic, counts.by_topic = counts.by_topic, {}
            if login == NOT_ADDED:
                yield from self._listen_to_others(by_topic, since)
                continue
            source = self.known.get(login)
            if source is None or source.retired:
                source = self.known[login] = KnownSource()
            source.host = counts.peer.rpartition(":")[0]
            now = self._context.utc()
            if _is_device(login) and (new_topics := self._new_topics(source, by_topic, now)):
                self._moves.begin(source, new_topics, since, now)
            for topic, count in by_topic.items():
                if login != NO_LOGIN or self._recorder.traffic.live.is_expected(topic):
                    self._note(login, source, topic, count, since, now)
                work += 1
                if work % STEP == 0:
                    yield
            self._save_within(login, REFRESH_MS)

    def _listen_to_others(self, by_topic: dict[str, int], since: int) -> Iterator[None]:
        now, machines = self._context.utc(), sum(1 for login in self.known if machine_in(login))
        for work, (topic, count) in enumerate(by_topic.items(), 1):
            name = source_name(topic)
            if machine := name and machine_of(name):
                login = MACHINE_PREFIX + machine
                if login not in self.known and (machines >= MACHINES_MAX or len(machine) > NAME_CHARS_MAX):
                    login = MACHINE_PREFIX + "#"
                machines += login not in self.known
                source = self.known.setdefault(login, KnownSource())
                is_read = not self.takers.takes(name) and self._port.has_subscriber(topic)
                self._note(login, source, topic, 0 if is_read else count, since, now)
            if work % STEP == 0:
                yield

    def _new_topics(self, source: KnownSource, topics: Iterable[str], now: int) -> list[str]:
        """Return those that the source has not sent before, or to which it returns, unless that undoes a move."""
        newest = max((known.first for known in source.topics.values() if known.pause), default=0)
        awaited = {move.former for own in source.moves.values() for move in own.values()}
        found = []
        for name in filter(None, map(source_name, topics)) if newest else ():
            known = source.topics.get(name)
            if known is None:
                if self._within_limits(source, name) == name:
                    found.append(name)
            elif not known.is_ignored and name not in awaited and lost_topics.is_revived(known, newest, now):
                found.append(name)
        return found[:TOPICS_MAX]

    def _note(self, login: str, source: KnownSource, topic: str, count: int, since: int, now: int) -> None:
        if not (name := source_name(topic)):
            return
        if name not in source.topics:
            name = self._within_limits(source, name)
        if (known := source.topics.get(name)) is None:
            known = source.topics[name] = KnownTopic(since, now)
            self._topic_count += 1
            self._save_within(login, SAVE_MS)
        elapsed_ms = max(now - known.last, 0)
        if elapsed_ms:
            known.pause, known.last = elapsed_ms, now
        if name in source.moves and not _is_birth(name, topic):
            for destination, move in source.moves[name].items():
                if destination not in self.takers.destinations_of(name):
                    move.missed += count
            self._save_within(login, SAVE_MS)
        if self.takers.takes(name):
            known.was_collected, known.is_ignored = True, False
        elif not count:  # a subscriber that is no destination has got them
            known.missed = known.missed if known.is_lost else 0
        elif not known.is_ignored and not _is_birth(name, topic):
            if not known.missed:
                known.missed_since, known.missed_by = since, now
            known.missed += count
            if known.is_lost:
                self._save_within(login, SAVE_MS)
            elif _is_device(login) and not machine_in(login):
                self._note_unread(known, topic, count, elapsed_ms)

    def _note_unread(self, known: KnownTopic, topic: str, count: int, elapsed_ms: int) -> None:
        if self._port.has_subscriber(topic):
            known.unread = 0
        else:
            known.unread_ms = known.unread_ms + elapsed_ms if known.unread else 0
            known.unread += count

    def _within_limits(self, source: KnownSource, name: str) -> str:
        limit = TOPICS_MAX if self._topic_count < ALL_TOPICS_MAX else 1
        if len(source.topics) < limit and len(name) <= NAME_CHARS_MAX:
            return name
        for rank, filter in enumerate((wider(name, -1), wider(name, 1)), 1):
            if filter in source.topics or len(source.topics) < limit + rank * WIDER_MAX:
                return filter
        return "#"

    def _follow_clock(self) -> None:
        """Move the times of this run by a step of the clock."""
        step_ms = self._recorder.offset_ms() - self._offset_ms
        started = self._started + self._offset_ms
        self._offset_ms += step_ms
        if abs(step_ms) < 1000:
            return
        for source in self.known.values():
            for topic in source.topics.values():
                topic.first, topic.last, topic.missed_since, topic.missed_by = (
                    time + step_ms if time >= started else time
                    for time in (topic.first, topic.last, topic.missed_since, topic.missed_by)
                )
            for move in (move for own in source.moves.values() for move in own.values()):
                move.missed_since, move.missed_by, move.returned = (
                    time + step_ms if time >= started else time
                    for time in (move.missed_since, move.missed_by, move.returned)
                )

    # Judging

    def judge(self) -> Iterator[None]:
        """Work out what ``check`` returns. Traffic may pass at each yield."""
        self.lost_since, self._lost, self.losing, self._of_moves = {}, {}, [], []
        work = 0
        for login, source in list(self.known.items()):
            machine = machine_in(login)
            if machine and self._forget_if_gone(login, source):
                continue
            if login != NO_LOGIN and not machine and not self._port.is_added(login):
                continue
            lost = self._judge(login, source)
            self.lost_since |= {name: topic.missed_since for name, topic in lost.items()}
            if lost and _is_device(login):
                self._lost[node_of(machine) or machine or source.name or login] = lost
                self.losing.append(login)
            if source.moves and self._moves.judge(source, self._context.utc()):
                self._save_within(login, 0)
            if moved := moves.confirmed(source):
                self._of_moves.append(self._problem_of_moves(source.name or login, moved))
            work += len(source.topics)
            if work >= STEP:
                work = 0
                yield

    def _forget_if_gone(self, login: str, source: KnownSource) -> bool:
        """Forget a machine that was not added once it has stopped, unless its data is lost or ignored."""
        now = self._context.utc()
        source.topics = {
            name: topic
            for name, topic in source.topics.items()
            if now - topic.last < MACHINE_FORGET_MS or topic.is_lost or topic.is_ignored
        }
        if not source.topics:
            del self.known[login]
            self._save_at.pop(login, None)
            if self._saved_at.pop(login, None) is not None:
                self._keep(SOURCE_PREFIX + login, None)
        return not source.topics

    def check(self, is_reported: Callable[[str], bool]) -> list[Found]:
        """Return the problems of devices. ``is_reported`` tells whether a declared source's problem covers a topic."""
        self.save(self._context.turn.now())
        uncollected = [_problem(name, lost) for name, lost in self._lost.items() if not all(map(is_reported, lost))]
        return uncollected + self._of_moves

    def _problem_of_moves(self, name: str, moved: dict[str, dict[str, Move]]) -> Found:
        client_ids = {client_id for own in moved.values() for client_id in own}
        start = min(move.missed_since for own in moved.values() for move in own.values())
        return catalogue.DEVICE_MOVED.found(
            name,
            topic=topics_text(list(moved), TOPICS_NAMED),
            destination=", ".join(sorted(map(self.takers.label_of, client_ids))),
            start=utc_text(start),
        )

    def _judge(self, login: str, source: KnownSource) -> dict[str, KnownTopic]:
        """Return the topics whose data is being lost, and record the gaps of those for which that has ended."""
        missed = {name: topic for name, topic in source.topics.items() if topic.missed}
        if not missed:
            return {}
        collected = {name: topic for name, topic in source.topics.items() if self.takers.takes(name)}
        is_grace_over = self._context.turn.now() - self._started >= lost_topics.GRACE_MS
        is_expected = _is_device(login) and is_grace_over and self.takers.has_any()
        now = self._context.utc()
        compared = lost_topics.worth_comparing(collected, missed.values(), now)
        for name, topic in missed.items():
            if login == NO_LOGIN and not self._recorder.traffic.live.is_expected(name):  # no longer declared
                del source.topics[name]
                topic.is_lost = False
                self._save_within(login, 0)
            elif name in collected or lost_topics.has_returned(topic, collected):
                if _is_device(login) and not topic.is_lost:
                    topic.is_lost = bool(lost_topics.replaced_so_far(name, topic, source.topics))
                self._end(source, name, collected)
                self._save_within(login, 0)
            elif machine_in(login) and not lost_topics.keeps_sending(topic):
                continue
            elif not topic.is_lost and (
                topic.was_collected or (is_expected and lost_topics.is_lost(name, topic, compared, now))
            ):
                topic.is_lost = True
                self._save_within(login, 0)
        for name in lost_topics.further_machines(missed, collected) if is_expected else ():
            missed[name].is_lost = missed[name].is_further_machine = True
            self._save_within(login, 0)
        return {name: topic for name, topic in missed.items() if topic.is_lost}

    def _end(self, source: KnownSource, name: str, collected: dict[str, KnownTopic]) -> None:
        """The gap is that of the topic's destinations, or else of those that had collected the source before."""
        topic = source.topics[name]
        if topic.is_lost:
            earlier = [other for other, known in collected.items() if known.first <= topic.missed_since]
            taken = [name] if name in collected else earlier
            retained = self._still_retained(source, name)
            self._recorder.source_uncollected(name, taken, topic.missed_since, topic.last, topic.missed, retained)
            for destination, move in source.moves.get(name, {}).items():
                if any(destination in self.takers.destinations_of(other) for other in taken):
                    move.missed -= topic.missed  # they are in that gap
            self._recorder.on_operator_change()
        topic.forget_missed()

    def _still_retained(self, source: KnownSource, name: str) -> dict[str, int]:
        """Return the arrival times, by topic, of the retained messages among those that were missed under a name."""
        known = source.topics[name]
        return {
            topic: arrived
            for topic, arrived in self._port.retained_arrivals(name).items()
            if known.missed_since <= arrived <= known.last and _counted_name(source, topic) == name
        }

    # What operators do

    def ignore(self, login: str) -> list[str]:
        """Accept that the topics of a source are not needed where they are missing, and return them."""
        source = self.known.get(login, KnownSource())
        moved = moves.confirmed(source)
        source.moves = {}
        ignored = {name: topic for name, topic in source.topics.items() if not self.takers.takes(name)}
        for topic in ignored.values():
            topic.is_ignored = True
            topic.was_collected = False
            topic.forget_missed()
        self._write(login)
        return list({**ignored, **moved})

    def rename(self, login: str, name: str) -> None:
        if login not in self.known or self.known[login].retired:
            self.known[login] = KnownSource()
        self.known[login].name = name
        self._write(login)

    def names(self) -> dict[str, str]:
        """Return the names of the sources that were renamed, by login."""
        return {login: source.name for login, source in self.known.items() if source.name and not source.retired}

    def retire(self, login: str, name: str, filters: list[str]) -> None:
        """Keep only its name and topics, by which the history still finds its values."""
        now, key = self._context.utc(), login or RETIRED_PREFIX + name
        self._port.publishers.by_login.pop(key, None)
        self._port.publishers.certificates.pop(key, None)
        for machine in {MACHINE_PREFIX + machine_of(filter) for filter in filters} & self.known.keys():
            self.known[machine].topics = {}  # the next check forgets it
        self.known[key] = KnownSource(name, "", now, {filter: KnownTopic(now, now) for filter in filters})
        self._write(key)
        gone = [other for other in self.known if other != NO_LOGIN and not self._port.is_added(other)]
        gone = [other for other in gone if not machine_in(other)]
        for other in sorted(gone, key=lambda other: self.known[other].retired)[:-RETIRED_MAX]:
            del self.known[other]
            self._write(other)
            del self._saved_at[other]

    # Saving

    def _save_within(self, login: str, interval_ms: int) -> None:
        due = self._saved_at[login] + interval_ms if login in self._saved_at else 0
        self._save_at[login] = min(due, self._save_at.get(login, due))

    def save(self, due_by: float) -> None:
        """Store the changes that are due by that monotonic time."""
        for login in [login for login, due in self._save_at.items() if due <= due_by]:
            self._write(login)
        if self._saved_certificates != self._port.publishers.certificates:
            self._saved_certificates = dict(self._port.publishers.certificates)
            self._keep(CERTIFICATES_KEY, json.dumps(self._saved_certificates))

    def _write(self, login: str) -> None:
        self._save_at.pop(login, None)
        if machine_in(login) and login not in self._saved_at and not _matters(self.known.get(login)):
            return  # a test message must not cost a write
        self._saved_at[login] = self._context.turn.now()
        if (source := self.known.get(login)) is not None:
            latest = max((topic.last for topic in source.topics.values()), default=0)
            source.topics = {name: topic for name, topic in source.topics.items() if latest - topic.last < FORGET_MS}
        self._keep(SOURCE_PREFIX + login, None if source is None else source.pack())

    def _keep(self, key: str, text: str | None) -> None:
        turn = self._context.turn
        turn.router.port(BridgePort).keep(key, None if text is None else text.encode(), turn.now())
        turn.touch()


def _counted_name(source: KnownSource, topic: str) -> str:
    """Return the name under which ``_within_limits`` has counted a plain topic."""
    return next((name for name in (topic, wider(topic, -1), wider(topic, 1)) if name in source.topics), "#")


def _matters(source: KnownSource | None) -> bool:
    return source is not None and any(topic.is_lost or topic.is_ignored for topic in source.topics.values())


def _is_birth(name: str, topic: str) -> bool:
    return bool(node_of(name)) and topic.split("/")[2].endswith("BIRTH")


def _is_device(login: str) -> bool:
    """Inputs and declared sources get their problem from ``SourceWatch``, also before their first message."""
    return login != NO_LOGIN and not login.startswith(USER_PREFIX)


def _problem(name: str, lost: dict[str, KnownTopic]) -> Found:
    topics = topics_text(list(lost), TOPICS_NAMED)
    start = utc_text(min(topic.missed_since for topic in lost.values()))
    return catalogue.DEVICE_UNCOLLECTED.found(name, topic=topics, start=start)
