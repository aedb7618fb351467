"""Turn the report's open gaps into problems, one for each destination, and one for all that crashes have cost."""

import shlex
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from gateway.broker.machines.sources import ANY, of_topic
from gateway.broker.report.period_records import PADDING_MS, shown_source
from gateway.broker.report.state import Destination, stored_destinations
from gateway.common.base.destinations import HOST_STREAM_ID, SERVICE, describe, output_name, uplink_id
from gateway.common.base.wording import first_few, plural
from gateway.common.control import commands
from gateway.common.problems import catalogue
from gateway.common.problems.problem import Found
from gateway.common.status import report
from gateway.common.status.drop_reasons import ACL, REFUSED
from gateway.common.status.history import HistoryStatus
from gateway.common.status.report import CRASH, MISDATED, NO_DESTINATION, NO_SUBSCRIBER, RESTORE, TABLE_LOST, GapRow
from gateway.common.status.uplinks import UplinkStatus
from gateway.common.util.safe_csv import utc_text
from gateway.common.util.units import span
from gateway.manage.delivery.gap_ids import gap_kind
from gateway.manage.delivery.gap_period import resend_period
from gateway.manage.delivery.report_events import machines_of
from gateway.manage.delivery.stored_report import open_gaps, read_stored
from gateway.manage.doctor import checks
from gateway.manage.gateway import Gateway, current_settings

CAUSES_DESCRIBED: Final = 2  # further ones have only their codes
NAMED_MAX: Final = 3  # machines or destinations
EVENTS_MAX: Final = 10  # that one step accepts
QUIET_MS: Final = 300_000  # without a further loss, after which a cause counts as over
REFUSED_AGAIN: Final = ". No resend helps with Sparkplug values that no birth names"
REFUSED_FIRST: Final = ". If the refused messages are still kept, send those again: a resend would double them"
NO_QUEUE: Final = ". The destination no longer exists, so nothing can be resent to it"
SINGLE_EVENTS: Final = frozenset({"discarded", CRASH, RESTORE, NO_DESTINATION, report.REMOVED})  # over once recorded
STILL_LOSING: Final = (catalogue.MESSAGES_DROPPED, catalogue.STORE_FULL, catalogue.PUBLISHER_STUCK)


class Present(NamedTuple):
    """What tells whether a loss has ended: the UTC time, the gateway's other problems, and its uplinks."""

    now: int
    problems: Sequence[Found]
    uplinks: Sequence[UplinkStatus] = ()

    def lacks_subscribers(self, gaps: list[GapRow]) -> bool:
        """What absent subscribers miss after the backlog enters their gap only when they return."""
        heard = {
            (uplink_id(row["name"]), shown_source(of_topic(filter)))
            for row in self.uplinks
            for filter in row.get("heard_filters", ())
        }
        return any(gap["cause"] == NO_SUBSCRIBER and (gap["destination"], gap["source"]) not in heard for gap in gaps)

    def has_outlasted(self, gaps: list[GapRow]) -> bool:
        """A queue loses its oldest messages, so an old gap of a destination in trouble may still grow."""
        is_of_destination = any(gap["destination"] for gap in gaps)
        for found in self.problems:
            if found.problem in STILL_LOSING or (is_of_destination and found.destination is not None):
                return False
        return self.now - max(gap["to"] for gap in gaps) >= QUIET_MS


@checks.for_health
def _of_report(gateway: Gateway, known: checks.Known) -> Iterator[Found]:
    stored = read_stored(gateway)
    if missing := _without_kept(gateway, open_gaps(gateway, stored)):
        destinations = stored_destinations(stored.rows).values()
        store = known.facts["store"]
        log_is_kept = bool(store["kept_bytes"]) or _has_history_of(missing, store["history"])
        present = Present(stored.now, known.problems, known.facts["uplinks"])
        host_id = current_settings(gateway).primary_host_id
        yield from check(missing, destinations, log_is_kept, host_id, store["history"]["since"], present)


def _without_kept(gateway: Gateway, gaps: list[GapRow]) -> list[GapRow]:
    """Leave out the gaps of foreign senders if all their messages are still kept: their own problem names the step."""
    refused = [gap for gap in gaps if gap["dead_lettered"] and gap["cause"] == ACL and not gap["destination"]]
    if not refused:
        return gaps
    kept = sum(sender["messages"] for sender in gateway.ask(commands.foreign_senders))
    are_all_kept = sum(gap["messages"] or 0 for gap in refused) <= kept
    return [gap for gap in gaps if gap not in refused] if are_all_kept else gaps


def _has_history_of(gaps: list[GapRow], history: HistoryStatus) -> bool:
    """Tell whether the history reaches into a gap. It does not after an eviction, which begins when none is left."""
    since = history["since"]
    return since is not None and any(since < gap["to"] for gap in gaps)


