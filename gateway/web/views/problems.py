"""The top of the Overview: whether the data is safe, and each problem as one short line with its next step."""

import contextlib
from collections.abc import Sequence
from typing import Final, NamedTuple

from gateway.common.base.wording import first_few, plural
from gateway.common.problems import catalogue
from gateway.common.problems.lines import MACHINES, NOUNS, Line
from gateway.common.status.health import FAILING, Reason, headline_of, more_text
from gateway.common.util.times import parse_time, utc_ms
from gateway.common.util.units import count
from gateway.web.render import Values
from gateway.web.views import advice, times
from gateway.web.views.machine_table import Listing, selection_text
from gateway.web.views.machines import STOPPED, Machine
from gateway.web.views.rows import BAD, GOOD, WARN, Row, link

SAFE: Final = "All received data is safe"
NEARLY_FULL: Final = "Nothing is lost yet, but a queue is nearly full"
MISSING: Final = "Data is missing"
MAY_BE_MISSING: Final = "Data may be missing"
AT_RISK: Final = "Data is missing or at risk"
ATTENTION: Final = "Attention needed"
LINES_MAX: Final = 30
NAMED_MAX: Final = 2  # destinations in the headline
PAUSED_BY_NAME_MAX: Final = 20  # machines that fit into a link

_HARMLESS: Final = {name for name, row in catalogue.PROBLEMS.items() if row.only_delays or row.spares_data}
_OF_PLCS: Final = {name for name in catalogue.PROBLEMS if name.startswith("input_")}
_FILLING: Final = catalogue.STORE_BUFFER_FILLING.code
_GAP: Final = catalogue.GAP.code


class Headline(NamedTuple):
    text: str
    level: str  # GOOD only if the data is safe; "" while that is not known
    details: str = ""


def headline(reasons: Sequence[Reason], destinations: Sequence[Row], machines: Sequence[Machine]) -> Headline:
    """``reasons`` are all those of the health."""
    harmful = [reason for reason in reasons if reason["problem"] not in _HARMLESS]
    waiting = _waiting(destinations, harmful)
    details = " ".join(filter(None, (_loss(harmful, bool(waiting)), waiting, _stopped(machines))))
    if any(reason["level"] == FAILING for reason in harmful):
        if advice.is_past_loss(harmful):
            return Headline(advice.PAST_LOSS, BAD, details)
        has_gap = any(reason["code"] == _GAP and reason["level"] == FAILING for reason in harmful)
        return Headline(MISSING if has_gap else AT_RISK, BAD, details)
    codes = {reason["code"] for reason in harmful}
    if _GAP in codes:
        return Headline(MAY_BE_MISSING, WARN, details)
    if _FILLING in codes:
        return Headline(NEARLY_FULL, WARN, details)
    if harmful:
        return Headline(ATTENTION, WARN, details)
    if not destinations:
        return Headline("No destination takes the data", WARN, "Nothing is delivered until you add one.")
    if details or reasons:
        return Headline(SAFE, GOOD, details)
    return Headline(SAFE, GOOD, "Nothing needs your attention. There is no open gap in the last seven days.")


def before_first_delivery(has_values: bool, has_destination: bool) -> Headline:
    is_unstored = has_values and not has_destination
    why = "Messages arrive, but they are not stored until a destination takes them." if is_unstored else ""
    details = f"{why or 'The gateway is running.'} Follow the first steps below."
    return Headline("No data is being delivered yet" if has_values else "No data is coming in yet", "", details)


def _loss(harmful: Sequence[Reason], is_waiting: bool) -> str:
    """A loss counts as ended only after some minutes. Until then, say whether anything shows that it goes on."""
    gaps = [reason["fields"] for reason in harmful if reason["code"] == _GAP]
    if not gaps:
        return ""
    cause = f"Cause: {gaps[0]['why']}. " if len(gaps) == 1 and gaps[0].get("why") else ""
    if cause and gaps[0].get("whose"):
        cause = f"Missing{gaps[0]['whose']}. {cause}"
    if all(fields.get("has_ended") for fields in gaps):
        return f"{cause}Resend or acknowledge the gap in the report."
    if is_waiting or len(harmful) > len(gaps):
        return f"{cause}The loss may go on until the other problems are solved. The report shows the gap."
    now = utc_ms()
    if ends := [parse_time(fields["end"], now) for fields in gaps if fields.get("end")]:
        cause += f"The last missing data is from {times.short_time(max(ends), now)}. "
    return f"{cause}There is no sign of further loss. The report shows the gap."


