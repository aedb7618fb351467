"""The health verdict as the web UI gives it: each next step in terms of its pages, with a link to its form."""

from collections.abc import Mapping, Sequence
from typing import Final
from urllib.parse import quote, urlencode

from gateway.common.base.wording import plural
from gateway.common.problems.catalogue import PROBLEMS
from gateway.common.problems.lines import Line
from gateway.common.problems.problem import Link
from gateway.common.status.health import ATTENTION, FAILING, OK, Reason, headline_of
from gateway.manage.wording.first_steps import lacks_destination
from gateway.web import manual
from gateway.web.render import Values
from gateway.web.views.rows import BAD, GOOD, WARN
from gateway.web.views.times import localized

LEVELS: Final = {OK: GOOD, ATTENTION: WARN, FAILING: BAD}
PAST_LOSS: Final = "Some earlier values are missing, but that loss has ended"
CHECKING: Final = "Checking the health"


def without_first_steps(reasons: Sequence[Reason]) -> list[Reason]:
    """Leave out what the guide shows as its next step."""
    return [reason for reason in reasons if not lacks_destination(reason)]


def header(lines: Sequence[Line] | None, error: str, is_being_set_up: bool = False) -> Values:
    """Return the health as shown at the top of every page. ``error`` says why the problems are not known."""
    if lines is None:
        level, text = (BAD, f"No broker: {error}") if error else ("checking", CHECKING)
        return {"level": level, "verdict": "", "text": text, "title": text}
    if not lines:
        if is_being_set_up:
            title = "Nothing is stored until you add a destination"
            return {"level": "checking", "verdict": "setting up", "text": "nothing is stored", "title": title}
        return {"level": GOOD, "verdict": OK, "text": "no problems", "title": "No alarm, error or open gap"}
    text = f"{len(lines)} {plural(len(lines), 'problem')}"
    return {"level": LEVELS[lines[0].level], "verdict": lines[0].level, "text": text, "title": localized(lines[0].text)}


def is_past_loss(reasons: Sequence[Reason]) -> bool:
    """Tell whether the health fails only for gaps whose cause is over."""
    failing = [reason for reason in reasons if reason["level"] == FAILING]
    return bool(failing) and all(reason["fields"].get("has_ended") for reason in failing)


def reason_of(reason: Reason, is_admin: bool) -> Values:
    link = PROBLEMS[reason["problem"]].link
    href = href_of(link.href, reason["subject"], reason["fields"])
    if href.startswith("/destination?") and "destination" in reason:  # others may have the same name
        href += "&" + urlencode({"kind": reason["destination"]["kind"]})
    return {
        "level": LEVELS[reason["level"]],
        "text": sentence(headline_of(reason), reason["problem"]),
        "cause": localized(reason.get("detail", "")),
        "step": step_of(link, reason["fields"]) or reason["next_step"],
        "manual": manual.for_problem(reason["problem"]),
        "label": link.label,
        "href": href if is_admin or not link.needs_admin else "",
    }


def sentence(text: str, problem: str) -> str:
    """Return a problem's text for a page. A name at its start keeps its case."""
    if not PROBLEMS[problem].message.startswith(("{subject}", "{name")):
        text = text[:1].upper() + text[1:]
    return localized(text)


def first_sentence(reasons: Sequence[Reason]) -> str:
    return sentence(reasons[0]["text"], reasons[0]["problem"]) if reasons else ""


def step_of(link: Link, fields: Mapping[str, object]) -> str:
    """Return the next step in the terms of the web UI, or "" if the problem has no such text."""
    try:
        step = link.text.format_map(fields)
    except KeyError:  # an old record of an alarm has no fields
        return ""
    return step[:1].upper() + step[1:]


def href_of(template: str, subject: str, fields: Mapping[str, object]) -> str:
    values = {"subject": subject, **fields}
    try:
        return template.format_map({name: quote(str(value), safe="") for name, value in values.items()})
    except KeyError:  # an old record of an alarm has no fields
        return ""
