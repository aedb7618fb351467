"""Watch the values of each topic, in the samples that deliveries leave.

Times are monotonic ms, unless they are UTC.
"""

import shlex
from collections import Counter, defaultdict
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from itertools import chain, islice
from typing import Final, final

from gateway.broker.core.model.traffic import source_name
from gateway.broker.features.bridge_port import BridgePort
from gateway.broker.machines.identity import Machines
from gateway.broker.machines.sources import node_of
from gateway.broker.services.alarms import lasting_doubts, value_marks
from gateway.common.base.topics import matches
from gateway.common.problems import catalogue
from gateway.common.problems.problem import Found, Key, Problem, argument
from gateway.common.settings.groups.source import SourceRule, name_for
from gateway.common.settings.table import Settings
from gateway.common.status.sources import ClockError
from gateway.common.util.safe_csv import utc_text
from gateway.common.util.units import ahead_or_behind
from gateway.values.clocks.device_clock import DeviceClock
from gateway.values.model import GOOD, STEP_WORK, Result
from gateway.values.reader import Reading
from gateway.values.samples import SAMPLES_MAX, STALE_MS, Failure, Sample, Samples

IN_A_ROW: Final = 3  # fewer odd messages are no change of the device
LOST_MS: Final = 900_000  # for which a single unreadable message is a problem
STEP_MS: Final = 10_000  # by which the gateway's clock was set back, if a sample seems so new
ACCEPTED_MS: Final = 7 * 86_400_000  # after which a change counts as intended
ALARMED_MS: Final = 1000 * catalogue.PAYLOAD_UNREADABLE.delay_s
NUMBERS_MAX: Final = 200  # names that are remembered of one topic
ALL_NUMBERS: Final = 100_000  # many topics share so many
ALARMS_MAX: Final = 10  # of one problem
SIBLINGS_MIN: Final = 3  # undeclared topics below one parent, from which they share an alarm
NAME_CHARS_MAX: Final = 200
EXAMPLE_BYTES: Final = 60  # of an unreadable payload
MESSAGE_WORK: Final = 10  # of beginning to read one
PROBLEMS: Final = (
    catalogue.PAYLOAD_UNREADABLE,
    catalogue.NEVER_READABLE,
    catalogue.NUMBER_BECAME_TEXT,
    catalogue.VALUES_UNCERTAIN,
)
OF_CHANGES: Final = (catalogue.PAYLOAD_UNREADABLE, catalogue.NEVER_READABLE, catalogue.NUMBER_BECAME_TEXT)

type _Siblings = dict[tuple[Problem, str, str], list[Found]]  # by problem, filter and the subject that they would share


@dataclass(slots=True)
class _Topic:
    heard: int
    mark: int  # see value_marks
    siblings: str  # the filter under which it may share an alarm, or ""
    read: tuple[int, int] = (-1, 0)  # when the last sample that was read was taken, and its serial number
    arrived: int = 0  # the arrival of that sample, in UTC
    had_values: bool = False
    numbers: set[int] = field(default_factory=set)  # marks of the names that have had a number
    errors: int = 0  # samples in a row that were unreadable
    failed: int = 0  # the arrival of the last unreadable message
    lost: Found | None = None  # that message, unless an alarm of unreadable payloads has covered it
    lost_at: int = 0
    texts: int = 0  # samples in a row in which one of those was text
    doubted_at: int | None = None  # since when each sample has been in doubt
    unreadable_at: int | None = None  # since when it has been unreadable
    changed_at: int | None = None  # since when it has had a problem of OF_CHANGES, also in earlier runs
    found: dict[Problem, Found] = field(default_factory=dict)