def _waiting(destinations: Sequence[Row], harmful: Sequence[Reason]) -> str:
    names = [row.name for row in destinations if row.queued and not row.is_sending]
    if not names:
        return ""
    text = f"Values for {first_few(names, NAMED_MAX)} wait in the queue."
    if any(reason["code"] in (_FILLING, catalogue.STORE_FULL.code) for reason in harmful):
        text += f" Bring {plural(len(names), 'it', 'them')} back, or raise the limit."
    return text


def _stopped(machines: Sequence[Machine]) -> str:
    stopped = [machine for machine in machines if machine.state in STOPPED and not machine.is_sending]
    if len(stopped) == 1:
        return f"Nothing arrives from {stopped[0].title}."
    return f"Nothing arrives from {count(len(stopped))} machines." if stopped else ""


def problem_of(line: Line, is_admin: bool, now: int) -> Values:
    """Return the values of the macro ``problem_list``."""
    shown = advice.reason_of(line.reason, is_admin)
    before, subject, fault = _parts(line)
    is_shared = line.about == MACHINES and line.count > 1
    shown |= {
        "key": f"{line.reason['problem']} {line.group or line.reason['subject']}",
        "before": before,
        "subject": subject,
        "fault": fault,
        **_times(line, now),
        "pause": _pause_link(line) if is_admin and line.about == MACHINES else "",
    }
    if catalogue.PROBLEMS[line.reason["problem"]].only_delays:  # the headline says that nothing is lost
        shown["text"] = _summary(line.reason)
    if shown["text"] == fault:
        shown["text"] = ""
    if is_shared:
        listing = Listing(group=line.group) if line.group else Listing(state="problem")
        shown |= {
            "text": f"The machines: {line.few_names}" if len(line.names) == line.count else f"In {line.few_names}",
            "cause": times.localized(line.detail),
            "step": f"{line.advice[0].upper()}{line.advice[1:]}." if line.advice else shown["step"],
            "label": f"Show {line.group}" if line.group else "Show the machines",
            "href": listing.href(),
        }
    return shown


def _times(line: Line, now: int) -> Values:
    """A gap has an end, unlike a problem that lasts."""
    fields = line.reason["fields"]
    if line.reason["code"] == _GAP and fields.get("since") and fields.get("start") and fields.get("end"):
        first, last = (parse_time(fields[key], now) for key in ("start", "end"))
        return {"since": f"from {times.short_time(first, now)}", "lasted": times.duration(last - first)}
    if line.since:
        return {"since": f"since {times.short_time(line.since, now)}", "lasted": times.duration(now - line.since)}
    return {"since": "", "lasted": ""}


def own_problem(reason: Reason, is_admin: bool, own_page: str) -> Values:
    """Return a problem for the page of its machine or destination, where its next step is unfolded."""
    shown = advice.reason_of(reason, is_admin)
    fault = _summary(reason)
    return shown | {
        "key": f"{reason['problem']} {reason['subject']}",
        **dict.fromkeys(("before", "subject", "since", "lasted", "pause"), ""),
        "fault": fault,
        "text": "" if fault == shown["text"] else shown["text"],
        "href": "" if shown["href"].startswith(own_page) else shown["href"],
    }


def _parts(line: Line) -> tuple[str, str, str]:
    """Return the words before the subject, the subject, and the fault."""
    fields = line.reason["fields"]
    if line.reason["code"] == _GAP and "count" in fields:
        missing = fields["count"]
        amount = f"{count(missing)} {plural(missing, 'message is', 'messages are')}" if missing else "Messages may be"
        return "", f"{amount} missing", fields["whose"].strip()
    if not line.subject:
        return "", "", _summary(line.reason)
    if destination := line.reason.get("destination"):
        noun = NOUNS[destination["kind"]]
        return f"{noun[0].upper()}{noun[1:]} ", destination["name"], line.fault
    is_plc = line.count == 1 and line.reason["problem"] in _OF_PLCS
    return "The PLC " if is_plc else "", line.subject, line.fault


def _summary(reason: Reason) -> str:
    text = headline_of(reason)
    if template := catalogue.PROBLEMS[reason["problem"]].summary:
        with contextlib.suppress(KeyError):  # an old record of an alarm has no fields
            text = template.format(subject=reason["subject"], **reason["fields"])
            text += more_text(reason["more"]) if "more" in reason else ""
    return advice.sentence(text, reason["problem"])


def _pause_link(line: Line) -> str:
    fault = catalogue.PROBLEMS[line.reason["problem"]].machine_fault
    if fault is None or not fault.is_outage:
        return ""
    if line.count == 1:
        return link("/sources/pause", name=line.machines[0])
    if line.whole:
        return link("/sources/pause-selected", selection=selection_text(groups=[line.group]))
    if line.count <= PAUSED_BY_NAME_MAX:
        return link("/sources/pause-selected", selection=selection_text(line.machines))
    return ""
