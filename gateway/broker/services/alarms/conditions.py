"""Turn the problems that the checks find into alarms, by each row's delay and quiet time. Times are monotonic ms."""

from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple, final

from gateway.broker.services.alarms import checks, drops, overload
from gateway.broker.services.alarms.checks import Observed
from gateway.broker.services.alarms.source_names import label_of, with_name
from gateway.common.base.destinations import describe, uplink_name
from gateway.common.problems import catalogue
from gateway.common.problems.problem import OFFLINE_AFTER, Found, Key
from gateway.common.settings.groups.alarms import AlarmSettings
from gateway.common.status.health import FAILING
from gateway.common.util.units import span

TEXTS_MAX: Final = 3  # of the problems that share an alarm
OR_REMOVED: Final = ", or no longer expected"  # ends the recovery of an alarm that a removal ends too
ENDED_BY_PAUSE: Final = "ended by a planned pause: "


class Change(NamedTuple):
    key: Key
    is_active: bool
    text: str
    ended: Found | None = None  # the alarm that has recovered
    ending: str = ""  # ENDED_BY_PAUSE or OR_REMOVED, if its text says so


@final
class Conditions:
    """The alarm state. ``active`` and the counts of ``drops`` survive a restart."""

    def __init__(self, active: dict[Key, Found], dropped: dict[str, int] | None, now: int) -> None:
        self.active = active
        self.drops = drops.DropWatch(dropped)
        self.source_names: dict[str, str] = {}  # the labels and new names; see ``source_names``
        self._due: dict[Key, list[Found]] = {}  # at the last update: the problems whose delay has passed
        self._early: list[Found] = []  # and those that only wait for it
        self._due_at = dict.fromkeys(active, now)  # the last time
        self._found_since: dict[Key, int] = {}
        self._started: int | None = now  # until the first update

    def update(self, seen: Observed, settings: AlarmSettings, now: int) -> list[Change]:
        found = [
            *checks.find(seen, settings, self.active),
            *self.drops.check(seen.status["drops"], seen.dropped, self.active.get(drops.KEY)),
            *(overload.blaming_the_processor(problem, seen.status) for problem in seen.found),
        ]
        found = [problem for problem in found if not seen.is_paused(problem)]
        if self.source_names:  # the survey has named its own
            found = [one if one.problem.surveyed else with_name(one, self.source_names) for one in found]
        self._apply_delays(found, 1000 * settings.alarms_offline_after, now)
        alarms = {key: _merged(problems) for key, problems in self._due.items()}
        changes = [Change(key, True, alarm.text) for key, alarm in alarms.items() if self._is_news(alarm)]
        self.active |= alarms
        self._due_at |= dict.fromkeys(alarms, now)
        for key in [key for key in self.active if key not in alarms]:
            alarm = self.active[key]
            if seen.is_paused(alarm):
                text, ending = ENDED_BY_PAUSE + alarm.text, ENDED_BY_PAUSE
            elif now - self._due_at[key] >= 1000 * alarm.problem.quiet_s:
                ending = OR_REMOVED if alarm.problem.ends_by_removal and not seen.is_expected(alarm) else ""
                text = _recovery(alarm, self.source_names) + ending
            else:
                continue
            del self._due_at[key], self.active[key]
            changes.append(Change(key, False, text, alarm, ending))
        return changes

    def _is_news(self, alarm: Found) -> bool:
        """An alarm is reported once. A gap's alarm is reported again when a possible loss becomes a certain one."""
        before = self.active.get(alarm.key)
        if before is None:
            return True
        has_worsened = alarm.problem.level == FAILING and before.problem.level != FAILING
        return alarm.key.alarm == catalogue.GAP.alarm and has_worsened

    def problems(self) -> Iterator[Found]:
        """Yield what counts for the health: the problems of active alarms, and those that only wait for their delay."""
        for key, alarm in self.active.items():
            yield from self._due.get(key, (alarm,))
        early = {found.key: found for found in self._early if found.key not in self.active}
        yield from early.values()

    def _apply_delays(self, problems: Iterable[Found], offline_after_ms: int, now: int) -> None:
        first_found = now if self._started is None else self._started
        before, self._started = self._found_since, None
        self._found_since, self._due, self._early = {}, {}, []
        for found in problems:
            key, delay_s = found.key, found.problem.delay_s
            delay_ms = offline_after_ms if delay_s == OFFLINE_AFTER else 1000 * delay_s
            lasted_ms = found.lasted_ms
            if lasted_ms is None:
                self._found_since[key] = before.get(key, first_found)
                lasted_ms = max(now - self._found_since[key], delay_ms if key in self.active else 0)
            is_turned_off = delay_s == OFFLINE_AFTER and not offline_after_ms
            if lasted_ms >= delay_ms and not is_turned_off:
                due = self._due.setdefault(key, [])
                alarm = _as_alarm(found, lasted_ms)
                if not any(other.text == alarm.text for other in due):
                    due.append(alarm)
            elif not found.is_harmless:
                self._early.append(found)


def _as_alarm(found: Found, lasted_ms: int) -> Found:
    message = found.problem.alarm_message
    return found.worded(message, lasted=span(lasted_ms)) if message else found


def _merged(problems: list[Found]) -> Found:
    """Return the one alarm of problems that have the same key."""
    if len(problems) == 1:
        return problems[0]
    text = "; also, ".join(found.text for found in problems[:TEXTS_MAX])
    if len(problems) > TEXTS_MAX:
        text += "; and more"
    return problems[0].with_text(text)


def _recovery(alarm: Found, source_names: dict[str, str]) -> str:
    if not alarm.problem.recovery:
        return f"no longer true: {alarm.text}"
    subject = describe(alarm.subject).label if uplink_name(alarm.subject) else label_of(alarm, source_names)
    if alarm.problem is catalogue.STORE_BUFFER_FILLING:
        subject = "the gateway"
    elif alarm.key.alarm == catalogue.GAP.alarm:
        subject = describe(alarm.subject).label if alarm.subject else "the sources (not those of a destination)"
    text = alarm.problem.recovery.format(subject=subject or "other subscribers")
    if alarm.key == drops.KEY:  # the first notice could name only the first drops
        text += drops.period_of(alarm)
    return text
