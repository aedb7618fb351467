"""Watch the sources: the declared ones for silence, and all for a destination. Times are monotonic ms."""

import functools
import math
from collections.abc import Callable, Iterator
from itertools import islice
from typing import Final, final

from gateway.broker.machines import sources
from gateway.broker.report.recorder import Recorder
from gateway.broker.report.state import RESTART_MS
from gateway.broker.report.traffic_summary import members, rule_index, rules_of
from gateway.broker.services.machine_watch.added_sources import AddedSources
from gateway.broker.services.machine_watch.lost_groups import LostGroups
from gateway.broker.services.machine_watch.pauses import Pauses
from gateway.broker.services.machine_watch.takers import Takers
from gateway.common.problems import catalogue
from gateway.common.problems.problem import Found
from gateway.common.settings.groups.input import USER_PREFIX
from gateway.common.settings.groups.source import SourceRule
from gateway.common.settings.machines import DeclaredMachines
from gateway.common.settings.table import Settings
from gateway.common.status.broker import Status
from gateway.common.status.inputs import CONNECTED
from gateway.common.status.report import NO_DESTINATION, SILENCE
from gateway.common.util.filter_index import index_of
from gateway.common.util.safe_csv import utc_text
from gateway.common.util.units import span
from gateway.common.util.working_hours import working_hours

RECENT_MS: Final = 900_000  # the messages that count as arriving
OFF_MS_MAX: Final = 31 * 86_400_000  # after a start, the sources of so long ago are known
DOWNTIME_SHOWN_MS: Final = 900_000
LOOKUP_STEP: Final = 250
SEARCH_STEP: Final = 1000
GRACE_MS: Final = 900_000  # after a start, a source has its permitted silence to return, but no more than this


