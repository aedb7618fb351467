"""Learn which machine publishes which topics, count what no destination takes, and store it. Times are UTC ms.

A device or an input is stored under its login, and any other client or node under a key of its own.
"""

import math
from collections.abc import Container, Iterable, Iterator, Mapping
from functools import partial
from typing import Final, NamedTuple, final

from gateway.broker.core.model.publishers import TopicCounts
from gateway.broker.core.model.traffic import NAME_CHARS_MAX, source_name, wider
from gateway.broker.features.source_port import SourcePort
from gateway.broker.features.state_port import StatePort
from gateway.broker.machines.identity import LASTING_MS, machines_in
from gateway.broker.machines.known_sources import (
    MACHINE_PREFIX,
    NO_LOGIN,
    RETIRED_PREFIX,
    SOURCE_PREFIX,
    UNKNOWN_CLIENT,
    KnownSource,
    KnownTopic,
    is_not_added,
    machine_in,
    source_in_use,
    stored_sources,
)
from gateway.broker.machines.sources import ANY, node_of
from gateway.broker.report.recorder import Recorder
from gateway.broker.services.base import Context
from gateway.broker.services.machine_watch import lost_topics
from gateway.broker.services.machine_watch.clients import ABSENT_MS, ClientPlace, Clients
from gateway.broker.services.machine_watch.moves import MoveWatch
from gateway.broker.services.machine_watch.takers import Takers
from gateway.broker.services.machine_watch.topic_owners import TopicOwners
from gateway.common.base.acl import covers
from gateway.common.settings.groups.input import USER_PREFIX
from gateway.common.status.report import CONNECTION

TOPICS_MAX: Final = 500  # of a source; a few more stand for their parent topics
ALL_TOPICS_MAX: Final = 10_000  # of the sources that were added
OTHER_TOPICS_MAX: Final = 5000  # and of all others
WIDER_MAX: Final = 20  # filters, for each level that is left out
LEVELS_MAX: Final = 8  # of such a filter
OTHERS_MAX: Final = 1000  # sources that were not added; beyond it, only those with an uncollected topic are learnt,
UNCOLLECTED_MAX: Final = 200  # and after so many of them, the further ones count as one, under the filter "#"
OTHER_FORGET_MS: Final = 8 * 86_400_000  # after it was last heard, so that the report of a week can name it
RETIRED_MAX: Final = 1000  # the oldest are forgotten
FORGET_MS: Final = 400 * 86_400_000  # a topic that was silent for so long
SWEEP_MS: Final = 600_000  # between two searches for what can be forgotten
SAVE_MS: Final = 600_000  # between two writes of new topics or of missed messages
REFRESH_MS: Final = 86_400_000  # and of the times alone
STEP: Final = 500  # topics between two pauses for traffic
CLIENT_WORK: Final = 3  # a client counts as so many topics
SETTLE_WORK: Final = 10  # and so does the search for a topic's other senders


class _Heard(NamedTuple):
    """A client's messages on one topic, which have arrived from ``since`` to ``now``."""

    client_id: str
    topic: str
    name: str  # of the topic as a source
    messages: int  # 0 if they were not counted
    since: int
    now: int


