"""Turn problems into the short lines that people read on the pages, in the terminal and in e-mail.

A line has a subject and a fault: "Press 4 is silent". One fault of a group, or of many machines, is one line. The worst
level comes first. Within a level, destinations come before machines, and machines before the gateway itself.
"""

import contextlib
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import Final, NamedTuple, final

from gateway.common.base.destinations import COLLECTOR, OUTPUT, SPARKPLUG_HOST, UPLINK, DestinationId
from gateway.common.base.wording import first_few, natural_order
from gateway.common.problems import findings, states
from gateway.common.problems.catalogue import OUTPUT_FAILING, PROBLEMS
from gateway.common.problems.causes import OF_SUBJECT
from gateway.common.problems.problem import Fault
from gateway.common.status.health import VERDICTS, Reason, headline_of, more_text

# What a line is about
DESTINATION: Final = "destination"
MACHINES: Final = "machines"
GATEWAY: Final = "gateway"

NAMES_MAX: Final = 3  # that a line shows
SINGLE_LINES_MAX: Final = 2  # of one fault; more machines share a line
GROUP_LINES_MAX: Final = 4  # of one fault; more groups share a line
SHARED_CAUSE: Final = (
    "check what these machines share, such as their power or their switch; if they are off on purpose, pause them"
)
NOUNS: Final = {
    OUTPUT: "the database",
    UPLINK: "the broker",
    SPARKPLUG_HOST: "the Sparkplug host",
    COLLECTOR: "the destination",
}
_FAULTS: Final = {name: row.machine_fault for name, row in PROBLEMS.items() if row.machine_fault}
_FAULT_RANKS: Final = {  # within a level: outages first, and then as the states are ranked
    fault: (not fault.is_outage, states.rank(row.source_state or row.destination_state, states.OF_SOURCES), fault)
    for row in PROBLEMS.values()
    if (fault := row.machine_fault)
}


class Machine(NamedTuple):
    name: str  # as it is listed
    title: str  # as people call it
    group: str = ""
    subjects: frozenset[str] = frozenset()  # all names under which a problem may know it
    reasons: Sequence[Reason] = ()  # its problems, if they are known apart from the health's
    off_since: int | None = None  # UTC ms; it counts only if the machine has an outage
    is_paused: bool = False


@final
@dataclass(frozen=True, slots=True)
class Line:
    level: str
    about: str
    subject: str  # empty if the fault is a whole sentence
    fault: str
    reason: Reason  # of its first case
    next_step: str
    detail: str = ""  # the cause, if all cases have the same
    since: int | None = None  # UTC ms, of the earliest case
    count: int = 1
    group: str = ""  # if it is about one group
    whole: str = ""  # ends the fault if all machines of the group have it: ": all 18 machines"
    names: Sequence[str] = ()  # people's names of its machines, or of its groups if it is about several
    machines: Sequence[str] = ()  # as they are listed
    subjects: Sequence[str] = ()  # of their problems
    advice: str = ""  # a next step without commands, for machines that have stopped together

    @property
    def text(self) -> str:
        return f"{self.subject} {self.fault}" if self.subject else self.fault

    @property
    def few_names(self) -> str:
        return first_few(self.names, NAMES_MAX) if self.count > 1 else ""

    def with_context(self) -> str:
        """Return the text with what becomes of the values, since when, and which machines."""
        problem = PROBLEMS.get(self.reason["problem"])
        text = self.text
        if self.subject and problem is not None and problem.only_delays:
            values = "they" if problem is OUTPUT_FAILING else "its values"  # that fault has named the values
            text += f", so {values} wait on the gateway (nothing is lost until the queue is full)"
        if self.since is not None:
            text += f", since {datetime.fromtimestamp(self.since / 1000, UTC):%Y-%m-%dT%H:%M:%SZ}"
        return f"{text} ({self.few_names})" if self.few_names else text

    @property
    def explanation(self) -> str:
        """The cause, or else what the first machine's full text says beyond the fault, such as a topic."""
        fault = _FAULTS.get(self.reason["problem"])
        if self.about != MACHINES or fault is None or fault.is_outage:
            return self.detail
        text = self.reason.get("own_text", self.reason["text"])
        return f"for example, {text}" if self.count > 1 and text else text