def check(
    gaps: Iterable[GapRow],
    destinations: Iterable[Destination],
    log_is_kept: bool,
    host_id: str = "",
    kept_since: int | None = 0,
    present: Present | None = None,
) -> Iterator[Found]:
    """``log_is_kept`` says whether the log holds delivered messages, without which nothing can be resent.
    ``kept_since`` is the time of the oldest one, or None if that is unknown.
    """
    known = list(destinations)
    removed = {destination.name for destination in known if destination.is_removed}
    undeclared = {destination.name for destination in known if destination.may_be_ignored}
    collectors = {destination.name: destination.user for destination in known if destination.collector}
    collectors[HOST_STREAM_ID] = host_id
    by_destination: dict[str, list[GapRow]] = {}
    misdated: dict[str, list[GapRow]] = {}
    of_crashes, others = _apart_from_crashes(list(gaps))
    if of_crashes:
        names = sorted({gap["destination"] for gap in of_crashes if gap["destination"]})
        yield _crashes(of_crashes, {name: describe(name, collectors.get(name, "")).label for name in names})
    for gap in others:
        group = misdated if gap["cause"] == MISDATED else by_destination
        group.setdefault(gap["destination"] or "", []).append(gap)
    for client_id, own in misdated.items():
        # A restore can bring back rows that are older than the history. Once deleted, they would be lost.
        are_kept = all(_is_kept(gap, kept_since) for gap in own if "restored_after_ms" in gap)
        may_resend = log_is_kept and are_kept and client_id not in removed
        yield _misdated(client_id, collectors.get(client_id, ""), own, may_resend)
    for client_id, own in by_destination.items():
        missing = sum(gap["messages"] or 0 for gap in own)
        if client_id in removed:
            problem = catalogue.GAP if missing else catalogue.GAP_UNCERTAIN
        elif not missing and log_is_kept and any(gap["cause"] == TABLE_LOST for gap in own):
            problem = catalogue.GAP_TABLE_LOST
        elif not missing and log_is_kept and any(gap["cause"] == NO_SUBSCRIBER for gap in own):
            problem = catalogue.GAP_NO_SUBSCRIBER
        elif not missing and client_id not in undeclared and any(gap["cause"] == RESTORE for gap in own):
            problem = catalogue.GAP_RESTORE
        elif not missing and not (log_is_kept and any(gap["cause"] == report.REMOVED for gap in own)):
            problem = catalogue.GAP_UNDECLARED_UNCERTAIN if client_id in undeclared else catalogue.GAP_UNCERTAIN
        elif client_id in undeclared:
            problem = catalogue.GAP_UNDECLARED
        elif output_name(client_id) and all(gap["dead_lettered"] for gap in own):
            problem = catalogue.GAP  # the database would refuse a resend too
        else:
            problem = catalogue.GAP_RESENDABLE if client_id and log_is_kept else catalogue.GAP
        first, causes = min(gap["from"] for gap in own), sorted({gap["cause"] for gap in own})
        is_over = client_id in removed or SINGLE_EVENTS.issuperset(causes)
        has_ended = is_over or (present is not None and present.has_outlasted(own))
        is_refused = problem is catalogue.GAP_RESENDABLE and output_name(client_id) and REFUSED in causes
        caveat = REFUSED_AGAIN if is_refused else ""
        has_dead_letters = any(gap.get("dead_lettered") for gap in own)
        if problem is catalogue.GAP_RESENDABLE and has_dead_letters and not output_name(client_id):
            caveat = REFUSED_FIRST
        if client_id in removed:
            caveat = NO_QUEUE
        if client_id and (machines := _machines(own)):
            caveat += f". The messages are{machines}"
        yield problem.found(
            client_id,
            amount=_amount(missing),
            whose=f" for {describe(client_id, collectors.get(client_id, '')).label}" if client_id else _machines(own),
            since=_period(first, max(gap["to"] for gap in own) if has_ended else None),
            has_ended=has_ended,
            outlook=_outlook(has_ended, is_final=problem is catalogue.GAP and not log_is_kept) + caveat,
            start=utc_text(first),
            end=utc_text(max(gap["to"] for gap in own)),
            period=resend_period(own, is_open_ended=present is None or present.lacks_subscribers(own)),
            causes=", ".join(causes),
            why=_why(own, causes),
            count=missing,
            kind=_kinds(own),
        )


def _apart_from_crashes(gaps: list[GapRow]) -> tuple[list[GapRow], list[GapRow]]:
    """Return the gaps of crashes, and the others. Those of a single destination stay with its other gaps."""
    crashes = {gap["event"] for gap in gaps if gap["cause"] == CRASH and "event" in gap}
    own = [gap for gap in gaps if gap.get("event") in crashes]
    if len({gap["destination"] for gap in own}) <= 1:
        return [], gaps
    return own, [gap for gap in gaps if gap.get("event") not in crashes]


