"""The health verdict, which ``gateway.manage.doctor.health`` derives. See docs/every-day/health.md."""

from typing import Any, Final, NotRequired, TypedDict

from gateway.common.status.alarms import ProblemRow

FAILING: Final = "failing"  # data is missing, is being lost, or cannot be stored
ATTENTION: Final = "attention"
OK: Final = "ok"
VERDICTS: Final = (FAILING, ATTENTION, OK)  # the worst first


class NamedDestination(TypedDict):
    kind: str  # collector, output, uplink, sparkplug_host or subscriber
    name: str


class Reason(TypedDict):
    level: str
    code: str  # see docs/reference/problems.md
    text: str
    next_step: str
    subject: str  # what it is about, such as a collector's name
    problem: str  # the name of its row in the catalogue; several rows may share a code
    fields: dict[str, Any]  # the parameters of the text
    headline: NotRequired[str]  # the two parts of the text, if it ends with a cause
    detail: NotRequired[str]
    destination: NotRequired[NamedDestination]  # that the subject stands for, unless that is a plain client id
    more: NotRequired[int]  # alike reasons that the health leaves out; its text then ends with their number
    own_text: NotRequired[str]  # the text without that number
    more_subjects: NotRequired[list[str]]  # of the first thousand of those


def more_text(count: int) -> str:
    """Return the end of a text that stands for further cases."""
    return f", and {count} more like this"


def headline_of(reason: Reason) -> str:
    return reason.get("headline", reason["text"])


class Health(TypedDict):
    verdict: str
    reasons: list[Reason]  # the worst first


class HealthFacts(TypedDict):
    """The broker's answer to the ``health`` command."""

    alarms: list[ProblemRow]  # what the broker's own checks have found, also before its alarm
    source_names: dict[str, str]  # of the renamed sources, by login