class _Case(NamedTuple):
    machine: Machine
    reason: Reason


def lines_of(
    reasons: Iterable[Reason], machines: Sequence[Machine], down_since: Mapping[DestinationId, int] | None = None
) -> list[Line]:
    """``machines`` are all of the plant, since a line says how much of a group has the fault."""
    of_machines: list[Reason] = []
    lines: list[Line] = []
    for reason in reasons:
        if is_of_machine(reason):
            of_machines.append(reason)
        else:
            lines.append(_line_of(reason, down_since or {}))

    by_fault: dict[tuple[Fault, str], dict[str, _Case]] = {}  # by fault and level, and then by machine
    for case in _cases(of_machines, machines):
        fault = _FAULTS[case.reason["problem"]]
        by_fault.setdefault((fault, case.reason["level"]), {}).setdefault(case.machine.name, case)
    sizes = Counter(machine.group for machine in machines if not machine.is_paused)
    for fault, level in sorted(by_fault, key=lambda key: _FAULT_RANKS[key[0]]):
        cases = sorted(by_fault[fault, level].values(), key=lambda case: natural_order(case.machine.title))
        lines += _lines_of_fault(fault, cases, sizes)

    ranks = (DESTINATION, MACHINES, GATEWAY)
    return sorted(lines, key=lambda line: (VERDICTS.index(line.level), ranks.index(line.about)))


def is_of_machine(reason: Reason) -> bool:
    """Tell whether a problem may share a line with the same problem of other machines."""
    return bool(reason["subject"]) and "destination" not in reason and reason["problem"] in _FAULTS


# Destinations and the gateway


def _line_of(reason: Reason, down_since: Mapping[DestinationId, int]) -> Line:
    subject, fault, since = "", headline_of(reason), None
    problem = PROBLEMS.get(reason["problem"])
    if "destination" in reason:
        destination = DestinationId(**reason["destination"])
        since = down_since.get(destination)
        if problem is not None and problem.destination_fault and destination.kind in NOUNS:
            subject = f"{NOUNS[destination.kind]} {destination.name}"
            fault = problem.destination_fault
            if "more" in reason:
                fault += more_text(reason["more"])
    return Line(
        level=reason["level"],
        about=DESTINATION if _is_of_destination(reason) else GATEWAY,
        subject=subject,
        fault=fault,
        reason=reason,
        next_step=reason["next_step"],
        detail=reason.get("detail", ""),
        since=since,
        count=1 + reason.get("more", 0),
    )


def _is_of_destination(reason: Reason) -> bool:
    problem = PROBLEMS.get(reason["problem"])
    if "destination" in reason or (problem is not None and problem.destination_state):
        return True
    return problem is not None and problem.diagnosis is not None and problem.diagnosis.where == findings.COLLECTOR


# Machines


def _cases(reasons: list[Reason], machines: Sequence[Machine]) -> Iterator[_Case]:
    """Yield the machines' own problems, and give each further reason to the machine that it names."""
    cases = [_Case(machine, reason) for machine in machines for reason in machine.reasons if is_of_machine(reason)]
    told = {(case.reason["code"], case.reason["subject"]) for case in cases}
    by_subject = {subject: machine for machine in machines for subject in machine.subjects}
    by_subject |= {machine.name: machine for machine in machines}
    for reason in (single for abridged in reasons for single in _each_of(abridged)):
        subject = reason["subject"]
        if (reason["code"], subject) not in told:
            cases.append(_Case(by_subject.get(subject) or Machine(subject, subject), reason))

    present = {(case.machine.name, case.reason["problem"]) for case in cases}
    for case in cases:
        causes = OF_SUBJECT.get(PROBLEMS[case.reason["problem"]], ())
        if not any((case.machine.name, cause.name) in present for cause in causes):
            yield case


