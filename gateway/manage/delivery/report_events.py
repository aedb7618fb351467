"""Give the rows of a report their machines, and the event that has caused them.

The records have a row for each topic and destination. An event is what a person would call one occurrence: a restart
or a crash with all that it has cut off, a lost connection, or the gaps of one cause at one time.
"""

import hashlib
from collections.abc import Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from typing import Final

from gateway.broker.core.model.presence import RETURN_MS
from gateway.broker.machines.identity import Machines
from gateway.broker.machines.sources import ANY
from gateway.broker.report.period_records import PADDING_MS
from gateway.common.base.wording import first_few
from gateway.common.settings.groups.source_parts import node_filter
from gateway.common.settings.table import Settings
from gateway.common.status.drop_reasons import ACL
from gateway.common.status.report import (
    CONNECTION,
    CRASH,
    FAILING_TAGS,
    GATEWAY_DOWN,
    INPUT_SHORTFALL,
    OFFLINE,
    PAUSED,
    REJECTED,
    SEQ_GAP,
    DoublesRow,
    GapRow,
    InterruptionRow,
    Report,
    describe,
    names_in,
    titles_in,
)
from gateway.manage.machines.source_directory import QUIET_MS

type Row = GapRow | InterruptionRow | DoublesRow

MACHINES_MAX: Final = 50  # that one row lists
NAMED_MAX: Final = 10  # in a text
_OF_GATEWAY: Final = (GATEWAY_DOWN, CRASH)
_AFTER_A_START: Final = (CONNECTION, OFFLINE, SEQ_GAP)  # these follow from a restart if they lie close around it
_WITH_AN_ALARM: Final = (FAILING_TAGS, INPUT_SHORTFALL)  # however short they are


@dataclass(slots=True)
class _Event:
    id: str
    first: int
    last: int


def name_machines(
    rows: Iterable[Row], machines: Machines, labels: Mapping[str, str], common_names: Mapping[str, str]
) -> None:
    """``labels`` and ``common_names`` are by the names of the machines."""

    @cache
    def names_of(source: str) -> list[str]:
        """A report shows a node as GROUP/NODE, which could be a topic too."""
        is_node = machines.has_node(node_filter(source))
        return machines.names_of(node_filter(source) if is_node else source)[:MACHINES_MAX]

    for row in rows:
        row["machines"] = names_of(row["source"])
        row["common_names"] = [common_names.get(name, name) for name in row["machines"]]
        if own := {name: labels[name] for name in row["machines"] if name in labels}:
            row["labels"] = own


def alarm_delays_ms(settings: Settings) -> dict[str, int]:
    """Return how long a machine may be off without an alarm, by a source's name or a PLC's topic. 0 = no limit."""
    silences = {rule.name: 1000 * rule.silence for rule in settings.source}
    return silences | {row.topic: 1000 * settings.alarms_offline_after for row in settings.input}


def assign_events(found: Report, delays_ms: Mapping[str, int] | None = None) -> None:
    """Call it after ``name_machines``. ``delays_ms`` is from ``alarm_delays_ms``."""
    restarts = [
        _new_event(GATEWAY_DOWN, row)
        for row in found["interruptions"]
        if row["cause"] == GATEWAY_DOWN and row["source"] == ANY
    ]
    latest: dict[Hashable, _Event] = {}
    rejections: dict[str, list[_Event]] = {}  # by machine
    for gap in found["gaps"]:
        destination = None if gap["cause"] in _OF_GATEWAY else gap["destination"]
        key = (gap["cause"], destination, gap["dead_lettered"], gap.get("client_id"))
        event = _restart_of(gap, gap["cause"], restarts) or _join(latest, gap, [key])
        gap["event"] = event.id
        if gap["cause"] == REJECTED:
            for name in names_in(gap):
                rejections.setdefault(name, []).append(event)
    planned = [row for row in found["interruptions"] if row.get("planned")]
    _assign_pauses(planned)
    in_pauses: dict[tuple[str, str], list[InterruptionRow]] = {}
    for row in planned:
        in_pauses.setdefault((row["source"], row["cause"]), []).append(row)
    for row in found["interruptions"]:
        if row.get("planned"):
            continue
        if pause := _pause_after(row, in_pauses.get((row["source"], row["cause"]), []), delays_ms or {}):
            row["event"] = pause
            continue
        # One connection can carry several machines, and one machine has a row for each topic.
        keys = [(row["cause"], row["from"], row["to"]), (row["cause"], *names_in(row))]
        is_over = not row["ongoing"] or row["source"] == ANY
        cause = (_restart_of(row, row["cause"], restarts) or _rejection_of(row, rejections)) if is_over else None
        row["event"] = (cause or _join(latest, row, keys)).id
    for doubles in found.get("possible_doubles", ()):
        restart = next((one for one in restarts if one.first <= doubles["from"] <= one.last + RETURN_MS), None)
        doubles["event"] = (restart or _join(latest, doubles, [tuple(names_in(doubles))])).id


