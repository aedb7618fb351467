"""Findings, flows and the report.

``as_dict`` defines the ``--json`` output. Fields may be added but never change meaning.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final, final

from gateway.common.problems.findings import SEVERITIES
from gateway.common.problems.problem import Found, filled, parameters

YES: Final = "yes"
NO: Final = "no"
ONLY_WHILE: Final = "only_while"
_FOR_TEXT: Final = ("problem", "subject", "variant", "what_parts", "condition", "faults")


@final
@dataclass(frozen=True, slots=True)
class Finding:
    """A problem and its fix.

    ``publisher``, ``topic`` and ``collector`` select the affected flows; "" = all.
    """

    code: str
    severity: str
    what: str
    why: str
    setting: str  # what to set: "qos = 1"
    where: str  # the role of the machine to change: publisher, collector, gateway or network
    machine: str  # the name and address of the machine to change
    publisher: str = ""
    topic: str = ""
    collector: str = ""
    loses: tuple[str, ...] = ()  # empty = nothing is lost by it
    only_while: str = ""  # ends the sentence "buffered only while ..."
    problem: str = ""  # with the subject, it identifies the same case in the health
    subject: str = ""
    variant: str = ""
    what_parts: tuple[str, ...] = ()  # ``what``, split where the name of the publisher's machine may stand
    found: Found | None = field(default=None, compare=False)  # it does not travel to a command


def finding_of(found: Found) -> Finding:
    """Show a problem of the catalogue as a finding. No other function makes one."""
    diagnosis, place = found.problem.diagnosis, found.place
    assert diagnosis is not None, f"the row {found.problem.name} has no diagnosis"
    values = parameters(found.subject, found.fields)
    names_machine = bool(place.publisher) and place.publisher == found.subject and not diagnosis.is_about_id
    return Finding(
        code=diagnosis.code or found.problem.code,
        severity=SEVERITIES[SEVERITIES.index(diagnosis.severity) + found.is_lowered],
        what=found.text,
        why=filled(diagnosis.why, values),
        setting=filled(diagnosis.step, values) or found.step,
        where=place.where or diagnosis.where,
        machine=place.machine,
        publisher=place.publisher,
        topic=place.topic,
        collector=place.collector,
        loses=diagnosis.loses,
        only_while=filled(diagnosis.only_while, values),
        problem=diagnosis.stands_for or found.problem.name,
        subject=found.subject,
        variant=filled(diagnosis.variant, values),
        what_parts=(
            tuple(part.format_map(values) for part in found.problem.message.split("{subject}"))
            if names_machine
            else (found.text,)
        ),
        found=found,
    )


@final
@dataclass(frozen=True, slots=True)
class Flow:
    """The topics from one publisher to one collector, and whether they are buffered end to end."""

    publisher: str
    topics: tuple[str, ...]  # some of them
    topic_count: int
    collector: str
    publish_qos: tuple[int, ...]  # seen
    subscription_qos: int
    qos: int  # the lowest at which messages are delivered
    buffered: str  # "yes", "no", "only_while"
    because: str
    loses: tuple[str, ...] = ()
    findings: tuple[str, ...] = ()  # codes
    condition: str = ""  # ends the sentence "buffered only while ..."; in JSON, it is part of ``because``
    faults: tuple[tuple[str, ...], ...] = ()  # if it is not buffered: the ``what_parts`` of the findings that say why


@final
@dataclass(frozen=True, slots=True)
class Report:
    outage_s: int  # to plan for
    flows: list[Flow] = field(default_factory=list)
    findings: list[Finding] = field(default_factory=list)
    flows_left_out: int = 0  # beyond the limit; buffered flows are omitted first
    topics_left_out: int = 0  # not analysed
    topics_seen: int = 0  # published to, with or without a collector
    labels: dict[str, str] = field(default_factory=dict)  # the owner's names for destinations, by client id

    def counts(self) -> dict[str, int]:
        return {severity: sum(f.severity == severity for f in self.findings) for severity in SEVERITIES}

    def as_dict(self, for_text: bool = False) -> dict[str, Any]:
        """``for_text`` adds what a command needs to print the report."""
        left_out = ("found",) if for_text else ("found", *_FOR_TEXT)
        return {
            "outage_s": self.outage_s,
            "flows": [_plain(flow, left_out) for flow in self.flows],
            "findings": [_plain(finding, left_out) for finding in self.findings],
            "flows_left_out": self.flows_left_out,
            "topics_left_out": self.topics_left_out,
            "topics_seen": self.topics_seen,
            "counts": self.counts(),
        } | ({"labels": self.labels} if for_text else {})

    @classmethod
    def from_dict(cls, sent: Mapping[str, Any]) -> Report:
        flows = [_restored(Flow, row) for row in sent["flows"]]
        findings = [_restored(Finding, row) for row in sent["findings"]]
        left_out = sent["flows_left_out"], sent["topics_left_out"]
        return cls(sent["outage_s"], flows, findings, *left_out, sent["topics_seen"], sent.get("labels", {}))


def _plain(row: Finding | Flow, left_out: tuple[str, ...]) -> dict[str, Any]:
    """Convert to a dict without the deep copy that asdict() makes."""
    return {name: getattr(row, name) for name in row.__slots__ if name not in left_out}


def _restored[Row: (Finding, Flow)](kind: type[Row], sent: Mapping[str, Any]) -> Row:
    """Undo ``_plain`` and JSON. A gateway of another release may send other fields."""
    known: dict[str, Any] = {name: sent[name] for name in kind.__slots__ if name in sent}
    known |= {name: tuple(value) for name, value in known.items() if isinstance(value, list)}
    return kind(**known)


def ranked(findings: Iterable[Finding]) -> list[Finding]:
    """Deduplicate findings and sort them by severity, then machine."""
    unique = dict.fromkeys(findings)
    return sorted(unique, key=lambda f: (SEVERITIES.index(f.severity), f.where, f.machine, f.code))