def _crashes(gaps: list[GapRow], labels: dict[str, str]) -> Found:
    """``labels`` has the destinations that the gaps concern, by client id."""
    missing, causes = sum(gap["messages"] or 0 for gap in gaps), sorted({gap["cause"] for gap in gaps})
    first, last = min(gap["from"] for gap in gaps), max(gap["to"] for gap in gaps)
    events = list(dict.fromkeys(gap["event"] for gap in gaps))
    return (catalogue.GAP if missing else catalogue.GAP_UNCERTAIN).found(
        amount=_amount(missing),
        whose=f" for {first_few(list(labels.values()), NAMED_MAX)}",
        since=_period(first, last),
        has_ended=True,
        outlook=_outlook(has_ended=True, is_final=False),
        start=utc_text(first),
        end=utc_text(last),
        causes=", ".join(causes),
        why=_why(gaps, causes),
        count=missing,
        kind=" --gap ".join(events[:EVENTS_MAX]),
        destinations=list(labels),
    )


def _machines(gaps: list[GapRow]) -> str:
    """Name the machines whose messages are missing, unless those may be of any."""
    names = machines_of(gaps)
    if names == [ANY]:
        return ""
    # A client with random ids has its first topic as its name, which must not pass for the only topic that is missing.
    filters = sorted({gap["source"] for gap in gaps if gap["source"].endswith("#")} - {ANY, *names})
    topics = f", on all topics of {first_few(filters, NAMED_MAX)}" if filters else ""
    return f" from {first_few(names, NAMED_MAX)}{topics}"


def _why(gaps: list[GapRow], causes: list[str]) -> str:
    """The latest refused message is described by its sender and its fault."""
    sender = next(filter(None, map(report.sender_note, reversed(gaps))), "")
    return "; ".join(
        sender if cause == report.REJECTED and sender else report.describe(cause) for cause in causes[:CAUSES_DESCRIBED]
    )


def _period(first: int, last: int | None) -> str:
    if not first:
        return ""
    return f" since {utc_text(first)}" if last is None else f" from {utc_text(first)} to {utc_text(last)}"


def _outlook(has_ended: bool, is_final: bool) -> str:
    ended = ". This loss has ended" if has_ended else ". This loss may not have ended yet"
    return ended + (". There is no history, so no resend can bring the messages back" if is_final else "")


def _is_kept(gap: GapRow, kept_since: int | None) -> bool:
    return kept_since is not None and kept_since <= _at_arrival(gap)["from"] + PADDING_MS


def _misdated(client_id: str, user: str, gaps: list[GapRow], may_resend: bool) -> Found:
    """A mapping or an input has put the wrong time into its payloads, so a resend would only repeat it."""
    destination = describe(client_id, user)
    # Without the clock's error, as after a rollback, nobody can tell which rows to delete before a resend.
    knows_rows = all("clock_error_ms" in gap for gap in gaps)
    can_resend = knows_rows and may_resend and bool(client_id) and destination.kind != SERVICE
    is_restored = any("restored_after_ms" in gap for gap in gaps)
    gaps = [_at_arrival(gap) for gap in gaps]
    errors = {gap.get("clock_error_ms", 0) for gap in gaps}
    largest = max(errors, key=abs)
    error = f"{'up to ' if len(errors) > 1 else ''}{_error_text(largest)}"
    if is_restored:
        error += " in the restored database" + _each_period(gaps)
    # Rows that are too early lie among right ones from before the boot, which are deleted with them.
    earliest = min(gap["from"] + min(gap.get("clock_error_ms", 0), 0) for gap in gaps)
    return (catalogue.MISDATED_RESENDABLE if can_resend else catalogue.MISDATED).found(
        client_id,
        whose=f" for {destination.label}" if client_id else " of polled PLCs",
        start=utc_text(min(gap["from"] for gap in gaps)),
        earliest=utc_text(max(earliest, 0)),
        end=utc_text(max(gap["to"] for gap in gaps)),
        error=error if largest else "wrongly",
        kind=_kinds(gaps),
    )


def _error_text(error_ms: int) -> str:
    return f"{span(abs(error_ms))} too {'early' if error_ms < 0 else 'late'}" if error_ms else "wrongly"


def _each_period(gaps: list[GapRow]) -> str:
    """List the periods if there are several, since months of right rows can lie between them."""
    periods = sorted({(gap["from"], gap["to"], gap.get("clock_error_ms", 0)) for gap in gaps})
    texts = [f"from {utc_text(first)} to {utc_text(last)} ({_error_text(ms)})" for first, last, ms in periods]
    return ", but only those " + " and ".join(texts) if len(texts) > 1 else ""


def _at_arrival(gap: GapRow) -> GapRow:
    age_ms = gap.get("restored_after_ms", 0)
    return {**gap, "from": gap["from"] - age_ms, "to": gap["to"] - age_ms}


def _kinds(gaps: list[GapRow]) -> str:
    """Return what follows ``--gap`` in a step, which must not accept the gaps that another step would repair."""
    return " --gap ".join(sorted({shlex.quote(gap_kind(gap)) for gap in gaps}))


def _amount(missing: int) -> str:
    if not missing:
        return "messages may be"
    return f"{missing} {plural(missing, 'message is', 'messages are')}"
