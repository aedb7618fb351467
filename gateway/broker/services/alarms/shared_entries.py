"""Let the alarms of many machines share one entry of a message to people, as they share a line on the pages."""

from collections.abc import Iterator, Sequence
from typing import Final

from gateway.broker.services.alarms.conditions import ENDED_BY_PAUSE
from gateway.broker.services.alarms.digest import DigestEntry, one_line
from gateway.common.base.wording import first_few
from gateway.common.problems.catalogue import PROBLEMS
from gateway.common.problems.lines import Line, Machine, lines_of
from gateway.common.problems.problem import Found, Key

NAMES_MAX: Final = 12  # in an entry


def shared(entries: Sequence[DigestEntry], machines: Sequence[Machine], active: Sequence[Found]) -> list[DigestEntry]:
    """A group's machines fall silent one by one. So its newest entry also counts the ``active`` alarms of the group."""
    *earlier, last = _runs(entries)
    merged = [entry for run in earlier for entry in _merged(run, machines, ())]
    return merged + _merged(last, machines, active)


def _runs(entries: Sequence[DigestEntry]) -> Iterator[list[DigestEntry]]:
    """Split the entries so that no alarm is twice in a run. Merging then keeps each alarm before its recovery."""
    run: list[DigestEntry] = []
    keys: set[Key] = set()
    for entry in entries:
        if entry.case is not None:
            if entry.case.key in keys:
                yield run
                run, keys = [], set()
            keys.add(entry.case.key)
        run.append(entry)
    yield run


def _merged(run: list[DigestEntry], machines: Sequence[Machine], active: Sequence[Found]) -> list[DigestEntry]:
    """A shared entry takes the place of its first alarm."""
    alike: dict[tuple[str, str, str], dict[str, int]] = {}  # the positions, by subject
    for position, entry in enumerate(run):
        if entry.case is not None:
            kind = (entry.case.problem.alarm, entry.state, entry.ending)
            alike.setdefault(kind, {})[entry.case.subject] = position
    kept = dict(enumerate(run))
    groups = {subject: machine.group for machine in machines for subject in machine.subjects}
    for (alarm, state, _), positions in alike.items():
        cases = [case for position in positions.values() if (case := run[position].case)]
        if state == "alarm":
            with_news = {groups.get(subject) for subject in positions} - {None, ""}
            older = (found for found in active if found.problem.alarm == alarm and found.subject not in positions)
            cases += [found for found in older if groups.get(found.subject) in with_news]
        for line in lines_of((case.as_reason() for case in cases), machines):
            own = sorted(positions[subject] for subject in line.subjects if subject in positions)
            if own and line.count > 1:
                for position in own:
                    del kept[position]
                kept[own[0]] = _entry_of(line, run[own[0]])
    return [kept[position] for position in sorted(kept)]


def _entry_of(line: Line, first: DigestEntry) -> DigestEntry:
    names = f"({first_few(line.names, NAMES_MAX)})"
    if first.state == "alarm":
        text = "; ".join(filter(None, (f"{line.text} {names}", line.explanation)))
        return DigestEntry(first.time, first.state, one_line(text), one_line(line.next_step))
    return DigestEntry(first.time, first.state, one_line(f"{_recovery_of(line, first)} {names}"), "")


def _recovery_of(line: Line, first: DigestEntry) -> str:
    if first.ending == ENDED_BY_PAUSE:
        return ENDED_BY_PAUSE + line.text
    fault = PROBLEMS[line.reason["problem"]].machine_fault
    if fault is None or not fault.state:
        return f"no longer true: {line.text}"
    return f"{line.subject} {'is' if line.whole else 'are'} no longer {fault.state}{first.ending}{line.whole}"