def _assign_pauses(planned: list[InterruptionRow]) -> None:
    """A pause is one event, together with all that it explains."""
    pauses = [row for row in planned if row["cause"] == PAUSED]
    latest: dict[Hashable, _Event] = {}
    for row in pauses:
        row["event"] = _join(latest, row, [(PAUSED, *names_in(row))]).id
    for row in planned:
        if row["cause"] != PAUSED:
            around = [pause for pause in pauses if pause["from"] <= row["from"] and row["to"] <= pause["to"]]
            own = [pause for pause in around if names_in(pause) in ([ANY], names_in(row))] or around
            row["event"] = own[0]["event"] if own else _new_event(PAUSED, row).id


def _pause_after(row: InterruptionRow, planned: list[InterruptionRow], delays_ms: Mapping[str, int]) -> str | None:
    """Return the event of the pause for which a machine was switched off a moment early, without raising an alarm.

    ``planned`` has the parts of the same source's interruptions that lie within pauses.
    """
    if row["cause"] in _WITH_AN_ALARM:
        return None
    limit_ms = min(delays_ms.get(name) or QUIET_MS for name in names_in(row))
    limit_ms = min(limit_ms, delays_ms.get(row["source"]) or limit_ms)
    end = row["to"] - PADDING_MS
    if end - (row["from"] + PADDING_MS) >= limit_ms:
        return None
    return next((rest["event"] for rest in planned if rest["from"] + PADDING_MS == end), None)


def _new_event(key: Hashable, row: Row) -> _Event:
    digest = hashlib.blake2b(repr((key, row["from"])).encode(), digest_size=5).hexdigest()
    return _Event(f"e{digest}", row["from"], row["to"])


def _restart_of(row: Row, cause: str, restarts: list[_Event]) -> _Event | None:
    if cause not in (*_OF_GATEWAY, *_AFTER_A_START):
        return None
    # A crash reaches back to the last save, which may be the previous restart. It ends with its own.
    for restart in reversed(restarts) if cause == CRASH else restarts:
        overlaps = row["from"] <= restart.last and row["to"] >= restart.first
        is_close = row["from"] >= restart.first - RETURN_MS and row["to"] <= restart.last + RETURN_MS
        if overlaps and (cause in _OF_GATEWAY or is_close):
            return restart
    return None


def _rejection_of(row: InterruptionRow, rejections: dict[str, list[_Event]]) -> _Event | None:
    """The gateway closes the connection on which it has refused a message."""
    own = (event for name in names_in(row) for event in rejections.get(name, ()) if row["cause"] == CONNECTION)
    return next((event for event in own if row["from"] <= event.last and row["to"] >= event.first), None)


def _join(latest: dict[Hashable, _Event], row: Row, keys: Sequence[Hashable]) -> _Event:
    """Return the event that has one of these keys and lasts into the row, or a new one. Rows come by their start."""
    going_on = (latest[key] for key in keys if key in latest and latest[key].last >= row["from"])
    event = next(going_on, None) or _new_event(keys[-1], row)
    event.last = max(event.last, row["to"])
    latest.update(dict.fromkeys(keys, event))
    return event


def by_event[R: Row](rows: Iterable[R]) -> list[list[R]]:
    """Group rows in the order of their first. A row without an event is alone."""
    groups: dict[object, list[R]] = {}
    for number, row in enumerate(rows):
        groups.setdefault(row.get("event", number), []).append(row)
    return list(groups.values())


def cause_text(event: Sequence[GapRow | InterruptionRow]) -> str:
    """Describe what has begun an event."""
    causes = [row["cause"] for row in event]
    if causes[0] == ACL and event[0].get("dead_lettered") and not event[0].get("destination"):
        return "sent by another login, and kept until that is allowed"
    return describe(next((cause for cause in (CRASH, GATEWAY_DOWN, PAUSED) if cause in causes), causes[0]))


def machines_of(rows: Sequence[Row]) -> list[str]:
    """Return the labels or names of the machines that an event concerns, or [ANY] if that may be all."""
    names = {name for row in rows for name in titles_in(row)}
    return [ANY] if ANY in names else sorted(names)


def machines_text(rows: Sequence[Row]) -> str:
    """Name the machines of an event, together with its topic if it has only one."""
    names, sources = machines_of(rows), {row["source"] for row in rows}
    if names == [ANY]:
        return "any"
    text = first_few(names, NAMED_MAX)
    source = sources.pop() if len(sources) == 1 else ""
    return text if not source or source == text or source.startswith("$") else f"{text} ({source})"
