"""Queue a period again for a destination, from the messages of the history."""

import contextlib
import functools
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from gateway.broker.core.model.outcomes import LATE_MS, LOST
from gateway.broker.machines.known_sources import is_not_added, stored_sources
from gateway.broker.machines.sources import ANY, collects, common, concerns, node_of
from gateway.broker.report import summary
from gateway.broker.report.closures import Closed, ClosedGap, entry_of
from gateway.broker.report.coverage import given_to, intersection, outside
from gateway.broker.report.query import StoredReport
from gateway.broker.report.records import Gap
from gateway.broker.report.state import NEVER, Taken, has_undeclared, stored_destinations
from gateway.broker.report.traffic_summary import seen_in
from gateway.broker.store.admin.history_files import why_not_other_folder
from gateway.common.auth.tokens import ADMIN, OPERATOR
from gateway.common.base.acl import covers
from gateway.common.base.destinations import (
    COLLECTOR,
    OUTPUT,
    SPARKPLUG_HOST,
    destination_of,
    output_id,
    output_name,
    uplink_id,
    uplink_name,
)
from gateway.common.control import commands
from gateway.common.errors import NoBrokerError, RefusedError, UsageError
from gateway.common.messages import message
from gateway.common.settings.gateway_name import drawn_name, taken_names
from gateway.common.settings.groups.output import OutputRow
from gateway.common.settings.table import queues_qos0
from gateway.common.status.drop_reasons import ACL, CONGESTED, DISK, QOS0_OFFLINE, REFUSED
from gateway.common.status.report import (
    CRASH,
    GATEWAY_DOWN,
    NO_DESTINATION,
    NO_RECORDS,
    NO_SESSION,
    REJECTED,
    REMOVED,
    RESTORE,
    UNCOLLECTED,
    UNREAD,
    UNSUBSCRIBED,
    GapRow,
    InterruptionRow,
)
from gateway.common.status.resend import ALL_SOURCES, CountPeriod, Difference, Period, Resend, UnnamedRun, names_sources
from gateway.manage import audit
from gateway.manage.delivery.stored_report import query_of, read_stored
from gateway.manage.gateway import Gateway
from gateway.manage.machines.source_lookup import look_up, read_facts, traffic_rows
from gateway.manage.machines.topic_selection import topic_selection
from gateway.manage.operation import operation
from gateway.manage.operations.report import close_gaps
lazy from gateway.broker_access.stored_revisions import stored_revisions  # it loads the store
lazy from gateway.manage.delivery.reread_preview import differences  # it loads the Sparkplug decoder
lazy from gateway.manage.machines.count_periods import count_periods  # it loads the Sparkplug decoder
lazy from gateway.manage.machines.takeovers import takeovers  # it loads the store
lazy from gateway.manage.operations.history_export import parse_period  # it loads the core

_POLL_S: Final = 0.05
_RESTART_S: Final = 180.0  # how long the broker may be away before the caller stops waiting
_GAPS_MAX: Final = 100
_SETUP_MS: Final = 1000  # the history may take in a new destination so much later than the report
# The causes of gaps whose messages the log need not have had.
OUTSIDE_LOG: Final = (
    QOS0_OFFLINE,
    CONGESTED,
    DISK,
    ACL,
    NO_SESSION,
    REMOVED,
    UNSUBSCRIBED,
    CRASH,
    RESTORE,
    REJECTED,
    UNREAD,
)


@operation("GET", "/resend/risks", OPERATOR)
def risks(gateway: Gateway, destination: str, since: str) -> list[str]:
    """Tell beforehand why a resend to this destination can double or misdate rows. An empty list knows no reason."""
    return gateway.ask(commands.resend_check, destination=destination, since=since)


@operation("POST", "/resend/preview", OPERATOR, audited=False, slow=True)
def preview(
    gateway: Gateway, destination: str, since: str, until: str = "", reread: list[str] | None = None
) -> list[Difference]:
    """Tell which rows POST /resend with `reread` would write otherwise than they were last written. It changes nothing.

    Each entry is a period in which a source was read by other rules than today's. It names the values whose rows are
    `overwritten`, those whose old rows are `left`, and those that are `added`, as found in some of its messages.
    The readings in `doubled` would be in the database twice.
    """
    first, last = parse_period(since, until)
    receiver = gateway.ask(commands.resend_receiver, destination=destination)
    sources = _declared_names(gateway, reread or [])
    if receiver is None or not sources:
        return []
    return differences(gateway, receiver, first, last, sources, topic_selection(gateway, "#"))


