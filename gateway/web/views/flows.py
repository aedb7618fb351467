"""The outage check: doctor's report, as one answer for each destination and one entry for each kind of change."""

from collections.abc import Iterable
from typing import Final, NamedTuple

from gateway.common.base.destinations import uplink_name
from gateway.common.problems import catalogue
from gateway.common.problems import findings as words
from gateway.common.problems.problem import EXPLAIN, Link
from gateway.common.status.sources import SourceSummary
from gateway.common.util.units import in_one_unit
from gateway.manage.doctor.finding import NO, ONLY_WHILE, YES, Finding, Flow, Report
from gateway.manage.doctor.machine_names import MachineNames
from gateway.web.render import Values
from gateway.web.views.advice import href_of, step_of
from gateway.web.views.names import named
from gateway.web.views.rows import BAD, GOOD, WARN


class Tag(NamedTuple):
    text: str
    level: str


class Step(NamedTuple):
    text: str
    form: Link | None


SEVERITIES: Final = {
    words.ERROR: Tag("must change", BAD),
    words.WARNING: Tag("should change", WARN),
    words.NOTE: Tag("note", ""),
}
OUTCOMES: Final = {  # worst first
    NO: Tag("loses data", BAD),
    ONLY_WHILE: Tag("has a risk", WARN),
    YES: Tag("safe", GOOD),
}
LOSSES: Final = {
    words.ALWAYS: "even without an outage",
    words.COLLECTOR_AWAY: "while the destination is offline",
    words.AWAY_TOO_LONG: "if the destination stays offline too long",
    words.COLLECTOR_KILLED: "if the destination crashes",
    words.GATEWAY_DOWN: "while the source cannot reach the gateway",
    words.GATEWAY_KILLED: "if the gateway crashes",
    words.POWER_CUT: "in a power cut",
    words.DEAD_LINK: "until a broken link is noticed",
}
ALIKE_MAX: Final = 20  # listed of one kind of finding, and of the sources of one destination
DESTINATIONS_MAX: Final = 100
_UPLINK_LIMITS: Final = {catalogue.RETENTION_BYTES: "size", catalogue.RETENTION_AGE: "age"}


def flows(report: Report, text: str = "", is_admin: bool = False, sources: Iterable[SourceSummary] = ()) -> Values:
    """Return only the findings and flows that contain ``text``. ``sources`` give the clients people's names."""
    names = MachineNames(sources, report.flows)

    def has(*texts: str) -> bool:
        return text.casefold() in " ".join(texts).casefold()

    kinds: dict[tuple[str, str], list[Finding]] = {}
    for finding in report.findings:
        if not text or has(
            SEVERITIES[finding.severity].text,
            finding.what,
            finding.publisher,
            names.of_client(finding.publisher),
            finding.collector,
            named(finding.collector),
            finding.topic,
        ):
            kinds.setdefault((finding.severity, finding.code), []).append(finding)
    by_destination: dict[str, list[Flow]] = {}
    for flow in sorted(report.flows, key=lambda flow: list(OUTCOMES).index(flow.buffered)):
        if not text or has(
            flow.publisher,
            names.of_client(flow.publisher),
            flow.collector,
            named(flow.collector),
            *flow.topics,
            OUTCOMES[flow.buffered].text,
        ):
            by_destination.setdefault(flow.collector, []).append(flow)
    changes = [_kind(alike, is_admin, names) for alike in kinds.values()]
    return {
        **_headline(report),
        "destinations": [_destination(own, names) for own in list(by_destination.values())[:DESTINATIONS_MAX]],
        "more_destinations": max(0, len(by_destination) - DESTINATIONS_MAX),
        "changes": [change for change in changes if change["level"]],
        "notes": [change for change in changes if not change["level"]],
        "left_out": report.flows_left_out,
        "is_search": bool(text),
    }


