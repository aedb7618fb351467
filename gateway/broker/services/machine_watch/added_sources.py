"""Notice when no destination takes the data of a machine. ``known_topics`` learns the machines and their topics.

Each machine is judged by itself. It is failing if none of its topics is collected, if a topic is no longer collected,
or if a collected one has stopped for another. Steady numbers beside its collected topics need attention.

The history keeps such messages. While they arrive, the machine has a problem. When that ends, they become a gap of the
destinations that now take the machine, which a resend fills. Times are UTC ms.
"""

import contextlib
import json
from collections.abc import Callable, Container, Iterator
from dataclasses import replace
from typing import Final, NamedTuple, final

from gateway.broker.core.model.publishers import Presented
from gateway.broker.features.source_port import SourcePort
from gateway.broker.machines.identity import Machine, Machines, machines_in
from gateway.broker.machines.known_sources import (
    NO_LOGIN,
    OVERLAP_MS,
    KnownSource,
    KnownTopic,
    Move,
    is_not_added,
    source_in_use,
)
from gateway.broker.machines.records import Records
from gateway.broker.machines.sources import node_of, topics_text
from gateway.broker.report.recorder import Recorder
from gateway.broker.services.base import Context
from gateway.broker.services.machine_watch import lost_topics, moves
from gateway.broker.services.machine_watch.known_topics import STEP, KnownTopics, counted_name, is_device
from gateway.broker.services.machine_watch.pauses import Pauses
from gateway.broker.services.machine_watch.takers import Takers
from gateway.common.base.acl import covers
from gateway.common.base.value_options import DEFAULTS
from gateway.common.problems import catalogue
from gateway.common.problems.problem import Found, filled, parameters
from gateway.common.settings.groups.input import USER_PREFIX
from gateway.common.settings.groups.source import SourceRule
from gateway.common.settings.table import Settings
from gateway.common.util.safe_csv import utc_text
from gateway.values.reader import Reading

CERTIFICATES_KEY: Final = "client certificates"
DESTINATIONS_KEY: Final = "expects destinations"  # the row exists once the gateway was more than a plain broker
SAMPLE_MS: Final = 600_000  # between two payloads that are searched for numbers, of one topic
SAMPLE_WORK: Final = 20  # reading one counts as so many topics
TOPICS_NAMED: Final = 3


class _Scene(NamedTuple):
    """What the judgement of a machine's missed topics depends on."""

    compared: dict[str, KnownTopic]  # its collected topics that another may have replaced
    has_collected: bool
    is_expected: bool  # it is an added device, so its messages need not be steady to count
    is_viewer: bool  # it receives far more than it sends, like a dashboard
    now: int


