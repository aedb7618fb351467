"""A row of the catalogue (``Problem``), and one case of it that a check has found (``Found``).

The texts of a row are templates for ``str.format``. Their parameters are the fields that the check passes to
``Problem.found``, and two more: ``{subject}`` is what the problem is about, such as a collector's name, and ``{arg}``
is the subject as the argument of a command. A command in a step stands between backticks, which are not printed.

A message may end with ``: {cause}`` or ``: {reason}``. That field is the detail, often the words of a driver or a
server, which pages show apart from the headline. An empty detail is left out together with its colon.
"""

import functools
import re
import shlex
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any, Final, NamedTuple, final

from gateway.common.base.destinations import COLLECTOR, SUBSCRIBER, DestinationId, destination_of, destination_of_user
from gateway.common.problems.findings import ERROR, GATEWAY, HERE, PUBLISHER
from gateway.common.status.alarms import ProblemRow
from gateway.common.status.health import ATTENTION, Reason

OFFLINE_AFTER: Final = -1  # as a delay: the setting alarms.offline_after, whose value 0 turns the alarm off
_split_message: Final = functools.cache(re.compile(r"(?P<headline>.* .*): \{(?P<field>cause|reason)\}").fullmatch)


class Link(NamedTuple):
    """The next step in the web UI: a button to the page ``href``. ``text`` replaces a step that names commands.

    Both may use the fields of the problem.
    """

    label: str
    href: str
    text: str = ""
    needs_admin: bool = False


EXPLAIN: Final = Link("Explain", "/flows")  # the page of doctor's findings


class Diagnosis(NamedTuple):
    """What doctor adds when it shows the problem as a finding. See ``gateway.manage.doctor.finding.Finding``."""

    why: str = "{cause}"
    where: str = GATEWAY
    loses: tuple[str, ...] = ()
    only_while: str = ""
    severity: str = ERROR
    code: str = ""  # if doctor was released with another code than the health
    step: str = ""  # if doctor's goes further than the row's
    variant: str = ""  # findings of one code are merged in a text only if they agree in it
    stands_for: str = ""  # the name of the health's problem that this finding tells in its own way
    touches_flows: bool = True  # otherwise no flow lists its code
    is_about_id: bool = False  # its message has a client id, which the name of the machine must not replace


class Place(NamedTuple):
    """Where doctor has found a problem. The last three select the affected flows; "" = all."""

    machine: str = HERE  # the name and address of the machine to change
    where: str = ""  # its role, if that is not the row's
    publisher: str = ""
    topic: str = ""
    collector: str = ""


class Fault(NamedTuple):
    """The few words with which a line names the problem of a machine; see ``lines``."""

    of_one: str  # it follows the name of a machine or a group
    of_several: str
    is_outage: bool = False  # nothing arrives, so machines that have it together probably share its cause
    state: str = ""  # a recovery says that the machines are no longer this


class Key(NamedTuple):
    """Identifies an alarm. Problems with the same key share one."""

    alarm: str
    subject: str


@final
@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class Problem:
    name: str  # unique, and stored with an active alarm
    message: str
    step: str = "{fix}"  # what to do next; by default, the check says it
    ends: str = ""  # when it ends, for the reference
    has_alarm: bool = True  # otherwise it is a warning or a note of doctor, which the health ignores
    level: str = ATTENTION  # of the health while it lasts. A row with OK only announces something that is over.
    delay_s: int = 0  # how long it must last before its alarm is raised
    quiet_s: int = 0  # how long it must be absent before its alarm recovers
    begins: str = ""  # when it begins, for the reference
    general_step: str = ""  # for the reference, if the step depends on the case or only names what to change
    summary: str = ""  # replaces a long message in the first line of a page
    alarm_message: str = ""  # replaces the message after the delay; ``{lasted}`` is the time so far
    recovery: str = ""  # the text of the recovery notice. It can use only ``{subject}``.
    ends_by_removal: bool = False  # it also ends when its subject is removed, which the recovery then allows for
    only_delays: bool = False  # values wait in a queue, and none is lost
    spares_data: bool = False  # like ``only_delays``, it leaves what the gateway has received whole
    source_state: str = ""  # the state that it gives to its source; see ``states``
    destination_state: str = ""
    machine_fault: Fault | None = None  # without a fault, a line names the problem by its headline
    destination_fault: str = ""  # what follows the name of a destination in a line
    guide: str = ""  # the section of the user's guide that explains its code
    about: str = ""  # the kind of destination whose name is the subject; a case's field ``about`` replaces it
    link: Link = EXPLAIN
    diagnosis: Diagnosis | None = None  # if doctor shows it
    meaning: str = ""  # for the reference of doctor, if that says more than ``begins``
    surveyed: bool = False  # its check is too costly for the broker's event loop, and runs in the health survey
    # Only for rows that share a released code, or were released under two:
    health_code: str = ""
    alarm_name: str = ""

    @property
    def code(self) -> str:
        """Its code in the health."""
        return self.health_code or self.name

    @property
    def alarm(self) -> str:
        """The name of its alarm."""
        return self.alarm_name or self.code

    def variant(self, *, name: str, **differences: Any) -> Problem:
        """Return another row with this row's code, whose guide the reference names only once."""
        return replace(self, name=name, health_code=self.code, guide="", **differences)

    def found(self, subject: str = "", /, *, label: str = "", **fields: Any) -> Found:
        """Describe one case. The fields are JSON values. If the subject is a destination's client id, ``label`` is the
        name that the message has in its place.
        """
        values = parameters(subject, fields)
        headline, detail = _headline_and_detail(self.message, values | {"subject": label or subject})
        return Found(self, subject, headline, filled(self.step, values), fields, detail=detail)