@final
class KnownTopics:
    """``known`` has the sources by their keys. Traffic may pass at each yield of a method."""

    def __init__(self, context: Context, recorder: Recorder, takers: Takers, moves: MoveWatch) -> None:
        self._context, self._recorder, self._takers, self._moves = context, recorder, takers, moves
        self._port = context.turn.router.port(SourcePort)
        self.known = stored_sources(context.take_rows(SOURCE_PREFIX).items())
        self.clients = Clients(self.known, self._port)
        self.version = 0  # it changes when a topic gets another machine
        self.has_collected = False  # a destination has taken a topic in this run
        self._added_topics = self._others = 0  # how many are known
        self._looked_at = self._started = self._swept_at = context.turn.now()  # monotonic, like the next two
        self._saved_at = {key: self._started for key in self.known if is_not_added(key)}
        self._save_at: dict[str, int] = {}
        self._offset_ms = recorder.offset_ms()
        save = partial(self.save_within, interval_ms=SAVE_MS)
        self.owners = TopicOwners(self.known, self._port, save, self._remove_topics)
        # By login and topic: whether it was just sent. An earlier release has not stored the owners.
        self._unsettled = {(key, name): False for key, source in self.known.items() for name in source.topics}

    # Learning

    def listen(self) -> Iterator[None]:
        """Take the core's counts."""
        self._follow_clock()
        since = self._looked_at + self._offset_ms
        self._looked_at = self._context.turn.now()
        self._others = sum(map(is_not_added, self.known))
        self._added_topics = sum(len(source.topics) for key, source in self.known.items() if not is_not_added(key))
        work = 0
        for counts, by_topic in self._port.publishers.take_counts():
            now = self._context.utc()
            heard = [
                _Heard(counts.client_id, topic, name, messages, since, now)
                for topic, messages in by_topic.items()
                if (name := source_name(topic))
            ]
            work += CLIENT_WORK
            for _ in self._learn(counts, heard):
                work += 1
                if work >= STEP:
                    work = 0
                    yield
        yield from self._settle_owners()

    def _learn(self, counts: TopicCounts, heard: list[_Heard]) -> Iterator[None]:
        """What a client sends on another machine's topics counts for that machine. Yields after each topic."""
        own = []
        for one in heard:
            owner = counts.login if counts.is_line else self.owners.counts_for(counts.login, one.name)
            if owner == counts.login:
                own.append(one)
            else:
                source_in_use(self.known, owner)
                self._note(ClientPlace(owner, UNKNOWN_CLIENT), one)
                self.owners.note_visit(owner, one.name, counts.login, one.now)
                self.save_within(owner, REFRESH_MS)
                yield
        yield from self._learn_added(counts, own) if counts.is_added else self._learn_other(counts, own)

    def _settle_owners(self) -> Iterator[None]:
        """It follows all clients of a look, so that those that begin together share their topic."""
        unsettled, self._unsettled = self._unsettled, {}
        for number, ((login, name), was_just_sent) in enumerate(unsettled.items(), 1):
            self.owners.settle(login, name, self._context.utc(), was_just_sent)
            if number % (STEP // SETTLE_WORK) == 0:
                yield

    def _learn_added(self, counts: TopicCounts, heard: list[_Heard]) -> Iterator[None]:
        """Yields after each topic."""
        login = counts.login
        source = source_in_use(self.known, login)
        source.host = counts.peer.rpartition(":")[0]
        self.save_within(login, REFRESH_MS)
        if not heard:
            return
        since, now, names = heard[0].since, heard[0].now, {one.name for one in heard}
        if counts.is_line:
            place = ClientPlace(login, UNKNOWN_CLIENT)
        else:
            place = self.clients.find(counts, names, since, now) or self.clients.add(counts, heard[0].name, since, now)
        for name in names & source.topics.keys():
            self._settle_owner(place, ClientPlace(login, source.topics[name].client), name, now)
        if is_device(login) and (new_topics := self._new_topics(source, place.number, heard)):
            self._moves.begin(source, place.number, new_topics, since, now)
        for one in heard:
            self._note(place, one)
            if self._port.publishers.owners.get(one.name) != login:
                self._unsettled[login, one.name] = True
            yield

    def _learn_other(self, counts: TopicCounts, heard: list[_Heard]) -> Iterator[None]:
        """A node and a declared source's topic are counted apart from their client. Yields after each topic.

        An admitted line knows its own machines. Its topics are learnt only if nothing collects them, each by itself.
        """
        plain = [one for one in heard if not node_of(one.name)]
        place = self._place_of_other(counts, plain) if plain and not counts.is_line else None
        for one in heard:
            if counts.is_declared and self._recorder.traffic.live.is_expected(one.topic):
                self._note(ClientPlace(NO_LOGIN, UNKNOWN_CLIENT), one)
                one = one._replace(messages=0)
            owner = self.clients.owner_of(one.name, None)
            if node_of(one.name):
                if place is not None:
                    self.clients.note_shared(place, one.name)
                owner = owner or self._new_other(MACHINE_PREFIX + one.name, one.messages)
            elif counts.is_line and (not one.messages or self._takers.takes(one.name)):
                owner = None
            elif counts.is_line:
                owner = owner or self._new_other(MACHINE_PREFIX + one.name, one.messages)
            elif place is not None and owner is not None and owner != place:
                owner = self._settle_owner(place, owner, one.name, one.now)
            else:
                owner = owner or place or self._new_other(MACHINE_PREFIX + ANY, one.messages, is_last_resort=True)
            if owner is not None:
                self._note(owner, one)
            yield

    def _place_of_other(self, counts: TopicCounts, heard: list[_Heard]) -> ClientPlace | None:
        since, now = heard[0].since, heard[0].now
        place = self.clients.find(counts, [one.name for one in heard], since, now)
        if place is None and self._has_room(any(one.messages for one in heard)):
            place = self.clients.add(counts, heard[0].name, since, now)
            self._others += 1
        return place

    def _has_room(self, is_counted: bool) -> bool:
        return self._others < (OTHERS_MAX + UNCOLLECTED_MAX if is_counted else OTHERS_MAX)

    def _new_other(self, key: str, messages: int, is_last_resort: bool = False) -> ClientPlace | None:
        """Return the place of a machine that is known by a filter, or None if it need not be learnt."""
        if is_last_resort or not self._has_room(messages > 0) or len(machine_in(key)) > NAME_CHARS_MAX:
            if not messages:
                return None
            key = MACHINE_PREFIX + ANY
        self._others += key not in self.known
        self.known.setdefault(key, KnownSource())
        return ClientPlace(key, UNKNOWN_CLIENT)

    def _settle_owner(self, place: ClientPlace, owner: ClientPlace, name: str, now: int) -> ClientPlace:
        """Let a client take over a topic whose client is unknown or long gone. Return the place that has the topic."""
        if owner == place or place.number == UNKNOWN_CLIENT:
            return owner
        if not self.clients.is_vacant(owner, now):
            self.clients.note_shared(place, name)
            return owner
        former, source = self.known[owner.key], self.known[place.key]
        replaced = [move.former for move in former.moves.get(name, {}).values() if move.former in former.topics]
        for taken in (name, *replaced):
            topic = source.topics[taken] = former.topics.pop(taken)
            topic.client = place.number
            if former is not source:
                self.clients.owners[taken] = place.key
                topic.is_alone = topic.is_lost and not topic.was_collected  # it is judged with the client's others
        self.version += 1
        self.save_within(owner.key, 0 if former is not source else SAVE_MS)
        self.save_within(place.key, 0 if former is not source else SAVE_MS)
        return place

    def _new_topics(self, source: KnownSource, client: int, heard: Iterable[_Heard]) -> list[str]:
        """Return those that a client has not sent before, or to which it returns, unless that undoes a move."""
        newest: int | None = None  # worked out only if needed, since a login may have hundreds of clients
        found = []
        for one in heard:
            known = source.topics.get(one.name)
            if known is not None and (known.is_ignored or not lost_topics.has_stopped(known, one.now)):
                continue
            if newest is None:
                own = (topic for topic in source.topics.values() if topic.client == client and topic.pause)
                newest = max((topic.first for topic in own), default=0)
            if not newest:
                return []
            if known is None:
                is_new = self._within_limits(source, one.name, self._added_topics < ALL_TOPICS_MAX) == one.name
            else:
                is_awaited = any(move.former == one.name for own in source.moves.values() for move in own.values())
                is_new = known.client == client and not is_awaited and lost_topics.is_revived(known, newest, one.now)
            if is_new:
                found.append(one.name)
        return found[:TOPICS_MAX]

    def _note(self, place: ClientPlace, heard: _Heard) -> None:
        key, name, count = place.key, heard.name, heard.messages
        source = self.known.setdefault(key, KnownSource())
        if name not in source.topics:
            name = self._add_topic(place, source, heard)
        if not name:
            return
        known = source.topics[name]
        elapsed_ms = max(heard.now - known.last, 0)
        if elapsed_ms:
            known.pause, known.last = elapsed_ms, heard.now
        is_data = count > 0 and not _is_birth(name, heard.topic)
        if name in source.moves and is_data:
            for destination, move in source.moves[name].items():
                if destination not in self._takers.destinations_of(name):
                    move.missed += count
            self.save_within(key, SAVE_MS)
        if self._takers.takes(name):
            known.was_collected, known.is_ignored, self.has_collected = True, False, True
        elif is_data and not known.is_ignored:
            if not known.missed:
                known.missed_since, known.missed_by = heard.since, heard.now
            known.missed += count
            if known.is_lost:
                self.save_within(key, SAVE_MS)
            elif self._port.is_command(heard.client_id, heard.topic):
                known.unread = 0
            else:
                lost_topics.note_unread(known, count, elapsed_ms)

    def _add_topic(self, place: ClientPlace, source: KnownSource, heard: _Heard) -> str:
        """Return the name under which a new topic is known, or "" if it is collected and there is no room."""
        is_other = is_not_added(place.key)
        has_room = len(self.clients.owners) < OTHER_TOPICS_MAX if is_other else self._added_topics < ALL_TOPICS_MAX
        if not has_room and not heard.messages:
            return ""
        name = self._within_limits(source, heard.name, has_room)
        if name not in source.topics:
            source.topics[name] = KnownTopic(heard.since, heard.now, client=place.number)
            if is_other:
                self.clients.owners.setdefault(name, place.key)
            else:
                self._added_topics += 1
            self.version += 1
            self.save_within(place.key, SAVE_MS)
        return name

    def _within_limits(self, source: KnownSource, name: str, has_room: bool) -> str:
        limit = TOPICS_MAX if has_room else 1
        if len(source.topics) < limit and len(name) <= NAME_CHARS_MAX:
            return name
        for rank, filter in enumerate(_ever_wider(name), 1):
            if filter in source.topics or len(source.topics) < limit + rank * WIDER_MAX:
                return filter
        return ANY

    def _follow_clock(self) -> None:
        """Move the times of this run by a step of the clock."""
        step_ms = self._recorder.offset_ms() - self._offset_ms
        started = self._started + self._offset_ms
        self._offset_ms += step_ms
        if abs(step_ms) < 1000:
            return

        def moved(*times: int) -> list[int]:
            return [time + step_ms if time >= started else time for time in times]

        for source in self.known.values():
            for topic in source.topics.values():
                topic.first, topic.last, topic.sampled = moved(topic.first, topic.last, topic.sampled)
                topic.missed_since, topic.missed_by = moved(topic.missed_since, topic.missed_by)
            for move in (move for own in source.moves.values() for move in own.values()):
                move.missed_since, move.missed_by, move.returned = moved(
                    move.missed_since, move.missed_by, move.returned
                )
            for client in source.clients.values():
                client.since, client.heard = moved(client.since, client.heard)

    # Forgetting

    def sweep(self) -> Iterator[None]:
        """Forget the clients that are gone, and store those that have lasted."""
        if self._context.turn.now() - self._swept_at < SWEEP_MS:
            return
        self._swept_at, work = self._context.turn.now(), 0
        self.version += 1
        for key, source in list(self.known.items()):
            now = self._context.utc()
            for number, client in source.clients.items():
                if self.clients.is_connected(client):
                    self.clients.keep(ClientPlace(key, number), now)
            if is_not_added(key):
                self._sweep_other(key, source, now)
            elif len(source.clients) > 1:
                self._forget_visitors(key, source, now)
            work += CLIENT_WORK + len(source.topics)
            if work >= STEP:
                work = 0
                yield

    def _sweep_other(self, key: str, source: KnownSource, now: int) -> None:
        """A collected topic is heard only once per connection, so it stays for as long as its client."""
        heard = max((client.heard for client in source.clients.values()), default=0)
        keep_ms = OTHER_FORGET_MS if key in self._saved_at and source.clients else ABSENT_MS
        gone = [
            name
            for name, topic in source.topics.items()
            if not (topic.is_lost or topic.is_ignored)
            if now - max(topic.last, heard if self._is_uncounted(source, topic) else 0) >= keep_ms
        ]
        self._remove_topics(key, gone)
        if key in self.known and source.clients:
            self.save_within(key, REFRESH_MS)

    def _is_uncounted(self, source: KnownSource, topic: KnownTopic) -> bool:
        """A client with ever new topics must not keep them all."""
        return not topic.missed and len(source.topics) < TOPICS_MAX

    def _forget_visitors(self, login: str, source: KnownSource, now: int) -> None:
        """Forget the clients that have only briefly used a device's login, as for a test."""
        for machine in machines_in(login, source):
            topics = machine.topics.values()
            first, last = min(topic.first for topic in topics), max(topic.last for topic in topics)
            is_needed = machine.is_login or any(topic.is_lost or topic.was_collected for topic in topics)
            if not is_needed and last - first < LASTING_MS and now - last >= ABSENT_MS:
                self._remove_topics(login, list(machine.topics))
        with_topics = {topic.client for topic in source.topics.values()}
        source.clients = {number: client for number, client in source.clients.items() if number in with_topics}

    def _forget_topics(self, key: str, names: list[str]) -> None:
        source = self.known[key]
        for name in names:
            del source.topics[name]
            if self._port.publishers.owners.get(name) == key:
                del self._port.publishers.owners[name]
            if self.clients.owners.get(name) == key:
                del self.clients.owners[name]

    def _remove_topics(self, key: str, names: list[str]) -> None:
        """A source that was not added goes with its last topic."""
        self._forget_topics(key, names)
        if not self.known[key].topics and is_not_added(key):
            del self.known[key]
            self._save_at.pop(key, None)
            if self._saved_at.pop(key, None) is not None:
                self.keep(SOURCE_PREFIX + key, None)
        elif names:
            self.save_within(key, 0)

    def retire(self, login: str, name: str, filters: list[str], client_ids: Container[str]) -> None:
        """Keep only its name and topics, by which the history still finds its values."""
        now, key = self._context.utc(), login or RETIRED_PREFIX + name
        for other, source in list(self.known.items()):
            for machine in machines_in(other, source):
                is_within = all(any(covers(filter, topic) for filter in filters) for topic in machine.topics)
                is_its_client = machine.client is not None and machine.client.client_id in client_ids
                is_gone = machine.name == name or (is_within and (is_not_added(other) or is_its_client))
                if is_gone and not machine.is_login:
                    self._remove_topics(other, list(machine.topics))
        self.known[key] = KnownSource(name, "", now, {filter: KnownTopic(now, now) for filter in filters})
        self.write(key)
        self.owners.tell_core()
        gone = [other for other in self.known if other != NO_LOGIN and not self._port.is_added(other)]
        gone = [other for other in gone if not is_not_added(other)]
        for other in sorted(gone, key=lambda other: self.known[other].retired)[:-RETIRED_MAX]:
            del self.known[other]
            self.write(other)
            del self._saved_at[other]

    # Saving

    def save_within(self, key: str, interval_ms: int) -> None:
        due = self._saved_at[key] + interval_ms if key in self._saved_at else 0
        self._save_at[key] = min(due, self._save_at.get(key, due))

    def save(self, due_by: float) -> None:
        """Store the changes that are due by that monotonic time. At a stop, which passes infinity, store all."""
        for key in [key for key, due in self._save_at.items() if due <= due_by]:
            self.write(key)
        if due_by == math.inf:
            lost = {absence.source for absence in self._recorder.presences.absences() if absence.cause == CONNECTION}
            for key in [key for key in self.known if is_not_added(key) and key not in self._saved_at]:
                clients = self.known[key].clients.values()
                if any(map(self.clients.is_connected, clients)) or not lost.isdisjoint(self.known[key].topics):
                    self.write(key, is_needed=True)

    def write(self, key: str, is_needed: bool = False) -> None:
        self._save_at.pop(key, None)
        self.version += 1
        source = self.known.get(key)
        if is_not_added(key) and key not in self._saved_at and not is_needed and not _is_worth_a_write(source):
            return
        self._saved_at[key] = self._context.turn.now()
        if source is not None and not is_not_added(key):
            latest = max((topic.last for topic in source.topics.values()), default=0)
            self._forget_topics(
                key, [name for name, topic in source.topics.items() if latest - topic.last >= FORGET_MS]
            )
        self.keep(SOURCE_PREFIX + key, None if source is None else source.pack())

    def keep(self, key: str, text: str | None) -> None:
        """Write or delete a row of the store."""
        turn = self._context.turn
        turn.router.port(StatePort).keep(key, None if text is None else text.encode(), turn.now())
        turn.touch()


def is_device(key: str) -> bool:
    """Inputs and declared sources get their problem from ``SourceWatch``, also before their first message."""
    return key != NO_LOGIN and not key.startswith(USER_PREFIX)


def counted_name(topics: Mapping[str, KnownTopic], topic: str) -> str:
    """Return the name under which a plain topic was counted within the limits."""
    return next((name for name in (topic, *_ever_wider(topic)) if name in topics), ANY)


def _ever_wider(name: str) -> list[str]:
    """Leave out one level at a time, since the first levels of a topic are often those of many machines."""
    levels = min(name.removesuffix("/#").count("/"), LEVELS_MAX)
    return [wider(name, depth) for depth in range(levels, 0, -1)]


def _is_worth_a_write(source: KnownSource | None) -> bool:
    """A test message must not cost a write."""
    if source is None or not source.topics:
        return False
    first = min(topic.first for topic in source.topics.values())
    has_lasted = any(client.heard - first >= LASTING_MS for client in source.clients.values())
    return has_lasted or any(topic.is_lost or topic.is_ignored for topic in source.topics.values())


def _is_birth(name: str, topic: str) -> bool:
    return bool(node_of(name)) and topic.split("/")[2].endswith("BIRTH")
