"""Derive the one health verdict from the problems that the broker, doctor and the report have found."""

import json
from collections.abc import Container, Iterable, Iterator, Sequence
from typing import Final

from gateway.broker.net.control_path import LINE_BYTES_MAX
from gateway.common.problems import catalogue
from gateway.common.problems.causes import root_causes
from gateway.common.problems.findings import GATEWAY
from gateway.common.problems.problem import OFFLINE_AFTER, Found, Problem
from gateway.common.status.alarms import ProblemRow
from gateway.common.status.health import OK, VERDICTS, Health, Reason, more_text
from gateway.manage.doctor.finding import Finding

ALIKE_MAX: Final = 3  # reasons with one code and level; the rest are only counted
SUBJECTS_MAX: Final = 1000  # that are listed of the rest
ALARMS_MAX: Final = 10  # of one surveyed problem; further subjects share one alarm
CHARS_MAX: Final = 400  # of an alarm's subject, text or step, parts of which clients choose


def problems_of(findings: Iterable[Finding]) -> Iterator[Found]:
    """Yield the findings that raise alarms. A step on another machine names that machine.

    Only the broker knows for how long a destination has been down, so that problem is left to it.
    """
    for finding in findings:
        if (found := finding.found) and found.raises_alarm and found.problem.delay_s != OFFLINE_AFTER:
            place = "" if finding.where == GATEWAY else f" (on {finding.machine})"
            yield found._replace(step=found.step + place)


def judge(watched: Iterable[Found], surveyed: Sequence[Found]) -> Health:
    """``watched`` are the broker's problems. Doctor shows some of them too, and each counts once."""
    problems = _each_once(watched, surveyed)
    lacks_destinations = any(found.problem is catalogue.NOTHING_COLLECTED for found in problems)
    as_one = {catalogue.SOURCE_UNCOLLECTED.code} if lacks_destinations else set()
    reasons = sorted(_abridged(_reasons(problems), as_one), key=lambda reason: VERDICTS.index(reason["level"]))
    return {"verdict": reasons[0]["level"] if reasons else OK, "reasons": reasons}


def all_reasons(watched: Iterable[Found], surveyed: Sequence[Found]) -> list[Reason]:
    """Return the reasons of ``judge`` without leaving out any that are alike."""
    return _reasons(_each_once(watched, surveyed))


def _each_once(watched: Iterable[Found], surveyed: Sequence[Found]) -> list[Found]:
    known = {found.key for found in surveyed}
    return [*surveyed, *(found for found in watched if found.key not in known)]


def _reasons(problems: Sequence[Found]) -> list[Reason]:
    return [found.as_reason() for found in root_causes(problems) if found.problem.level != OK]


def _abridged(reasons: list[Reason], as_one: Container[str]) -> Iterator[Reason]:
    """``as_one`` has the codes whose reasons all have the same cause."""
    alike: dict[tuple[str, str], list[Reason]] = {}
    for reason in reasons:
        alike.setdefault((reason["code"], reason["level"]), []).append(reason)
    for (code, _), group in alike.items():
        most = 1 if code in as_one else ALIKE_MAX
        *shown, last = group[:most]
        yield from shown
        more = len(group) - most
        if more > 0:
            last["more"], last["own_text"] = more, last["text"]
            last["more_subjects"] = [reason["subject"] for reason in group[most : most + SUBJECTS_MAX]]
            last["text"] += more_text(more)
            if "headline" in last:
                last["headline"] += more_text(more)
        yield last


def for_alarms(problems: Iterable[Found]) -> list[ProblemRow]:
    """Return the problems that the broker cannot find itself, shortened to fit into one request."""
    alike: dict[Problem, list[Found]] = {}
    for found in sorted(problems, key=lambda found: found.subject):
        if found.problem.surveyed:
            alike.setdefault(found.problem, []).append(found)
    count, chars = ALARMS_MAX, CHARS_MAX
    while True:
        rows = [row for group in alike.values() for row in _alarm_rows(group, count, chars)]
        if len(json.dumps(rows)) < LINE_BYTES_MAX * 3 // 4:
            return rows
        if count:
            count //= 2
        else:
            chars //= 2


def _alarm_rows(group: list[Found], count: int, chars: int) -> Iterator[ProblemRow]:
    shown = group[:count]
    if rest := group[count:]:
        more = more_text(len(rest) - 1) if len(rest) > 1 else ""
        shown.append(rest[0]._replace(subject="").with_text(rest[0].text + more))
    for found in shown:
        step = found.step if len(found.step) <= chars else "forebay status"  # half a command could do harm
        short = found.with_text(found.text[:chars])
        yield short._replace(subject=found.subject[:chars], step=step, fields=_needed_fields(found, chars)).as_row()


def _needed_fields(found: Found, chars: int) -> dict[str, object]:
    """Without these fields, a page has no button for the next step, and a notice takes a destination for a machine."""
    href = found.problem.link.href
    needed = [name for name in found.fields if name == "about" or f"{{{name}}}" in href]
    return {name: found.fields[name] for name in needed if len(str(found.fields[name])) <= chars}