class Found(NamedTuple):
    problem: Problem
    subject: str
    headline: str
    step: str
    fields: Mapping[str, Any]
    lasted_ms: int | None = None  # if the check measures that; otherwise it counts from the first check that found it
    is_harmless: bool = False  # the health counts it only once its alarm is raised
    detail: str = ""
    place: Place = Place()
    is_lowered: bool = False  # this case is one severity milder than its row

    @property
    def text(self) -> str:
        return f"{self.headline}: {self.detail}" if self.detail else self.headline

    def worded(self, message: str, **more: str) -> Found:
        """Take the headline and the detail from this template."""
        headline, detail = _headline_and_detail(message, parameters(self.subject, self.fields) | more)
        return self._replace(headline=headline, detail=detail)

    def with_text(self, text: str) -> Found:
        return self._replace(headline=text, detail="")

    @property
    def key(self) -> Key:
        return Key(self.problem.alarm, self.subject)

    @property
    def destination(self) -> DestinationId | None:
        """The destination that it is about. None if the subject is a plain client id, or anything else."""
        kind = self.fields.get("about", self.problem.about)
        if kind == COLLECTOR:  # the checks of collectors also watch outputs
            return destination_of_user(self.subject)
        found = DestinationId(kind, self.subject) if kind else destination_of(self.subject)
        return None if found.kind == SUBSCRIBER else found

    def lasting(self, lasted_ms: int) -> Found:
        return self._replace(lasted_ms=lasted_ms)

    def harmless_if(self, condition: bool) -> Found:
        return self._replace(is_harmless=condition)

    def at(
        self, machine: str = HERE, *, where: str = "", publisher: str = "", topic: str = "", collector: str = ""
    ) -> Found:
        return self._replace(place=Place(machine, where, publisher, topic, collector))

    def at_client(self, machine: str, role: str, where: str = "") -> Found:
        """Limit it to the flows of its subject, whose role is that of a publisher or of a collector."""
        publisher, collector = (self.subject, "") if role == PUBLISHER else ("", self.subject)
        return self.at(machine, where=where, publisher=publisher, collector=collector)

    def lowered_if(self, condition: bool) -> Found:
        """Make an error a warning, or a warning a note."""
        return self._replace(is_lowered=condition)

    @property
    def raises_alarm(self) -> bool:
        return self.problem.has_alarm and not self.is_lowered

    def as_reason(self) -> Reason:
        reason: Reason = {
            "level": self.problem.level,
            "code": self.problem.code,
            "text": self.text,
            "next_step": self.step,
            "subject": self.subject,
            "problem": self.problem.name,
            "fields": dict(self.fields),
        }
        if self.detail:
            reason["headline"], reason["detail"] = self.headline, self.detail
        if destination := self.destination:
            reason["destination"] = {"kind": destination.kind, "name": destination.name}
        return reason

    def as_row(self) -> ProblemRow:
        row: ProblemRow = {
            "alarm": self.problem.alarm,
            "subject": self.subject,
            "text": self.text,
            "problem": self.problem.name,
            "next_step": self.step,
            "fields": dict(self.fields),
        }
        if self.detail:
            row["headline"], row["detail"] = self.headline, self.detail
        return row


def _headline_and_detail(message: str, values: Mapping[str, Any]) -> tuple[str, str]:
    if parts := _split_message(message):
        return parts["headline"].format_map(values), str(values[parts["field"]])
    return message.format_map(values), ""


def filled(template: str, values: Mapping[str, Any]) -> str:
    return template.replace("`", "").format_map(values)


def parameters(subject: str, fields: Mapping[str, Any]) -> dict[str, Any]:
    return {"subject": subject, "arg": argument(subject), **fields}


def argument(text: str) -> str:
    """Quote text for the shell. Clients choose their own ids, so keep one from being read as an option."""
    return f"-- {shlex.quote(text)}" if text.startswith("-") else shlex.quote(text)