def _takeovers(gateway: Gateway, sources: list[str], since: int) -> dict[str, tuple[int, int]]:
    return dict(takeovers(gateway, sources, since))


def _count_periods(gateway: Gateway, sources: list[str]) -> list[CountPeriod]:
    return count_periods(gateway, sources)


def _declared_names(gateway: Gateway, names: list[str]) -> list[str]:
    """Raises UsageError unless each source has a declaration, which is where its tags are."""
    if not names:
        return []
    declared = {ALL_SOURCES, *(rule.name for rule in gateway.settings.source if rule.has_topics)}
    with_counts = {plc.name for plc in gateway.settings.input if plc.counts}
    declared |= with_counts
    found = []
    for name in names:
        if name not in declared and (source := look_up(gateway, name)):
            name = source["input"] if source["input"] in with_counts else source["declaration"] or name
        if name not in declared and not _is_given_up(gateway, name):
            text = "{name}: no source of this name has reading options or a tag table; a PLC's tags cannot be reread"
            raise UsageError(message("not_found", text, name=name))
        found.append(name)
    return found


def _is_given_up(gateway: Gateway, filter: str) -> bool:
    """Tell whether a filter has lost its table, as by the undo of a replacement."""
    return bool(stored_revisions(gateway.data_dir, gateway.settings, gateway.warn).given_up([filter]))


@operation("GET", "/resend/folder/risks", ADMIN)
def folder_risks(gateway: Gateway, folder: str, destination: str = "") -> list[str]:
    """Tell what another gateway's data folder adds to the reasons of GET /resend/risks."""
    if why := why_not_other_folder(Path(folder), gateway.data_dir):
        raise UsageError(why)
    return [
        f"the database {row.name} may store rows under another gateway name than the folder's, which doubles "
        "those that the "
        f"database already has: first {remedy}, or choose only the missing period"
        for row in gateway.settings.output
        if destination in ("", row.name, output_id(row.name))
        if (remedy := _remedy_for_name(row, Path(folder), gateway.data_dir))
    ]


def _name_in(data_dir: Path, row: OutputRow) -> str:
    """Return the name that a data folder has for an output, or for its outputs of other names, or ""."""
    taken = taken_names(data_dir) or {}
    of_outputs = (name for queue, name in taken.items() if destination_of(queue).kind == OUTPUT)
    return taken.get(row.client_id, next(of_outputs, "")) or drawn_name(data_dir)


def _remedy_for_name(row: OutputRow, folder: Path, data_dir: Path) -> str:
    """Return how an output gets the name in another gateway's folder, or "" if nothing shows that it differs."""
    other_name, fixed_name = _name_in(folder, row), row.fixed_gateway
    has_that_name = other_name and other_name == _name_in(data_dir, row)  # as after a restore of its backup
    if has_that_name or not (fixed_name or row.names_gateway):
        return ""
    key = "gateway_name" if row.offers("gateway_name") else "tag gateway"
    if not other_name:  # that gateway's settings had a name, or its points had none
        return "" if fixed_name else "give it the name and tags that it had on that gateway"
    return "" if fixed_name == other_name else f"set its {key}={other_name}"


@operation("GET", "/resend/progress", OPERATOR)
def progress(gateway: Gateway) -> list[Resend]:
    """List the resend that is running, if any."""
    state = gateway.ask(commands.running_resend)
    return [] if state is None else [state]