@final
class AddedSources:
    def __init__(self, context: Context, recorder: Recorder, takers: Takers) -> None:
        self._context, self._recorder, self.takers = context, recorder, takers
        self._port = context.turn.router.port(SourcePort)
        self._moves = moves.MoveWatch(recorder, takers)
        self._topics = KnownTopics(context, recorder, takers, self._moves)
        self.known, self.owners = self._topics.known, self._topics.owners
        self.lost_since: dict[str, int] = {}  # by topic, as of the last check
        self._lost: dict[str, dict[str, KnownTopic]] = {}  # by the machine's name, without inputs and declared sources
        self._shared_logins: dict[str, str] = {}  # of those machines, if other clients use their login too
        self._of_moves: list[Found] = []
        self._started = context.turn.now()  # monotonic
        self._rules: list[SourceRule] = []
        self._declared = Settings().machines
        self._machines: Machines | None = None
        self._records: Records | None = None
        self._named_version = 0  # of the topics from which those were named
        self._has_had_destinations = bool(context.take_rows(DESTINATIONS_KEY))
        self.is_plain_broker = not self._has_had_destinations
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

    def configure(self, settings: Settings) -> None:
        self._rules, self._machines = settings.expected_sources, None
        self._declared = settings.machines
        self._note_destinations(bool(settings.destinations or settings.primary_host_id or self._rules))

    def _note_destinations(self, are_declared: bool = False) -> None:
        """A persistent subscriber counts as a destination too, but for good only once it has collected something."""
        if not self._has_had_destinations:
            has_subscriber = any(map(self._port.may_be_destination, self.takers.sids()))
            self.is_plain_broker = not (are_declared or has_subscriber)
            if are_declared or (has_subscriber and self._topics.has_collected):
                self._has_had_destinations = True
                self._topics.keep(DESTINATIONS_KEY, "true")
        self._port.expect_destinations(not self.is_plain_broker)

    def listen(self) -> Iterator[None]:
        """Take the core's counts. Call it also before new settings apply. Traffic may pass at each yield."""
        return self._topics.listen()

    def machines(self) -> Machines:
        """Return the names of the machines, as far as they are known now."""
        if self._machines is None or self._named_version != self._topics.version:
            self._machines, self._named_version = Machines(self._rules, self.known), self._topics.version
        return self._machines

    def records(self) -> Records:
        names = self.machines()
        if self._records is None or self._records.names is not names:
            self._records = Records(self._declared, self.known, names=names)
        return self._records

    def present_records(self) -> Records:
        """``records`` may not know yet that clients have come to share a login, since that takes no new topic."""
        return Records(self._declared, self.known)

    def is_ignored(self, rule: SourceRule) -> bool:
        """Tell whether nobody needs a declared source, as after the rename of an ignored machine."""
        if rule.silence or rule.name.startswith(USER_PREFIX):  # it is expected to send, or is an input
            return False
        sent = [one for filter in rule.filters for one in self.records().sent_within(filter)]
        return bool(sent) and all(one.times.is_ignored for one in sent)

    def last_of_successor(self, login: str, filters: list[str]) -> int:
        """Return when a login last sent on a topic that has taken the place of these filters, or 0.

        A replaced device keeps its login, but often has another serial number in its topics.
        """
        if login not in self.known or self.known[login].retired:
            return 0
        machines = [machine for machine in machines_in(login, self.known[login]) if machine.is_login]
        topics = {name: topic for machine in machines for name, topic in machine.topics.items()}
        declared = {name for name in topics if any(covers(filter, name) for filter in filters)}
        former = [topics[name].last for name in declared]
        if not former:
            return 0
        later = [topic for name, topic in topics.items() if name not in declared]
        return max((topic.last for topic in later if topic.first >= max(former) - OVERLAP_MS), default=0)

    # Judging

    def judge(self, pauses: Pauses) -> Iterator[None]:
        """Work out what ``check`` returns. Traffic may pass at each yield."""
        self._note_destinations()
        yield from self._topics.sweep()
        yield from self._read_samples()
        self.lost_since, self._lost, self._of_moves = {}, {}, []
        self._shared_logins = {}
        self._port.publishers.wanted = set()
        work = 0
        for key, source in list(self.known.items()):
            if key != NO_LOGIN and not is_not_added(key) and not self._port.is_added(key):
                continue
            if source.moves or any(topic.missed for topic in source.topics.values()):
                for machine in machines_in(key, source):
                    until = pauses.until(machine.name, next(iter(machine.topics), ""))
                    self._judge_machine(source, machine, is_paused=self._context.utc() < until)
            work += 1 + len(source.topics)
            if work >= STEP:
                work = 0
                yield

    def _read_samples(self) -> Iterator[None]:
        samples, now = self._port.publishers.take_samples(), self._context.utc()
        sampled = [
            (name, source.topics[name])
            for source in (self.known.values() if samples else ())
            for name in samples.keys() & source.topics.keys()
        ]
        for number, (name, topic) in enumerate(sampled, 1):
            reading = Reading(name, samples[name], now, True, DEFAULTS)
            while not reading.advance():
                yield
            topic.has_numbers = any(type(value.value) in (int, float) for value in reading.result.values)
            topic.sampled = now
            if number % (STEP // SAMPLE_WORK) == 0:
                yield

    def _judge_machine(self, source: KnownSource, machine: Machine, is_paused: bool) -> None:
        """The values of a paused machine stop while its status may go on. That is no move to another topic."""
        for name, topic in self._lost_topics(source, machine, is_paused).items():
            self.lost_since[name] = topic.missed_since
            if is_device(machine.key):
                is_further_node = topic.is_beside and node_of(name)
                self._lost.setdefault(is_further_node or machine.name, {})[name] = topic
                if not machine.is_login and not is_not_added(machine.key):
                    self._shared_logins[machine.name] = machine.key
        if not source.moves:
            return
        if not is_paused and self._moves.judge(source, machine, self._context.utc()):
            self._topics.save_within(machine.key, 0)
        if moved := {name: own for name, own in moves.confirmed(source).items() if name in machine.topics}:
            self._of_moves.append(self._problem_of_moves(machine.name, moved))

    def _lost_topics(self, source: KnownSource, machine: Machine, is_paused: bool) -> dict[str, KnownTopic]:
        """Return the topics whose data is being lost, and record the gaps of those for which that has ended."""
        key = machine.key
        missed = {name: topic for name, topic in machine.topics.items() if topic.missed}
        if not missed:
            return {}
        collected = {name: topic for name, topic in machine.topics.items() if self.takers.takes(name)}
        scene = self._scene(source, machine, missed, collected)
        if is_paused:
            scene = scene._replace(compared={})
        for name, topic in missed.items():
            before = (topic.is_lost, topic.is_beside, topic.is_alone, topic.missed)
            if key == NO_LOGIN and not self._recorder.traffic.live.is_expected(name):  # no longer declared
                del source.topics[name]
                topic.forget_missed()
            elif name in collected or lost_topics.has_returned(topic, collected):
                if is_device(key) and not topic.is_lost and not is_not_added(key):
                    topic.is_lost = bool(lost_topics.replaced_so_far(name, topic, machine.topics))
                self._end(source, name, collected)
            elif not self.is_plain_broker:
                self._judge_topic(key, name, topic, scene)
            if before != (topic.is_lost, topic.is_beside, topic.is_alone, topic.missed):
                self._topics.save_within(key, 0)
        return {name: topic for name, topic in missed.items() if topic.is_lost}

    def _scene(
        self, source: KnownSource, machine: Machine, missed: dict[str, KnownTopic], collected: dict[str, KnownTopic]
    ) -> _Scene:
        now, client = self._context.utc(), machine.client
        compared = self._as_tallied(collected) if is_not_added(machine.key) else collected
        return _Scene(
            compared=lost_topics.worth_comparing(compared, missed.values(), now),
            has_collected=bool(collected) or (client is not None and any(map(self.takers.takes, client.shared))),
            is_expected=machine.is_login and self._is_the_device(source, machine),
            is_viewer=client is not None and self._port.is_viewer(client.client_id),
            now=now,
        )

    def _as_tallied(self, collected: dict[str, KnownTopic]) -> dict[str, KnownTopic]:
        """Give topics that were not counted the times of the report's tallies. Leave out those without a rhythm."""
        found, traffic, offset_ms = {}, self._recorder.traffic.live, self._recorder.offset_ms()
        for name, topic in collected.items():
            tally = traffic.tallies.get(name)
            if traffic.is_expected(name):  # a declared source's client is always counted
                found[name] = topic
            elif tally is not None and tally.last > tally.began:
                last = max(topic.last, tally.last + offset_ms)
                found[name] = replace(topic, last=last, pause=max(tally.longest_pause, 1))
        return found

    def _is_the_device(self, source: KnownSource, machine: Machine) -> bool:
        """Tell a device from a person who tries its login: the person sends a message or two, and leaves."""
        is_connected = self._topics.clients.is_connected
        others = [client for client in source.clients.values() if client is not machine.client]
        if machine.client is None or any(topic.was_collected for topic in machine.topics.values()):
            return True
        if any(map(is_connected, others)):
            return False
        is_commissioned = any(topic.was_collected for topic in source.topics.values())
        topics = machine.topics if is_commissioned else source.topics
        has_sent_enough = sum(topic.missed for topic in topics.values()) >= lost_topics.MESSAGES_MIN
        return has_sent_enough or (not is_commissioned and is_connected(machine.client))

    def _judge_topic(self, key: str, name: str, topic: KnownTopic, scene: _Scene) -> None:
        """Decide whether the missed messages of a topic are lost data."""
        if topic.is_alone and scene.has_collected:
            topic.forget_loss()
        if topic.is_lost and not topic.is_beside:
            return
        is_steady = topic.is_beside or lost_topics.is_steady(topic)
        if topic.was_collected and (is_steady or not is_not_added(key)):
            topic.is_lost, topic.is_beside = True, False
            return
        if not is_device(key) or not self._may_judge(topic, scene.now):
            return
        if scene.is_expected or (is_steady and not scene.is_viewer):
            if not scene.has_collected or lost_topics.has_replaced(name, topic, scene.compared, scene.now):
                topic.is_lost, topic.is_beside, topic.is_alone = True, False, not scene.has_collected
                return
        has_numbers = topic.has_numbers or bool(node_of(name)) or name.endswith("#")  # a filter has no sample
        if is_steady and has_numbers:
            topic.is_lost = topic.is_beside = True
        elif not has_numbers and topic.unread and scene.now - topic.sampled >= SAMPLE_MS:
            self._port.publishers.wanted.add(name)

    def _may_judge(self, topic: KnownTopic, now: int) -> bool:
        """Give the other topics of its machine time to be heard."""
        waited_ms = min(self._context.turn.now() - self._started, now - topic.missed_since)
        return waited_ms >= lost_topics.GRACE_MS and self.takers.has_any()

    def check(self, is_reported: Callable[[str], bool]) -> list[Found]:
        """Return the problems of machines. ``is_reported`` tells whether a declared source's problem covers a topic."""
        self.save(self._context.turn.now())
        uncollected = [
            _problem(name, lost, self._shared_logins.get(name, ""))
            for name, lost in self._lost.items()
            if not all(map(is_reported, lost))
        ]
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

    def _end(self, source: KnownSource, name: str, collected: dict[str, KnownTopic]) -> None:
        """The gap is that of the topic's destinations, or else of those that had collected the machine before."""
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
            if known.missed_since <= arrived <= known.last and counted_name(source.topics, topic) == name
        }

    # What operators do

    def ignore(self, login: str, name: str = "") -> list[str]:
        """Accept that the topics of a login, or of the machine with this ``name``, are not needed where they are
        missing. Return them.
        """
        found: list[str] = []
        for key, source in list(self.known.items()):
            if name and not source.retired and key != NO_LOGIN:
                machines = machines_in(key, source)
                own = [topic for one in machines for topic in one.topics if name in (one.name, node_of(topic))]
            else:
                own = list(source.topics) if login and key == login else []
            if own:
                found += self._ignore(key, source, own)
        return found

    def _ignore(self, key: str, source: KnownSource, topics: list[str]) -> list[str]:
        moved = moves.confirmed(source)
        ignored = [name for name in topics if not self.takers.takes(name)]
        for name in ignored:
            topic = source.topics[name]
            topic.is_ignored, topic.was_collected = True, False
            topic.forget_missed()
        for name in topics:
            source.moves.pop(name, None)
        self._topics.write(key)
        return list(dict.fromkeys([*ignored, *(name for name in topics if name in moved)]))

    def rename(self, login: str, name: str) -> None:
        source_in_use(self.known, login).name = name
        self._topics.write(login)

    def names(self, with_records: bool = False) -> dict[str, str]:
        """Return the names of the sources that were renamed, by login.

        ``with_records`` adds the common name for each other name of a machine, which takes longer.
        """
        renamed = {login: source.name for login, source in self.known.items() if source.name and not source.retired}
        return (self.records().common_names() if with_records and self._rules else {}) | renamed

    def retire(self, login: str, name: str, filters: list[str], client_ids: Container[str] = ()) -> None:
        """Keep only its name and topics, by which the history still finds its values."""
        self._port.publishers.certificates.pop(login, None)
        self._topics.retire(login, name, filters, client_ids)

    def save(self, due_by: float) -> None:
        """Store the changes that are due by that monotonic time."""
        self._topics.save(due_by)
        if self._saved_certificates != self._port.publishers.certificates:
            self._saved_certificates = dict(self._port.publishers.certificates)
            self._topics.keep(CERTIFICATES_KEY, json.dumps(self._saved_certificates))


def _problem(name: str, lost: dict[str, KnownTopic], shared_login: str) -> Found:
    """A machine has one problem. A Sparkplug node beside its client's collected topics is a machine of its own."""
    failing = {topic: known for topic, known in lost.items() if not known.is_beside or node_of(topic)}
    problem, named = (catalogue.DEVICE_UNCOLLECTED, failing) if failing else (catalogue.TOPIC_UNCOLLECTED, lost)
    start = utc_text(min(topic.missed_since for topic in named.values()))
    found = problem.found(name, topic=topics_text(list(named), TOPICS_NAMED), start=start)
    if shared_login and not failing:
        return found._replace(step=found.step + filled(catalogue.IGNORE_SHARED_LOGIN, parameters(shared_login, {})))
    return found