def _each_of(reason: Reason) -> Iterator[Reason]:
    """Undo the health's abridging. Of the reasons that it has left out, only the subjects are known."""
    yield reason
    for subject in reason.get("more_subjects", ()):
        other = reason | {"subject": subject, "text": "", "fields": {}, "next_step": "forebay doctor --all"}
        other.pop("headline", None)
        other.pop("detail", None)
        other.pop("own_text", None)
        yield other


def _lines_of_fault(fault: Fault, cases: list[_Case], sizes: Mapping[str, int]) -> list[Line]:
    by_group: dict[str, list[_Case]] = {}
    for case in cases:
        by_group.setdefault(case.machine.group, []).append(case)
    groups = [group for group, own in by_group.items() if group and len(own) > 1]
    if len(groups) > GROUP_LINES_MAX:  # scattered faults must not hide a group that has mostly failed
        groups = [group for group in groups if 2 * len(by_group[group]) > sizes.get(group, 0)]
    groups.sort(key=lambda group: (-len(by_group[group]), natural_order(group)))

    if len(groups) > GROUP_LINES_MAX:
        together = [case for group in groups for case in by_group[group]]
        line = _shared_line(f"{len(together)} machines in {len(groups)} groups", fault.of_several, together)
        lines = [_with_shared_cause(replace(line, names=groups), fault)]
    else:
        lines = [_line_of_group(fault, group, by_group[group], sizes.get(group, 0)) for group in groups]

    in_lines = set(groups)
    others = [case for case in cases if case.machine.group not in in_lines]
    if len(others) > SINGLE_LINES_MAX:
        subject = f"{len(others)} other machines" if lines else f"{len(others)} machines"
        return [*lines, _shared_line(subject, fault.of_several, others)]
    return lines + [_shared_line(case.machine.title, fault.of_one, [case]) for case in others]


def _line_of_group(fault: Fault, group: str, cases: list[_Case], size: int) -> Line:
    if len(cases) >= size:
        whole = ": both machines" if len(cases) == 2 else f": all {len(cases)} machines"
        line = replace(_shared_line(group, fault.of_one + whole, cases), whole=whole)
    else:
        line = _shared_line(f"{len(cases)} of {size} machines in {group}", fault.of_several, cases)
    line = replace(line, group=group)
    return _with_shared_cause(line, fault) if 2 * len(cases) > size else line


def _with_shared_cause(line: Line, fault: Fault) -> Line:
    return replace(line, next_step=SHARED_CAUSE, advice=SHARED_CAUSE) if fault.is_outage else line


def _shared_line(subject: str, fault: str, cases: list[_Case]) -> Line:
    first = next((case for case in cases if case.reason["text"]), cases[0])
    details = {case.reason.get("detail", "") for case in cases}
    step = first.reason["next_step"]
    if any(case.reason["next_step"] != step for case in cases):
        step = f"for {first.machine.title}, and likewise for the others: {step}"
    return Line(
        level=first.reason["level"],
        about=MACHINES,
        subject=subject,
        fault=fault,
        reason=first.reason,
        next_step=step,
        detail=details.pop() if len(details) == 1 else "",
        since=min(filter(None, map(_since, cases)), default=None),
        count=len(cases),
        names=[case.machine.title for case in cases],
        machines=[case.machine.name for case in cases],
        subjects=[case.reason["subject"] for case in cases],
    )


def _since(case: _Case) -> int | None:
    if not _FAULTS[case.reason["problem"]].is_outage:
        return None
    with contextlib.suppress(KeyError, ValueError):  # only a silence says when it began
        return int(1000 * datetime.fromisoformat(case.reason["fields"]["since"]).timestamp())
    return case.machine.off_since