@operation("POST", "/resend", OPERATOR, slow=True)
def resend(
    gateway: Gateway,
    destination: str,
    since: str,
    until: str = "",
    force: bool = False,
    correct_times: bool = False,
    reread: list[str] | None = None,
) -> Resend:
    """Queue the messages of a period again, with their original times and Sparkplug as history.

    `since` and `until` are durations before now (7d), ISO 8601 times or UTC milliseconds. The data is incomplete if
    the result has `not_stored`, `expired`, `unnamed`, `unlogged`, `gaps` or an `error`. `gaps` has the gaps of the
    report whose messages may never have entered the log. `force` also sends to a user with the role `device`.
    With `correct_times`, values that were sent before the clock was set get their right times. That doubles their
    rows unless the misdated ones were deleted.
    It takes each message that has arrived in the period, or has a value of that period. The rows are written as they
    were last written. `reread` corrects the past instead: it resends only the named sources, or all for `*`, with
    today's reading options and tags. Later repairs keep the correction.
    """
    sources = _declared_names(gateway, reread or [])
    if names_sources(sources) and gateway.ask(commands.resend_receiver, destination=destination) is None:
        raise UsageError(f"{destination} gets the original messages, to which no tags apply")
    before = read_stored(gateway)  # the copies do not fill what is lost later
    _require_clear_name(gateway, destination)
    state = gateway.ask(
        commands.resend,
        destination=destination,
        since=since,
        until=until,
        force=force,
        correct_times=correct_times,
        reread=sources,
        takeovers=_takeovers(gateway, sources, parse_period(since, until)[0]) if sources else None,
        count_periods=_count_periods(gateway, sources) if sources else None,
    )
    with _audited_if_interrupted(gateway, "resend.resend", destination=destination, since=since, until=until):
        return _result(gateway, await_end(gateway, state), before)


@operation("POST", "/resend/folder", ADMIN, slow=True)
def from_folder(
    gateway: Gateway,
    folder: str,
    destination: str = "",
    since: str = "",
    until: str = "",
    force: bool = False,
    yes: bool = False,
) -> Resend:
    """Deliver the history and the queues of another gateway's data folder, which stays unchanged.

    `folder` is an absolute path on this gateway. By default, all declared destinations get all that it has. The other
    arguments and the result are those of POST /resend. It needs `yes` if GET /resend/folder/risks lists any.
    """
    found = folder_risks.function(gateway, folder, destination)
    if found and not yes:
        text = "nothing was resent: {risks}. {option[yes]} resends anyway"
        raise RefusedError(message("may_double_rows", text, risks="; ".join(found)))
    since = since or f"{0:011d}"
    before = read_stored(gateway)
    _require_clear_name(gateway, destination)
    state = gateway.ask(
        commands.resend,
        folder=folder,
        destination=destination,
        since=since,
        until=until,
        force=force,
    )
    with _audited_if_interrupted(
        gateway, "resend.from_folder", folder=folder, destination=destination, since=since, until=until
    ):
        return _result_of_folder(gateway, await_end(gateway, state), before)


@contextlib.contextmanager
def _audited_if_interrupted(gateway: Gateway, operation_name: str, **arguments: str) -> Iterator[None]:
    try:
        yield
    except BaseException:  # copies may have been queued, and after Ctrl-C the broker continues
        audit.record(gateway, operation_name, {**arguments, "interrupted": True})
        raise


def await_end(gateway: Gateway, state: Resend) -> Resend:
    while not state["done"]:  # the broker bounds each of its waits
        gateway.progress(state["percent"], f"{state['messages']} messages")
        state = _next_state(gateway, state["id"])
    return state


def _require_clear_name(gateway: Gateway, name: str) -> None:
    """A program's name may be its client id too, so the name alone means the program."""
    kinds = [other.kind for other in gateway.active.destinations if other.name == name and other.kind != SPARKPLUG_HOST]
    if len(kinds) > 1:
        choice = f"write {output_id(name)} for a database, or '{uplink_id(name)}' for a broker"
        if COLLECTOR not in kinds:
            raise UsageError(f"several destinations are called {name}: {choice}")
        gateway.warn(f"several destinations are called {name}, and only one gets this resend; to choose, {choice}")


def _result_of_folder(gateway: Gateway, state: Resend, before: StoredReport) -> Resend:
    """Close the gaps of the time for which the folder is complete, such as that since a spare's backup was taken."""
    covered = state.get("covered")
    if covered is None or covered["from"] > covered["to"] or _leaves_out(state):
        return state
    query = query_of(gateway, before, f"{covered['from']:011d}", f"{covered['to']:011d}")
    for name, gap in summary.restore_gaps(before, query):
        is_asked = covered["to"] < state["to"] or gap.last <= state["to"]  # the period does not end too early
        if name in state["queues"] and is_asked and covered["from"] <= gap.first <= covered["to"]:
            close_gaps(gateway, [entry_of(gap._replace(last=min(gap.last, covered["to"])), 0)], filled=True)
            state["fills"] += 1
    counted = [(name, gap) for name, gap in summary.to_fill(before, query) if _is_covered(gap, {**state, **covered})]
    _fill(gateway, state, counted)
    return state