@final
class SourceWatch:
    def __init__(self, recorder: Recorder, settings: Settings, now: int) -> None:
        self._recorder, self._live = recorder, recorder.traffic.live
        offset_ms = recorder.offset_ms()
        self._earlier: dict[str, int] = {}  # the last messages that the live tallies do not have
        longest_ms = max([RECENT_MS, *map(_look_back_ms, settings.expected_sources)])
        for name, last in recorder.traffic.last_seen(offset_ms, longest_ms):
            self._earlier.setdefault(name, min(last - offset_ms, now))
        rules = settings.expected_sources
        own = members(rules, self._earlier)
        # By a source's first filter: the last message, or else the start of the watch; and the latter.
        self._heard = {rule.filter: max(map(self._earlier.__getitem__, own[rule.name]), default=now) for rule in rules}
        self._watched = dict.fromkeys(self._heard, now)
        self._started = now
        # The watched sources and inputs that had sent before this start.
        self._were_running = [
            rule for rule in rules if own[rule.name] and (rule.silence or rule.name.startswith(USER_PREFIX))
        ]
        self._silent: set[str] = set()  # by name
        silences_ms = {rule.filter: 1000 * rule.silence for rule in rules}
        for filter, cause, since in recorder.lapses():
            if cause == SILENCE and filter in self._heard:
                self._heard[filter] = min(since - silences_ms[filter] - offset_ms, now - 1)
                self._watched[filter] = now - GRACE_MS
        self._rules: list[SourceRule] = []
        self._first_filters: dict[str, list[str]] = {}  # by any filter: the first of each source that has it
        self._declared = settings.machines
        self._uncollected: dict[str, int] = {}  # by filter: since when
        self.takers = Takers()
        self._groups = LostGroups(recorder)
        self._index = rule_index(())
        self._rules_of: dict[str, list[str]] = {}  # by recent source: the names of the declared ones that it belongs to
        self._looked_up: dict[str, list[str]] = {}  # the same for new sources, until the next check
        self._sending: dict[str, list[str]] = {}  # the reverse
        self._collected = ""  # a source that a destination has taken
        self._recorded = (name for name, _ in recorder.traffic.last_seen(offset_ms, OFF_MS_MAX))  # searched in steps

    def configure(self, settings: Settings, now: int) -> None:
        self._rules, self._rules_of, self._looked_up = settings.expected_sources, {}, {}
        self._index, self._declared = rule_index(self._rules), settings.machines
        self.takers.reconfigured()
        self._groups.configure(settings.source)
        if not settings.input:  # their service may not be loaded
            self._recorder.set_inputs({}, [])
        with_silence = (rule for rule in self._rules if rule.silence and not rule.name.startswith(USER_PREFIX))
        self._recorder.presences.declare({one: 1000 * rule.silence for rule in with_silence for one in rule.filters})
        filters = {rule.filter for rule in self._rules}
        first_filters: dict[str, list[str]] = {}
        for rule in self._rules:
            for filter in rule.filters:
                first_filters.setdefault(filter, []).append(rule.filter)
        self._listen()
        self._first_filters = first_filters
        if first_filters.keys() != self._live.by_filter.keys():
            self._earlier = dict(self._recent(now))
            self._recorder.traffic.take(self._recorder.offset_ms())
            self._live.expect(sorted(first_filters))
        self._heard = {filter: self._heard.get(filter, now) for filter in filters}
        self._watched = {filter: self._watched.get(filter, now) for filter in filters}

    def _listen(self) -> None:
        heard = self._heard
        for filter, tallies in self._live.by_filter.items():
            last = max((tally.last for tally in tallies), default=None)
            for first in self._first_filters.get(filter, ()):
                if last is not None and last > heard[first]:
                    heard[first] = last

    def _recent(self, now: int) -> Iterator[tuple[str, int]]:
        self._earlier = {name: last for name, last in self._earlier.items() if now - last < RECENT_MS}
        yield from self._earlier.items()
        yield from ((tally.name, tally.last) for tally in self._live.tallies.values() if now - tally.last < RECENT_MS)

    def _recent_names(self, now: int) -> list[str]:
        return [name for name, _ in self._recent(now)]

    def _silent_rules(self, now: int) -> list[SourceRule]:
        if not self._rules:
            return []
        self._listen()
        offset_ms = self._recorder.offset_ms()
        due_since = functools.cache(functools.partial(_due_since, now + offset_ms))  # many sources share their hours
        return [
            rule
            for rule in self._rules
            if rule.silence
            and now - self._heard[rule.filter] > 1000 * rule.silence
            and now - self._watched[rule.filter] >= min(1000 * rule.silence, GRACE_MS)
            and self._heard[rule.filter] + offset_ms < due_since(rule.working_hours, 1000 * rule.silence)
        ]

    def has_news(self, now: int) -> bool:
        """Tell whether a silence has begun or ended since the last check."""
        return {rule.name for rule in self._silent_rules(now)} != self._silent

    def prepare(self, now: int) -> Iterator[None]:
        """Look up in steps what ``check`` would have to look up at once, after a start or a new subscription."""
        if self._rules:
            yield from self._look_up_all(self._recent_names(now))
        elif not self._is_still_collected():
            yield from self._look_up_until_collected(self._recent_names(now))

    def _look_up_until_collected(self, recent: list[str]) -> Iterator[None]:
        """Without declared sources, ``check`` only asks whether any source is collected."""
        for number, name in enumerate(self.takers.unanswered(recent), 1):
            if self.takers.takes(name):
                return
            if number % LOOKUP_STEP == 0:
                yield

    def _look_up_all(self, recent: list[str]) -> Iterator[None]:
        for number, name in enumerate(self.takers.unanswered([*recent, *self._heard]), 1):
            self.takers.takes(name)  # the answer is cached
            if number % LOOKUP_STEP == 0:
                yield
        unmatched = [name for name in recent if name not in self._rules_of]
        for number, name in enumerate(unmatched, 1):
            self._looked_up[name] = rules_of(self._index, name)
            if number % LOOKUP_STEP == 0:
                yield

    def check(self, now: int, added: AddedSources | None = None, pauses: Pauses | None = None) -> list[Found]:
        """Return the problems, and pass those of declared sources to the report as interruptions.

        The caller has updated ``takers``.
        """
        if added is not None:
            self._hear_successors(added, now)
        pauses = pauses or Pauses(self._declared)
        offset_ms, silent = self._recorder.offset_ms(), self._silent_rules(now)
        if self._rules:
            recent = self._recent_names(now)
            takes, sending = self.takers.takes, self._members(recent)
            lacking = [rule for rule in self._rules if not any(map(takes, sending.get(rule.name) or rule.filters))]
            lacking = [rule for rule in lacking if added is None or not added.is_ignored(rule)]
        else:
            recent = [] if self._is_still_collected() else self._recent_names(now)
            lacking = []
        if expired := [filter for rule in self._newly_silent(silent) for filter in rule.filters]:
            self._recorder.presences.end(index_of(expired).overlaps, SILENCE)
        self._silent = {rule.name for rule in silent}
        self._uncollected = {rule.filter: self._uncollected.get(rule.filter, now) for rule in lacking}
        lapses = {(one.filter, SILENCE): self._heard[one.filter] + 1000 * one.silence + offset_ms for one in silent}
        lapses |= {(filter, NO_DESTINATION): since + offset_ms for filter, since in self._uncollected.items()}
        of_devices = []
        if added is not None:
            of_devices = added.check(self._is_uncollected)
            lost = {topic: since for topic, since in added.lost_since.items() if not self._is_uncollected(topic)}
            lapses |= {(topic, NO_DESTINATION): since for topic, since in lost.items()}
        self._recorder.set_lapses(lapses, (SILENCE, NO_DESTINATION))
        # After a pause, a source has its permitted silence to return.
        overdue = [
            rule for rule in silent if now + offset_ms - pauses.until(rule.name, rule.filter) > 1000 * rule.silence
        ]
        found = [_silent(rule, self._heard[rule.filter] + offset_ms) for rule in overdue]
        declared = {rule.filter for rule in lacking if not rule.name.startswith(USER_PREFIX)}
        # An input and its source are one machine.
        found += [
            _uncollected(one) for one in lacking if one.filter not in declared or not one.name.startswith(USER_PREFIX)
        ]
        found += of_devices
        if added is not None:
            found += self._groups.check(added.records, pauses, now + offset_ms)
        found += self._downtime(now, pauses)
        is_plain_broker = added is not None and added.is_plain_broker
        if recent and not is_plain_broker and not self._has_collected_source(recent):
            found.append(catalogue.NOTHING_COLLECTED.found(example=sources.node_of(recent[0]) or recent[0]))
        return found

    def _newly_silent(self, silent: list[SourceRule]) -> list[SourceRule]:
        """A PLC stays known while it answers, whatever it publishes."""
        return [rule for rule in silent if rule.name not in self._silent and not rule.name.startswith(USER_PREFIX)]

    def _hear_successors(self, added: AddedSources, now: int) -> None:
        """A source is not silent while its login sends on the topics that have replaced its own."""
        offset_ms, renamed = self._recorder.offset_ms(), {name: login for login, name in added.names().items()}
        for rule in self._silent_rules(now):
            login = rule.login or renamed.get(rule.name, rule.name)
            if last := added.last_of_successor(login, rule.filters):
                self._heard[rule.filter] = max(self._heard[rule.filter], min(last - offset_ms, now))

    def _is_uncollected(self, topic: str) -> bool:
        return any(rule.filter in self._uncollected for rule in self._index.overlapping(topic))

    def _downtime(self, now: int, pauses: Pauses) -> Iterator[Found]:
        """The start has its right time only once the clock is set, so this is worked out at each check."""
        first, last = self._recorder.previous_end, self._started + self._recorder.offset_ms()
        if not first or last - first <= RESTART_MS or now - self._started >= DOWNTIME_SHOWN_MS:
            return
        kinds = {(rule.working_hours, rule.silence, pauses.until(rule.name)): rule for rule in self._were_running}
        for (_hours, _silence, paused_until), rule in kinds.items():
            due = min(max(first, paused_until), last)
            periods = [(due, last)] if rule.hours is None else rule.hours.within(due, last)
            if sum(end - start for start, end in periods) > max(RESTART_MS, 1000 * rule.silence):
                since = f"{utc_text(first)[:19]}Z"
                yield catalogue.GATEWAY_WAS_DOWN.found(duration=span(last - first), since=since, example=rule.name)
                return

    def _members(self, recent: list[str]) -> dict[str, list[str]]:
        """Return the recent sources of each declared one."""
        known = self._rules_of
        if known and known.keys() == set(recent):
            return self._sending
        known, self._looked_up = known | self._looked_up, {}
        self._rules_of = {name: known[name] if name in known else rules_of(self._index, name) for name in recent}
        self._sending = {}
        for name, rules in self._rules_of.items():
            for rule in rules:
                self._sending.setdefault(rule, []).append(name)
        return self._sending

    def _has_collected_source(self, recent: list[str]) -> bool:
        """Tell whether a destination takes any known source. Machines that are off make a stray topic no problem."""
        takes = self.takers.takes
        if self._is_still_collected():
            return True
        if collected := next(filter(takes, recent), ""):
            self._collected = collected
            return True
        searched = list(islice(self._recorded, SEARCH_STEP))
        self._collected = next(filter(takes, searched), self._collected)
        return len(searched) == SEARCH_STEP or self._is_still_collected()

    def _is_still_collected(self) -> bool:
        """Tell whether a destination still takes the source that an earlier check has found."""
        return bool(self._collected) and self.takers.takes(self._collected)