@final
class ValueWatch:
    """``active`` has the alarms of the last run, which last until their topic is heard again, and ``marks`` and
    ``changes`` what that run has saved.

    ``advance`` reads the samples in rounds, and keeps each topic's findings in a ``_Topic``: a payload that is
    unreadable, a number that has become text, and a doubt that lasts. ``found`` reports them,
    the open ``questions`` about a topic's devices, and the ``wrong_clocks`` that the gateway cannot correct.
    A "mark" is a checksum that remembers across a restart that a topic had values, or that a name had a number.
    """

    def __init__(
        self,
        samples: Samples,
        bridge: BridgePort,
        settings: Settings,
        active: Mapping[Key, Found],
        now: int,
        marks: Iterable[int] = (),
        changes: Iterable[tuple[int, int]] = (),
        machines: Callable[[], Machines] = lambda: Machines((), {}),
        questions: Callable[[], Mapping[str, str]] = dict,
        wrong_clocks: Callable[[], Mapping[str, DeviceClock]] = dict,
    ) -> None:
        self._samples, self._bridge, self._now, self._machines = samples, bridge, now, machines
        self._questions, self._wrong_clocks = questions, wrong_clocks
        self.configure(settings)
        self._topics: dict[str, _Topic] = {}
        self._inherited = [found for found in active.values() if found.problem in PROBLEMS and "topic" in found.fields]
        self._inherited_until = now + STALE_MS
        self._round: Iterator[int] = iter(())
        self._earlier_marks = set(marks)  # those that no topic has taken over yet
        self._earlier_changes = dict(changes)
        self.has_unsaved_marks = False
        self._reported = set(active)  # by the last call of ``found``

    def configure(self, settings: Settings) -> None:
        self._source_options = settings.source_options
        self._rules: list[SourceRule] = settings.expected_sources
        self._declared = {rule.name for rule in settings.source}  # the rules of inputs are derived
        self._rule_of: dict[str, SourceRule | None] = {}  # by topic

    def advance(self, now: int) -> None:
        """Read new samples for a few milliseconds."""
        self._now = now
        if self._spend(STEP_WORK):
            self._round = self._read_all()
            self._spend(STEP_WORK)

    def _spend(self, work: int) -> bool:
        """Tell whether the round has ended."""
        for spent in self._round:
            work -= spent
            if work <= 0:
                return False
        return True

    def found(self, now: int) -> list[Found]:
        """Return one case of each problem for each source."""
        if now > self._inherited_until:
            self._inherited = []
        single, siblings = self._cases(now)
        by_problem: dict[Problem, dict[str, Found]] = {}
        shared = self._with_siblings_as_one(siblings)
        for found in chain(single, shared, self._inherited, self._asked(), self._disputed(now)):
            by_subject = by_problem.setdefault(found.problem, {})
            if len(by_subject) < ALARMS_MAX:
                by_subject.setdefault(found.subject, found)
        reported = [found for by_subject in by_problem.values() for found in by_subject.values()]
        self._reported = {found.key for found in reported}
        return reported

    def _asked(self) -> Iterator[Found]:
        asked = (topic for topic in self._questions() if self.open_question(topic) is not None)
        for topic in islice(asked, ALARMS_MAX):
            field = self._questions()[topic][:NAME_CHARS_MAX]
            fields = {"told_by": f"the field {field}" if field else "the login", "whole_topic": topic}
            fields["command"] = f"forebay source devices {argument(topic)}"
            yield self._found(catalogue.DEVICES_IN_DOUBT, topic, fields)

    def _disputed(self, now: int) -> Iterator[Found]:
        heard_since = self._bridge.state_port.utc_ms(now) - STALE_MS
        clocks = self._wrong_clocks().items()
        disputed = (pair for pair in clocks if pair[1].offsets.disputed and pair[1].offsets.disputed_at > heard_since)
        for topic, clock in islice((pair for pair in disputed if self._follows_clock(pair[0])), ALARMS_MAX):
            yield self._found(catalogue.DEVICE_CLOCK, topic, {"difference": ahead_or_behind(clock.ahead_ms())})

    def clock_error(self, filters: list[str]) -> ClockError | None:
        """Return the greatest error among the clocks of some topics."""
        own = [
            clock
            for topic, clock in self._wrong_clocks().items()
            if any(matches(filter, topic) for filter in filters) and self._follows_clock(topic)
        ]
        clock = max(own, key=lambda clock: abs(clock.ahead_ms()), default=None)
        return clock and {"ahead_ms": clock.ahead_ms(), "is_corrected": not clock.offsets.disputed}

    def _follows_clock(self, topic: str) -> bool:
        options = self._source_options.for_topic(topic)
        return not (options.arrival_time or options.own_times)

    def open_question(self, topic: str) -> str | None:
        is_answered = bool(self._source_options.for_topic(topic).device_field)
        is_kept = value_marks.of_kept_split(topic) in self._earlier_marks
        return None if is_answered or is_kept else self._questions().get(topic)

    def keep_split(self, topic: str) -> None:
        """No option can say that the logins on a topic are several devices, so a mark does."""
        self._earlier_marks.add(value_marks.of_kept_split(topic))

    def _cases(self, now: int) -> tuple[list[Found], _Siblings]:
        """Return the cases that keep their subject, and those that may share an alarm."""
        single: list[Found] = []
        siblings: _Siblings = defaultdict(list)
        suspects = self._samples.suspects = set()
        for topic, state in self._topics.items():
            cases: Iterable[Found] = state.found.values() if now - state.heard < STALE_MS else ()
            if state.lost is not None and now - state.lost_at < LOST_MS:
                cases = (*cases, state.lost)
            for found in cases:
                suspects.add(topic)
                if state.siblings and topic in self._rule_of and self._rule_of[topic] is None:
                    subject = state.siblings if found.subject == topic else found.subject
                    siblings[found.problem, state.siblings, subject].append(found)
                else:
                    single.append(found)
        return single, siblings

    def _with_siblings_as_one(self, siblings: _Siblings) -> Iterator[Found]:
        """An undeclared machine may have a topic for each tag. If its client is not known, their filter names it."""
        shared: Counter[Problem] = Counter()
        for (problem, filter, subject), group in siblings.items():
            if shared[problem] == ALARMS_MAX:
                continue
            is_shared = len(group) >= SIBLINGS_MIN or Key(problem.alarm, filter) in self._reported
            if not is_shared:
                yield from group
                continue
            shared[problem] += 1
            yield problem.found(subject, **group[0].fields).harmless_if(group[0].is_harmless)

    def marks_to_save(self) -> str:
        self.has_unsaved_marks = False
        states = [state for state in self._topics.values() if state.had_values]
        numbers = chain.from_iterable(state.numbers for state in states)
        return value_marks.encode(chain((state.mark for state in states), numbers, self._earlier_marks))

    def changes_to_save(self) -> list[tuple[int, int]]:
        """Return the mark of each changed topic, with the UTC time of its change."""
        states, utc_ms = self._topics.values(), self._bridge.state_port.utc_ms
        changes = ((state.mark, utc_ms(state.changed_at)) for state in states if state.changed_at is not None)
        return list(islice(chain(changes, self._earlier_changes.items()), SAMPLES_MAX))

    def _read_all(self) -> Iterator[int]:
        """Yields the work of each step."""
        self._topics = {topic: state for topic, state in self._topics.items() if topic in self._samples.by_topic}
        self._rule_of = {topic: rule for topic, rule in self._rule_of.items() if topic in self._topics}
        for topic, first in list(self._samples.by_topic.items()):
            yield 1  # also if it has nothing new
            for sample in (first, first.latest) if first.latest is not None else (first,):
                state = self._topics.get(topic) or self._begin(topic)
                if (sample.taken, sample.serial) <= state.read:
                    continue
                state.read = (sample.taken, sample.serial)
                self._follow_clock(state)
                if sample.arrived < state.arrived:  # resent
                    continue
                result = yield from self._read(topic, sample)
                state.arrived, state.heard = sample.arrived, self._now
                self._judge(topic, state, sample, result)
                yield MESSAGE_WORK + result.work
        while self._samples.failures:
            self._note_failure(*self._samples.failures.popitem())
            yield MESSAGE_WORK

    def _read(self, topic: str, sample: Sample) -> Generator[int, None, Result]:
        if sample.verdict is not None:
            result = Result()
            result.error = sample.verdict
            return result
        options = self._source_options.for_topic(topic, sample.options)
        reading = Reading(topic, sample.payload, sample.arrived, sample.synchronised, options)
        while not reading.advance():
            yield STEP_WORK
        return reading.result

    def _follow_clock(self, state: _Topic) -> None:
        """After the gateway's clock was set back, new messages must not pass for resent ones."""
        utc = self._bridge.state_port.utc_ms(self._now)
        if max(state.arrived, state.failed) > utc + STEP_MS:
            state.arrived = state.failed = 0

    def _note_failure(self, topic: str, failure: Failure) -> None:
        state = self._topics.get(topic)
        if state is None or not state.had_values or failure.arrived <= state.failed:  # or it was resent
            return
        state.failed, state.lost_at = failure.arrived, self._now
        has_lasted = state.unreadable_at is not None and self._now - state.unreadable_at >= ALARMED_MS
        if has_lasted and catalogue.PAYLOAD_UNREADABLE in state.found:
            state.lost = None
        else:
            fields = {"cause": failure.error, "time": utc_text(failure.arrived)}
            state.lost = self._found(catalogue.PAYLOAD_LOST, topic, fields).harmless_if(True)

    def _begin(self, topic: str) -> _Topic:
        state = self._topics[topic] = _Topic(self._now, value_marks.of_topic(topic), _sibling_filter(topic))
        state.had_values = state.mark in self._earlier_marks
        self._earlier_marks.discard(state.mark)
        if (changed_utc := self._earlier_changes.pop(state.mark, None)) is not None:
            state.changed_at = self._now - max(self._bridge.state_port.utc_ms(self._now) - changed_utc, 0)
        for found in [found for found in self._inherited if found.fields["topic"] == topic]:
            self._inherited.remove(found)
            state.found[found.problem] = found
            state.had_values = found.problem is not catalogue.NEVER_READABLE
            if found.problem is catalogue.NUMBER_BECAME_TEXT:
                state.numbers.add(value_marks.of_number(state.mark, found.fields["name"]))
        return state

    def _judge(self, topic: str, state: _Topic, sample: Sample, result: Result) -> None:
        is_accepted = state.changed_at is not None and self._now - state.changed_at > ACCEPTED_MS
        if is_accepted and (state.had_values or state.found):
            self._accept_change(state, result)
        state.errors = max(state.errors + 1, sample.unreadable) if result.error else 0
        fields: dict[Problem, dict[str, str] | None] = dict.fromkeys(
            (catalogue.PAYLOAD_UNREADABLE, catalogue.NEVER_READABLE)
        )
        if not result.error:
            self.has_unsaved_marks |= not state.had_values
            state.had_values = True
            fields[catalogue.NUMBER_BECAME_TEXT] = self._became_text(state, result)
            fields[catalogue.VALUES_UNCERTAIN] = self._lasting_doubt(topic, state, sample, result)
        elif state.had_values and (state.errors >= IN_A_ROW or catalogue.PAYLOAD_UNREADABLE in state.found):
            fields[catalogue.PAYLOAD_UNREADABLE] = {"cause": result.error}
        elif not state.had_values and not is_accepted and self._is_never_readable(topic, state, sample):
            fields[catalogue.NEVER_READABLE] = {"cause": result.error, "example": _example(sample.payload)}
        if not result.error:
            state.unreadable_at = None
        elif state.unreadable_at is None:
            state.unreadable_at = self._now
        self._note(topic, state, fields)
        if not result.error and not state.texts:
            self.has_unsaved_marks |= state.changed_at is not None
            state.changed_at = None
        elif state.changed_at is None and any(problem in state.found for problem in OF_CHANGES):
            state.changed_at = self._now  # not before: a will may be the last message for weeks

    def _is_never_readable(self, topic: str, state: _Topic, sample: Sample) -> bool:
        """A machine may send images or logs beside its numbers, but broken JSON was always meant to be read."""
        if state.errors < IN_A_ROW and catalogue.NEVER_READABLE not in state.found:
            return False
        if sample.payload.lstrip().startswith(b"{"):
            return True
        return not any(map(self._may_give_numbers, self._machines().siblings_of(topic)))

    def _may_give_numbers(self, topic: str) -> bool:
        state = self._topics.get(topic)
        if state is not None:
            return bool(state.numbers)
        return bool(node_of(topic)) or value_marks.of_topic(topic) in self._earlier_marks

    def _accept_change(self, state: _Topic, result: Result) -> None:
        """Forget what the topic used to send. While it stays unreadable, ``changed_at`` shows that this is accepted."""
        state.had_values, state.numbers, state.found = False, set(), {}
        if not result.error:
            state.changed_at = None
        self._earlier_marks -= {value_marks.of_number(state.mark, value.name) for value in result.values[:NUMBERS_MAX]}
        self.has_unsaved_marks = True

    def _became_text(self, state: _Topic, result: Result) -> dict[str, str] | None:
        changed, most = "", min(NUMBERS_MAX, ALL_NUMBERS // len(self._topics))
        for value in result.values[:NUMBERS_MAX]:
            mark = value_marks.of_number(state.mark, value.name)
            if mark not in state.numbers and len(state.numbers) < most:
                if mark in self._earlier_marks:
                    self._earlier_marks.remove(mark)
                    state.numbers.add(mark)
                elif type(value.charted()) in (int, float):
                    state.numbers.add(mark)
                    self.has_unsaved_marks = True
            if isinstance(value.charted(), str) and value.quality == GOOD and mark in state.numbers:
                changed = changed or value.name
        state.texts = state.texts + 1 if changed else 0
        is_lasting = state.texts >= IN_A_ROW or catalogue.NUMBER_BECAME_TEXT in state.found
        return {"name": changed[:NAME_CHARS_MAX]} if changed and is_lasting else None

    def _lasting_doubt(self, topic: str, state: _Topic, sample: Sample, result: Result) -> dict[str, str] | None:
        question = lasting_doubts.question_about(result, sample.hints)
        clock = self._wrong_clocks().get(topic)
        has_own_problem = clock is not None and clock.offsets.disputed != 0
        if question is None or has_own_problem:
            state.doubted_at = None
            return None
        if state.doubted_at is None:
            state.doubted_at = self._now
        has_lasted = self._now - state.doubted_at >= lasting_doubts.LASTING_MS
        if not has_lasted and catalogue.VALUES_UNCERTAIN not in state.found:
            return None
        rule = next((rule for rule in self._rules if rule.name in self._declared and topic in rule.filters), None)
        if rule is None:
            command = f"forebay source add {name_for(topic, self._declared)} {shlex.quote(f'--topic={topic}')}"
        else:
            command = f"forebay source set {argument(rule.name)}"
        return {"question": question.text, "answers": question.answers, "command": command}

    def _note(self, topic: str, state: _Topic, fields: Mapping[Problem, dict[str, str] | None]) -> None:
        """Begin or update each problem with its fields, or end it if they are None."""
        for problem, own in fields.items():
            if own is None:
                state.found.pop(problem, None)
            else:
                state.found[problem] = self._found(problem, topic, own)

    def _found(self, problem: Problem, topic: str, fields: dict[str, str]) -> Found:
        """Its subject is the name of the machine, or else that of the declared source, or else the topic."""
        if topic not in self._rule_of:
            self._rule_of[topic] = next(
                (rule for rule in self._rules if any(matches(filter, topic) for filter in rule.filters)), None
            )
        rule = self._rule_of[topic]
        shown = topic[:NAME_CHARS_MAX]
        machines = self._machines().names_of(source_name(topic) or topic)
        if rule is not None and (len(machines) != 1 or rule.name not in self._declared):
            return problem.found(rule.name, topic=shown, **fields)
        return problem.found(machines[0] if len(machines) == 1 else shown, topic=shown, **fields)


def _example(payload: bytes) -> str:
    """Return the beginning of a payload as one printable line. A sample lacks a very large payload."""
    if not payload:
        return "a very large one"
    text = payload[:EXAMPLE_BYTES].decode(errors="replace")
    shown = "".join(char if char.isprintable() else "." for char in text)
    return shown + ("..." if len(payload) > EXAMPLE_BYTES else "")


def _sibling_filter(topic: str) -> str:
    """Return "" if the topic has no parent."""
    parent = topic.rpartition("/")[0]
    return f"{parent}/+" if parent else ""