def _result(gateway: Gateway, state: Resend, before: StoredReport) -> Resend:
    start = _start_of(before, state["queues"])
    query = query_of(gateway, before, f"{state['from']:011d}", f"{state['to']:011d}")
    found = summary.summarize(before, query)
    running_since = _after_downtime(start, found["interruptions"])
    counted = [(name, gap) for name, gap in summary.to_fill(before, query) if _has_topics_of(gap, state)]
    unlogged = _causes_outside_log(gateway, state, before)
    fillable = [
        (name, gap)
        for name, gap in counted
        if gap.cause not in unlogged and _is_covered(gap, _without_crashes(state, name, gap, found["gaps"]))
    ]
    holes = list(state["not_stored"])  # while an output is removed, the history keeps even the topics that nobody takes
    if (kept_since := state.get("kept_since", 0)) > running_since + _SETUP_MS:  # it has got a topic later
        if _has_only_added_sources(gateway, state, before):
            del state["kept_since"]
        else:
            state["not_stored"].insert(0, {"from": state["from"], "to": min(kept_since, state["to"])})
    if not all(map(output_name, state["queues"])):  # an uplink's messages are kept only for other reasons
        holes = state["not_stored"]
    # The log has no trace of a message that it never took, but the report has.
    state["gaps"] = [
        gap
        for gap in found["gaps"]
        if gap["cause"] in unlogged
        and gap["to"] + LATE_MS >= start
        and _may_have_topics_of(gap, state)
        and (gap["destination"] in state["queues"] or (gap["destination"] is None and gap["source"] == ANY))
    ][-_GAPS_MAX:]
    own = (row for row in found["destinations"] if row["name"] in state["queues"] and row["kind"] != SPARKPLUG_HOST)
    state["unlogged"] = sum(row["sent"] for row in own)
    covered = [(name, gap) for name, gap in fillable if gap.cause == NO_DESTINATION or _is_covered(gap, state)]
    _fill(gateway, state, covered)
    if not state["error"] and not _leaves_out(state):
        _note_given(gateway, state, before)
    if REMOVED not in unlogged:
        _fill_removals(gateway, state, holes, summary.removal_gaps(before, query))
    if state.get("unnamed_as_gaps"):
        _replace_unnamed(gateway, state, counted, covered)
    return state


def _note_given(gateway: Gateway, state: Resend, stored: StoredReport) -> None:
    """Record what the copies cover. A hole of the history from before a destination existed becomes its gap."""
    holes = [(hole["from"], hole["to"]) for hole in state["not_stored"]]
    everyone, delivered = stored_destinations(stored.rows).values(), Closed(stored.rows, True)
    kept = [Taken(ANY, (), state.get("kept_since", 0), NEVER)]
    if "kept_since" in state:  # before then, the history has only what was added, or what another output took
        added = [one for login, one in stored_sources(read_facts(gateway)["known"]).items() if not is_not_added(login)]
        kept += [Taken(name, (), topic.first, NEVER) for source in added for name, topic in source.topics.items()]
        kept += [own for one in everyone if output_name(one.name) for own in given_to(one, delivered)]
    for destination in (one for one in everyone if one.name in state["queues"]):
        taken = [own.filter for own in destination.taken if not own.last and not own.denied]
        chosen = [intersection(own, only) for own in taken for only in state.get("only_topics", [ANY])]
        entries = {
            ClosedGap(destination.id, resent, UNCOLLECTED, first, last, 0)
            for own in kept
            for resent in filter(None, (intersection(own.filter, wanted) for wanted in chosen if wanted))
            for first, last in outside(holes, max(own.first, state["from"]), min(own.last, state["to"]))
        }
        entries |= {
            ClosedGap(destination.id, common(chosen), NO_RECORDS, first, min(last, destination.start), 0)
            for first, last in holes
            if state["from"] < first < destination.start
        }
        close_gaps(gateway, sorted(entries), filled=True)


def _causes_outside_log(gateway: Gateway, state: Resend, stored: StoredReport) -> tuple[str, ...]:
    """The history tells what it has kept of the time for which an output or an uplink was removed.

    That does not hold if a destination has taken the messages without a queue.
    """
    are_declared = all(output_name(queue) or uplink_name(queue) for queue in state["queues"])
    was_undeclared = has_undeclared(stored_destinations(stored.rows).values(), state["from"])
    if queues_qos0(gateway.settings) and not was_undeclared and are_declared:
        return tuple(cause for cause in OUTSIDE_LOG if cause != REMOVED)
    return OUTSIDE_LOG


