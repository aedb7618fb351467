"""Compare a completeness report with what the devices sent and the receivers got."""

from collections import Counter
from collections.abc import Iterator
from functools import cache
from typing import Any, Final, NamedTuple

from tests.campaigns.drill.plant.clock import HOUR_MS
from tests.campaigns.drill.plant.facts import ENGINE, FLUSH, MAPPING, Facts, Inbox, Value

WIDER_MS: Final = 70_000  # by which a range may be too wide at each end: about a minute
UNSAVED_MS: Final = 60_000  # that a crash can cost of an uncollected source, which only the history keeps
LAST_VALUES: Final = 2  # of a node's devices, which a replay still knows when their messages are dropped
RESTART_MS: Final = 900_000  # the longest downtime that is no gap
GOOD: Final = ("complete", "sent")
WEEK_MS: Final = 7 * 24 * HOUR_MS
OPEN_GAPS: Final = "gap"
NO_END: Final = 10**13 - 1

Report = dict[str, Any]
Gap = dict[str, Any]


class Fault(NamedTuple):
    destination: str | None
    text: str


@cache
def matches(filter: str, topic: str) -> bool:
    wanted, levels = filter.split("/"), topic.split("/")
    if wanted[-1] == "#":
        wanted, levels = wanted[:-1], levels[: len(wanted) - 1]
    return len(wanted) == len(levels) and all(a in ("+", b) for a, b in zip(wanted, levels, strict=True))


def owed(facts: Facts, inbox: Inbox) -> list[Value]:
    topics = {value.topic for value in facts.values}
    wanted = {topic for topic in topics if any(matches(one, topic) for one in inbox.filters)}
    return [value for value in facts.values if value.topic in wanted]


def is_of_stop(gap: Gap) -> bool:
    """Tell whether the gap is that of a planned stop, for one source."""
    return bool(gap["cause"] == "gateway_down" and gap["source"] != "#")


def covers(gap: Gap, inbox: Inbox, value: Value) -> bool:
    """Tell whether the gap has the destination, the source and the time of a value."""
    if gap["cause"] == "misdated" or is_of_stop(gap):  # neither excuses the loss of a value that has arrived
        return False
    if gap["from"] > value.last.ms or gap["to"] < value.first.ms:
        return False
    if value.origin and gap["destination"] in (None, MAPPING) and matches(gap["source"], value.origin):
        return True
    named = gap["source"] == value.source or matches(gap["source"], value.topic)
    return named and gap["destination"] in (None, inbox.destination, ENGINE if inbox.reads_engine else None)


def _some(values: list[Value]) -> str:
    one = values[0]
    return f"{len(values)} values, such as {one.id} of {one.source} at {one.first.ms} in phase {one.phase},"


def missing(facts: Facts, report: Report, destination: str = "", source: str = "") -> Iterator[Fault]:
    """Check that the report of a period, destination and source admits every value that a receiver lacks."""
    rows = {row["name"]: row for row in report["destinations"]}
    for inbox in facts.inboxes:
        name, row = inbox.destination, rows.get(inbox.destination)
        lacking = [
            value
            for value in owed(facts, inbox)
            if value.taken
            and value.key not in inbox.got
            and source in ("", value.source)
            and report["from"] <= value.first.ms
            and value.last.ms <= report["to"]
            and value.first.ms <= facts.now_ms  # while the clock is set back, later values are judged once it is right
        ]
        if row is not None and row["ended"]:  # it owes nothing after its end, unless it returns
            lacking = [value for value in lacking if value.last.ms <= row["to"]]
        if row is None and report["verdict"] not in GOOD:  # a lost database takes the destinations' lifetimes with it
            unrecorded = [gap for gap in report["gaps"] if gap["cause"] == "no_records"]
            lacking = [value for value in lacking if not any(covers(gap, inbox, value) for gap in unrecorded)]
        if destination not in ("", name) or not lacking or (row is None and name in facts.ended):
            continue
        if report["verdict"] in GOOD or row is None or row["verdict"] in GOOD:
            yield Fault(name, f"{_some(lacking)} are missing, but the verdict is {row and row['verdict']}")
            continue
        if not report["running"]:  # it knows only what was saved
            continue
        if inbox.reads_engine and row["backlog"]:  # only the engine knows how many wait
            continue
        if MAPPING not in rows or report["from"]:  # they may wait there, or count as queued when they were mapped
            lacking = [value for value in lacking if not value.origin]
        gaps = {value: [gap for gap in report["gaps"] if covers(gap, inbox, value)] for value in lacking}
        outside = [value for value in lacking if not gaps[value]]
        queued = row["queued"] + (rows[MAPPING]["queued"] if MAPPING in rows else 0)
        if len(outside) > queued:
            yield Fault(name, f"{_some(outside)} are in no gap, and {queued} are queued")
        only = Counter(report["gaps"].index(found[0]) for found in gaps.values() if len(found) == 1)
        for index, count in only.items():
            gap = report["gaps"][index]
            if gap["messages"] is not None and count > gap["messages"] + queued:
                yield Fault(name, f"{count} values are missing, and {queued} queued, in {gap}")


