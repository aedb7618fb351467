"""The plant as people see it: machines under their own names, in groups, each with one state."""

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from gateway.common.base.wording import natural_order
from gateway.common.problems.states import OFFLINE, PAUSED, REFUSED, SILENT
from gateway.common.status.inputs import CONNECTED
from gateway.common.status.sources import SourceSummary, title_of
from gateway.common.util.units import count
from gateway.manage.machines.source_directory import NOT_CONNECTED, ONLINE, QUIET_MS, SENDING
from gateway.web.views.advice import LEVELS
from gateway.web.views.rows import BAD, GOOD, IDLE, OFF, WARN

NOT_RUNNING: Final = "not running"
MARKS: Final = (BAD, WARN, OFF, IDLE, GOOD)  # the worst first
STOPPED: Final = (SILENT, OFFLINE, REFUSED, NOT_RUNNING)  # the states in which values are due, but do not come
_WITHOUT_A_PROBLEM: Final = {
    OFFLINE: WARN,
    NOT_RUNNING: WARN,
    PAUSED: OFF,
    SENDING: GOOD,
    ONLINE: GOOD,
    CONNECTED: GOOD,
}
_AFTER_A_NUMBER: Final = {
    ONLINE: SENDING,  # a Sparkplug node sends for as long as it is online
    "wrong values": "with wrong values",
    "wrong clock": "with a wrong clock",
    "values missing": "with values missing",
    "tags failing": "with failing tags",
}


class Machine(NamedTuple):
    name: str  # by which its page and its forms know it
    title: str  # as people call it
    state: str
    mark: str  # the shape and the colour of its state
    is_sending: bool
    source: SourceSummary


class Group(NamedTuple):
    name: str  # "" for the machines without a group
    title: str
    machines: Sequence[Machine]


class Condition(NamedTuple):
    """The state of several machines in a few words, such as "all sending" or "2 silent"."""

    text: str
    mark: str
    is_uniform: bool


def mark_of(source: SourceSummary) -> str:
    return LEVELS[source["level"]] if source["reasons"] else _WITHOUT_A_PROBLEM.get(source["state"], IDLE)


def machine_of(source: SourceSummary, now: int) -> Machine:
    state = source["state"]
    is_recent = source["last_seen"] is not None and now - source["last_seen"] <= QUIET_MS
    sends_despite_a_problem = bool(source["reasons"]) and state not in STOPPED and is_recent
    is_sending = state in (SENDING, ONLINE) or sends_despite_a_problem
    return Machine(source["name"], title_of(source) or "(no name)", state, mark_of(source), is_sending, source)


def groups_of(machines: Iterable[Machine]) -> list[Group]:
    """Return the groups and their machines by name. The machines without a group come last."""
    by_group: dict[str, list[Machine]] = {}
    for machine in sorted(machines, key=lambda machine: natural_order(machine.title)):
        by_group.setdefault(machine.source["group"], []).append(machine)
    others = by_group.pop("", [])
    groups = [Group(name, name, by_group[name]) for name in sorted(by_group, key=natural_order)]
    if others:
        groups.append(Group("", "No group" if groups else "All machines", others))
    return groups


def word_of(machine: Machine) -> str:
    """Return the state under which a machine is counted."""
    return _AFTER_A_NUMBER.get(machine.state, machine.state)


def condition_of(machines: Sequence[Machine]) -> Condition:
    """Name the worst machines, and those that are not connected. There must be at least one machine."""
    mark = min((machine.mark for machine in machines), key=MARKS.index)
    words = Counter(word_of(machine) for machine in machines if machine.mark == mark)
    is_uniform = words.total() == len(machines)
    if len(words) == 1:
        [word] = words
    else:
        word = {GOOD: "connected", IDLE: "quiet"}.get(mark, "with problems")
    if len(machines) == 1:
        return Condition(word, mark, True)
    text = f"{'all' if is_uniform else count(words.total())} {word}"
    if away := sum(machine.state == NOT_CONNECTED and machine.mark != mark for machine in machines):
        text += f", {count(away)} {NOT_CONNECTED}"
    return Condition(text, mark, is_uniform)