def _fill_removals(gateway: Gateway, state: Resend, holes: list[Period], gaps: list[tuple[str, Gap]]) -> None:
    """Such a gap has no count. It is filled by a resend of all topics that lacks nothing of its period."""
    if "only_topics" in state or state["error"] or _leaves_out(state):
        return
    for queue, gap in gaps:
        lacking = any(hole["from"] <= gap.last and hole["to"] >= gap.first for hole in holes)
        if queue in state["queues"] and state["from"] <= gap.first and gap.last <= state["to"] and not lacking:
            close_gaps(gateway, [entry_of(gap, state["messages"])], filled=True)
            state["fills"] += 1


def _may_have_topics_of(gap: GapRow, state: Resend) -> bool:
    """The resend of one source lacks nothing because another source has a gap."""
    return "only_topics" not in state or any(collects(filter, gap["source"]) for filter in state["only_topics"])


def _has_topics_of(gap: Gap, state: Resend) -> bool:
    """The copies of one source must not close a gap that other sources may share."""
    return "only_topics" not in state or any(covers(filter, gap.source) for filter in state["only_topics"])


def _without_crashes(state: Resend, queue: str, gap: Gap, reported: list[GapRow]) -> Resend:
    """Leave out the holes of the history that a crash has torn into the time for which a source had no destination.

    The crash has a gap of its own, which stays open. So the other gap is filled once it has enough copies.
    """
    if gap.cause != NO_DESTINATION:
        return state
    crashes = [
        row
        for row in reported
        if row["cause"] == CRASH and row["destination"] in (None, queue)
        if row["source"] in (ANY, node_of(gap.source) or gap.source)
    ]
    holes = [
        hole
        for hole in state["not_stored"]
        if not any(row["from"] - LATE_MS <= hole["from"] and hole["to"] <= row["to"] + LATE_MS for row in crashes)
    ]
    return {**state, "not_stored": holes}


def _replace_unnamed(
    gateway: Gateway, state: Resend, counted: list[tuple[str, Gap]], covered: list[tuple[str, Gap]]
) -> None:
    """Take as many messages out of a gap that stays open as the unnamed copies add to it again."""
    runs = gateway.ask(commands.resend_unnamed, id=state["id"])
    unused: dict[tuple[str, str], list[UnnamedRun]] = {}  # by queue and source
    for run in runs:
        if not any(_may_fill(run, queue, gap) for queue, gap in covered):  # a copy counts for one gap only
            unused.setdefault((run["queue"], run["source"]), []).append(run)

    replaced: dict[str, list[ClosedGap]] = {}  # by queue
    for queue, gap in counted:
        if gap.cause != REFUSED or gap.kind != LOST:
            continue
        copies = _take_copies(gap, unused.get((queue, gap.source), []))
        if copies:
            replaced.setdefault(queue, []).append(entry_of(gap, copies))

    for entries in replaced.values():
        close_gaps(gateway, entries, filled=True)


def _may_fill(run: UnnamedRun, queue: str, gap: Gap) -> bool:
    """Tell whether ``_fill`` may have counted a run's copies for this gap of a queue."""
    overlaps = gap.first <= run["last"] and run["first"] <= gap.last
    return queue == run["queue"] and overlaps and (gap.source == run["source"] or _is_filter(gap.source))


def _take_copies(gap: Gap, runs: list[UnnamedRun]) -> int:
    """Take the copies that may repeat a gap's messages out of the runs, and return their number."""
    taken = 0
    for run in runs:
        if gap.first <= run["last"] and run["first"] <= gap.last:
            count = min(run["messages"], gap.messages - taken)
            run["messages"] -= count
            taken += count
    return taken