def _headline(report: Report) -> Values:
    outage, counts = in_one_unit(report.outage_s), report.counts()
    if not report.flows:
        return {"headline": "No source sends to a destination yet", "level": ""}
    if counts[words.ERROR]:
        return {"headline": f"An outage of {outage} would lose data", "level": BAD}
    if counts[words.WARNING]:
        return {"headline": f"The queues cover an outage of {outage}, with some risks", "level": WARN}
    return {"headline": f"The queues cover an outage of {outage}", "level": GOOD}


def _destination(own: list[Flow], names: MachineNames) -> Values:
    """``own`` has the worst flow first."""
    outcome, level = OUTCOMES[own[0].buffered]
    at_risk = {flow.publisher for flow in own if flow.buffered != YES}
    return {
        "key": own[0].collector,
        "name": named(own[0].collector) or "(no name)",
        "outcome": outcome,
        "level": level,
        "at_risk": len(at_risk),
        "because": _because(own[0]) if at_risk else "",
        "sources": [_source(flow, names) for flow in own[:ALIKE_MAX]],
        "more": max(0, len(own) - ALIKE_MAX),
    }


def _source(flow: Flow, names: MachineNames) -> Values:
    outcome, level = OUTCOMES[flow.buffered]
    more = flow.topic_count - 1
    return {
        "name": named(names.of_client(flow.publisher)) or "(no name)",
        "topics": flow.topics[0] + (f" and {more} more" if more else ""),
        "outcome": outcome,
        "level": level,
        "because": "" if flow.buffered == YES else _because(flow),
    }


def _because(flow: Flow) -> str:
    """Say when values can be lost."""
    if flow.buffered != ONLY_WHILE:
        return flow.because
    when = _either(LOSSES[loss] for loss in flow.loses if loss in LOSSES)
    return f"values can be lost {when}" + (
        f"; they are safe {flow.because}" if words.AWAY_TOO_LONG in flow.loses else ""
    )


def _kind(alike: list[Finding], is_admin: bool, names: MachineNames) -> Values:
    """Explain the first finding of a kind, and list the others."""
    first = alike[0]
    severity, level = SEVERITIES[first.severity]
    step, link = _step(first)
    return {
        "key": f"{first.severity}/{first.code}",
        "severity": severity,
        "level": level,
        "what": names.what(first),
        "why": _sentence(first.why),
        "lost": _either(LOSSES[when] for when in first.loses if when in LOSSES),
        "machine": names.machine(first),
        "step": step,
        "link": _allowed(link, is_admin),
        "others": [_other(other, is_admin, names) for other in alike[1:ALIKE_MAX]],
        "other_count": len(alike) - 1,
    }


def _other(finding: Finding, is_admin: bool, names: MachineNames) -> tuple[str, str, str, Link | None]:
    step, link = _step(finding)
    return names.what(finding), names.machine(finding), step, _allowed(link, is_admin)


def _allowed(link: Link | None, is_admin: bool) -> Link | None:
    return link if link is not None and link.href and (is_admin or not link.needs_admin) else None


def _step(finding: Finding) -> Step:
    """Return what to do in the terms of the web UI, and the form for it if there is one."""
    found = finding.found
    if found is None:
        return Step(finding.setting, None)
    if found.problem in _UPLINK_LIMITS and (uplink := uplink_name(found.subject)):
        step = f"Raise the {_UPLINK_LIMITS[found.problem]} limit of its queue to {found.fields['wanted']}."
        return Step(step, Link("Change the destination", href_of("/uplinks/edit?name={subject}", uplink, {})))
    link = found.problem.link
    step = step_of(link, found.fields) or finding.setting
    if link.href == EXPLAIN.href:  # this page
        return Step(step, None)
    return Step(step, link._replace(href=href_of(link.href, found.subject, found.fields)))


def _either(cases: Iterable[str]) -> str:
    *first, last = list(cases) or [""]
    return f"{', '.join(first)}, or {last}" if first else last


def _sentence(text: str) -> str:
    if text.partition(" ")[0].isalpha():  # an address or a setting keeps its case
        text = text[0].upper() + text[1:]
    return f"{text}." if text else ""