def without_inputs_off(status: Status, machines: DeclaredMachines, utc: Callable[[], int]) -> Status:
    """Leave out the inputs that are offline outside their working hours. Within them, only that time counts.

    An outage also counts only from the end of a pause.
    """
    if all(row["state"] == CONNECTED for row in status["inputs"]):
        return status
    declared = {row.name: hours for row in machines.inputs() if (hours := row.source.hours) is not None}
    rows, now = [], utc()
    for row in status["inputs"]:
        since_pause_s = max(now - machines.paused_until(machines.of_input(row["name"])), 0) // 1000
        if row["state"] != CONNECTED and since_pause_s < row["down_s"]:
            row = row | {"down_s": since_pause_s}
        if row["state"] == CONNECTED or row["name"] not in declared:
            rows.append(row)
        elif (down_ms := declared[row["name"]].expected_ms(now - 1000 * row["down_s"], now)) is not None:
            rows.append(row | {"down_s": down_ms // 1000})
    return status | {"inputs": rows}


def _due_since(utc: int, hours_text: str, silence_ms: int) -> float:
    """Return the UTC time since which a source must have sent a message, or minus infinity if none is due.

    Only a silence within working hours counts. It begins anew with each shift that is longer than it.
    """
    hours = working_hours(hours_text)
    if hours is None or (expected_ms := hours.expected_ms(utc - silence_ms, utc)) == silence_ms:
        return utc - silence_ms
    if expected_ms is None:
        return -math.inf
    shift_start, shift_end = hours.within(utc - expected_ms, utc + silence_ms)[0]
    if shift_end - shift_start > silence_ms:
        return -math.inf
    left_ms = silence_ms
    for start, end in reversed(hours.within(utc - OFF_MS_MAX - silence_ms, utc)):
        if end - start > left_ms:
            return end - left_ms
        left_ms -= end - start
    return -math.inf


def _look_back_ms(rule: SourceRule) -> int:
    """Return the age up to which its last message matters. A silence that adds up over shifts spans their pauses."""
    shifts = () if rule.hours is None else rule.hours.shifts
    adds_up = any(60 * (shift.end - shift.start) <= rule.silence for shift in shifts)
    return 1000 * rule.silence + (OFF_MS_MAX if adds_up else 0)


def _silent(rule: SourceRule, heard_utc: int) -> Found:
    problem = catalogue.INPUT_SILENT if rule.name.startswith(USER_PREFIX) else catalogue.SOURCE_SILENT
    since = f"{utc_text(heard_utc)[:19]}Z"
    return problem.found(
        rule.name, name=rule.name.removeprefix(USER_PREFIX), silence=span(1000 * rule.silence), since=since
    )


def _uncollected(rule: SourceRule) -> Found:
    problem = catalogue.INPUT_UNCOLLECTED if rule.name.startswith(USER_PREFIX) else catalogue.SOURCE_UNCOLLECTED
    return problem.found(rule.name, name=rule.name.removeprefix(USER_PREFIX), topic=rule.topic or rule.node)