def _has_only_added_sources(gateway: Gateway, state: Resend, stored: StoredReport) -> bool:
    """Tell whether all that was sent on a destination's later topics came from added sources, which are kept."""
    own = [known for known in stored_destinations(stored.rows).values() if known.name in state["queues"]]
    taken = [subscription for destination in own for subscription in destination.taken if not subscription.last]
    earlier = [subscription.filter for subscription in taken if subscription.first <= state["from"]]
    rows = traffic_rows(gateway)
    senders = [
        topic
        for topic, seen in seen_in(rows, state["from"], state["kept_since"]).items()
        if seen.messages and any(concerns(topic, subscription.filter) for subscription in taken)
        if not any(covers(filter, topic) for filter in earlier)
    ]
    sources = stored_sources(read_facts(gateway)["known"]).values()
    kept_since = {name: topic.first for source in sources for name, topic in source.topics.items()}

    @functools.cache
    def sent_before(utc: int) -> set[str]:
        seen = seen_in(rows, state["from"], utc - _SETUP_MS) if utc - _SETUP_MS > state["from"] else {}
        return {topic for topic, traffic in seen.items() if traffic.messages}

    return bool(senders) and all(
        topic in kept_since and topic not in sent_before(kept_since[topic]) for topic in senders
    )


def _start_of(stored: StoredReport, queues: list[str]) -> int:
    """Return when the first of these destinations began, or 0 if that is unknown. It lacks nothing from before."""
    known = [destination for destination in stored_destinations(stored.rows).values() if destination.name in queues]
    return min((destination.start for destination in known), default=0)


def _after_downtime(start: int, interruptions: list[InterruptionRow]) -> int:
    """The report dates a destination that was declared during a stop from that stop. Nothing arrived until its end."""
    for interruption in reversed(interruptions):  # the newest first, since the ranges of quick restarts overlap
        if interruption["cause"] == GATEWAY_DOWN and interruption["from"] <= start <= interruption["to"]:
            return interruption["to"]
    return start


def _next_state(gateway: Gateway, id: int) -> Resend:
    """Ask for the progress, also across a restart of the broker."""
    deadline = time.monotonic() + _RESTART_S
    while True:
        time.sleep(_POLL_S)
        try:
            state = gateway.ask(commands.resend_progress, id=id)
        except NoBrokerError as error:
            if time.monotonic() > deadline:
                raise RefusedError(f"the resend continues if the broker starts within a day: {error}") from None
        except RefusedError as error:
            raise RefusedError(f"the resend was interrupted, so run it again: {error}") from None
        else:
            return state


def _leaves_out(state: Resend) -> bool:
    """Tell whether the copies lack something that the report would not show once the earlier gaps are closed.

    A copy that becomes a gap itself must replace the gap of its original, or each resend would count it once more.
    """
    return state["expired"] > 0 or state["unnamed"] > state.get("unnamed_as_gaps", 0)


def _is_covered(gap: Gap, state: Resend) -> bool:
    """Tell whether the log had all messages of a gap's range, and none was left out."""
    if state["error"] or _leaves_out(state):
        return False
    # The range of a queue that was dropped unread begins well before its first commit.
    first = min(gap.first + LATE_MS, gap.last) if _is_filter(gap.source) else gap.first
    lacking = any(hole["from"] <= gap.last and hole["to"] >= first for hole in state["not_stored"])
    return state["from"] <= first and gap.last <= state["to"] and not lacking


def _is_filter(source: str) -> bool:
    return ("#" in source or "+" in source) and not node_of(source)


def _narrow_first(gap: Gap) -> tuple[bool, int]:
    """A gap with a wide filter must not use up the copies that only a narrower gap can count."""
    return _is_filter(gap.source), -gap.source.count("/")


def _fill(gateway: Gateway, state: Resend, gaps: list[tuple[str, Gap]]) -> None:
    """Have the broker close the gaps for which it has queued enough copies, once those are acknowledged."""
    copies: dict[str, dict[str, int]] = {queue: {} for queue in state["queues"]}
    for queue, source, count in gateway.ask(commands.resend_copies, id=state["id"]) if gaps else ():
        copies.setdefault(queue, {})[source] = count
    for queue, left in copies.items():
        filled: list[ClosedGap] = []
        for gap in sorted((gap for name, gap in gaps if name == queue), key=_narrow_first):
            own = (
                [remaining for remaining in left if concerns(remaining, gap.source)]
                if _is_filter(gap.source)
                else [gap.source]
            )
            if sum(left.get(source, 0) for source in own) >= (needed := gap.messages):
                filled.append(entry_of(gap, needed))
                for source in own:
                    left[source], needed = max(left[source] - needed, 0), max(needed - left[source], 0)
        close_gaps(gateway, filled, filled=True)
        state["fills"] += len(filled)