def _damaged(facts: Facts) -> bool:
    return any(one.cause == "damaged" for one in facts.incidents)


def unfounded(facts: Facts, report: Report) -> Iterator[Fault]:
    """Check that each gap has a reason, and is neither larger nor wider than the loss."""
    for gap in report["gaps"]:
        check = _uncounted if gap["messages"] is None else _counted
        if _damaged(facts) and gap["cause"] in ("damaged", "no_records"):
            check = _of_damage
        elif gap["cause"] == "backpressure" and "evicted" in facts.causes:
            check = _of_backpressure
        if text := check(facts, gap):
            yield Fault(gap["destination"], f"{text}: {gap}")


def _of_backpressure(facts: Facts, gap: Gap) -> str:
    """A flood pauses the publishers, and a stop then discards what they have sent meanwhile."""
    if gap["source"] == FLUSH:  # the facts do not list these messages, which have no value
        return ""
    unread = [value for value in facts.values if not value.taken and covers(gap, Inbox("", ()), value)]
    times = [ms for value in unread for ms in (value.first.ms, value.last.ms)]
    return _too_wide(facts, gap, times) if times else "all its messages were taken"


def _of_damage(facts: Facts, gap: Gap) -> str:
    """Damage costs what was queued, and the records of any earlier time, until the start that finds it."""
    if gap["messages"] is None and not _uncounted(facts, gap) and gap["cause"] == "no_records":
        return ""
    drained = [one.first for one in facts.incidents if one.cause == "damaged"]
    since = min(one.true_ms for one in drained)
    ends = [one.first for one in facts.incidents if one.cause in ("gateway_down", "restore")]  # a clock may be set back
    times = [one.ms for one in drained + ends if one.true_ms >= since]
    times.append(min(times) // HOUR_MS * HOUR_MS)  # of a queue with backdated messages, only the hours are known
    times += [one.ms for one in facts.starts if one.true_ms >= facts.damaged_at]
    # A lost subscription lasts until it is renewed. An unreadable message is found later, and may have lost its time.
    if gap["destination"] is not None or gap["messages"] is not None:
        times.append(max(facts.now_ms, *times) + HOUR_MS)
    if gap["cause"] == "no_records":  # a row of records ends with the hour of its last totals
        times += [0, max(times) + HOUR_MS]
    return _too_wide(facts, gap, times)


def unhealthy(facts: Facts, report: Report, health: dict[str, Any], week: Report) -> Iterator[Fault]:
    """Check that health is not ok while a value of the last week is lost, and names no gap that the report lacks."""
    rows = {row["name"]: row for row in report["destinations"]}
    blames_gaps = any(reason["code"] == OPEN_GAPS for reason in health["reasons"])
    if blames_gaps and not week["gaps"]:
        yield Fault(None, f"the report has no gap, but health is {health}")
    for inbox in facts.inboxes if not blames_gaps else ():
        name, row = inbox.destination, rows.get(inbox.destination)
        lost = [
            value
            for value in owed(facts, inbox)
            if value.taken and value.key not in inbox.got and facts.now_ms - WEEK_MS < value.first.ms <= facts.now_ms
        ]
        if lost and row is not None and not row["ended"] and inbox.confirms and not _has_queued(rows, inbox):
            yield Fault(name, f"{_some(lost)} are lost, but health is {health}")


def _has_queued(rows: dict[str, Any], inbox: Inbox) -> bool:
    if inbox.reads_engine and rows[inbox.destination]["backlog"]:
        return True
    return any(rows[one]["queued"] for one in (inbox.destination, MAPPING) if one in rows)


def _too_wide(facts: Facts, gap: Gap, times: list[int]) -> str:
    wider = max(min(times) - gap["from"], gap["to"] - max(times))
    return f"{wider} ms too wide" if wider > WIDER_MS + facts.slack_ms and not gap["merged"] else ""


def _uncounted(facts: Facts, gap: Gap) -> str:
    # A gap concerns everybody once a bad page has destroyed the record of its destination.
    is_orphaned = gap["destination"] is None and _damaged(facts)
    ranges = [
        sorted((one.first.ms, facts.now_ms if one.last is None else one.last.ms))
        for one in facts.incidents
        if one.cause == gap["cause"] and (is_orphaned or one.destination in ("", gap["destination"]))
    ]
    if ranges:  # the gateway cannot tell when this began or ended
        ranges += [sorted((one.first.ms, one.last.ms)) for one in facts.incidents if one.cause == "restore"]
    ranges += [(0, NO_END) for one in facts.incidents if one.cause == "damaged" and gap["cause"] == "no_session"]
    times = [ms for one in ranges if one[0] - WIDER_MS <= gap["to"] and one[1] + WIDER_MS >= gap["from"] for ms in one]
    if times and gap["cause"] == "crash" and gap["destination"] is None and gap["source"] != "#":
        times.append(min(times) - UNSAVED_MS)
    return _too_wide(facts, gap, times) if times else "nothing of this kind has happened then"


def _counted(facts: Facts, gap: Gap) -> str:
    replayed = any(inbox.destination == gap["destination"] and not inbox.confirms for inbox in facts.inboxes)
    birth_lost = replayed and _damaged(facts)  # so that the aliases of queued data have no names
    if gap["cause"] not in facts.causes and not (birth_lost and gap["cause"] == "refused" and gap["dead_lettered"]):
        return "nothing of this kind has happened"
    shared = gap["destination"] in (None, MAPPING)
    lost = {
        value
        for inbox in (*facts.inboxes, *[Inbox(ENGINE, ("#",))] * (gap["destination"] == ENGINE))
        if shared or inbox.destination == gap["destination"]
        for value in owed(facts, inbox)
        if covers(gap, inbox, value) and (value.key not in inbox.got or value.key in inbox.unconfirmed)
    }
    if gap["messages"] > len(lost) + LAST_VALUES * replayed or not gap["messages"]:
        return f"at most {len(lost)} messages are lost"
    if not lost or any(inbox.reads_engine and inbox.destination == gap["destination"] for inbox in facts.inboxes):
        return ""  # an engine's messages may have no arrival time
    times = [ms for value in lost for ms in (value.first.ms, value.last.ms)]
    if gap["destination"] is None and gap["source"] == "#":  # only a counter shows it, since its record was not saved
        times += [at.ms for one in facts.incidents if one.cause == "no_records" for at in (one.first, one.last) if at]
    if gap["cause"] == "seq_gap":  # it begins with the node's previous message
        times.append(gap["from"])
    return _too_wide(facts, gap, times)


def false_alarms(facts: Facts, report: Report) -> Iterator[Fault]:
    """Check that a run without any loss has no gap.

    A clock that is corrected only after a reboot adds its error to the downtime. The gateway cannot tell that from a
    board without a clock that was off for so long.
    """
    downtimes = [(one.first.ms, one.last.ms) for one in facts.incidents if one.cause == "gateway_down" and one.last]
    long = [(first, last) for first, last in downtimes if last - first > RESTART_MS]
    for gap in report["gaps"]:
        if gap["cause"] == "misdated" or (is_of_stop(gap) and gap["source"] in facts.at_qos0 and not gap["open"]):
            continue  # ``unfounded`` checks that there was such a step or stop
        if gap["cause"] != "gateway_down" or not any(a <= gap["to"] and gap["from"] <= b for a, b in long):
            yield Fault(gap["destination"], f"nothing was lost, but there is a gap: {gap}")


def unsettled(facts: Facts, report: Report) -> Iterator[Fault]:
    """Check the report of the whole run when all queues have drained."""
    rows = {row["name"]: row for row in report["destinations"]}
    for inbox in facts.inboxes:
        name, row = inbox.destination, rows.get(inbox.destination)
        if row is None or row["queued"] or row["verdict"] == "pending":
            yield Fault(name, f"it has not drained: {row}")
            continue
        if not report["gaps"] and row["verdict"] not in GOOD:
            yield Fault(name, f"there is no gap, but the verdict is {row['verdict']}")
        if strange := inbox.got - {value.key for value in owed(facts, inbox)}:
            yield Fault(name, f"no device has sent {min(strange)}")
        if not inbox.confirms and row["verdict"] == "complete":
            yield Fault(name, "nothing was acknowledged, but the verdict is complete")
        if facts.exact_totals and inbox.confirms:
            counted = sum(gap["messages"] or 0 for gap in report["gaps"] if gap["destination"] == name)
            if counted != row["dropped"] + row["dead_lettered"]:
                yield Fault(name, f"its gaps have {counted} messages: {row}")
            others = sum(not value.id for value in owed(facts, inbox))
            most = NO_END if inbox.reads_engine else len(inbox.got) + others  # an engine repeats after each reconnect
            if not len(inbox.got - inbox.unconfirmed) <= row["acknowledged"] + row["sent"] <= most:
                yield Fault(name, f"it got {len(inbox.got)} values and up to {others} births and deaths: {row}")
