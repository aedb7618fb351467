"""The file in which the broker records each queue's backlog over the last week, for the plots of the web UI.

Each line is a JSON list: ``[TIME, CLIENT_ID, MESSAGES, BYTES]``, or ``[TIME, "start"]`` or ``[TIME, "stop"]`` of the
broker. Times are in UTC ms. Lines are appended without a sync, so a reader skips those that a power cut has damaged.
"""

import json
import math
import os
from collections.abc import Iterable
from itertools import groupby, pairwise
from pathlib import Path
from typing import Final, NamedTuple

from gateway.common.util.files import replace

FILE: Final = "backlog.jsonl"  # in the data folder
START: Final = "start"
STOP: Final = "stop"
KEPT_MS: Final = 7 * 86_400_000  # the period that the file covers
INTERVAL_MS: Final = 120_000  # a backlog that changes is recorded at least this often
QUEUES_MAX: Final = 32
EVENTS_MAX: Final = 200
CLIENT_ID_CHARS_MAX: Final = 128
_READ_BYTES_MAX: Final = 8 << 20
_STEPS_PER_DOUBLING: Final = 16  # of a point's age; each step keeps two points, so a week has about 500


class Point(NamedTuple):
    time: int
    messages: int
    bytes: int


class Event(NamedTuple):
    time: int
    kind: str  # START or STOP


class BacklogLog(NamedTuple):
    """The points by client id, and the events, in the order in which they were written."""

    queues: dict[str, list[Point]]
    events: list[Event]

    def restarts(self) -> list[tuple[int, bool]]:
        """Return the time of each start but the first, and whether the run before it ended without a shutdown."""
        return [(event.time, before.kind == START) for before, event in pairwise(self.events) if event.kind == START]

    def lines(self) -> bytes:
        rows: list[Iterable[object]] = [*self.events]
        for client_id, points in self.queues.items():
            rows += [(point.time, client_id, point.messages, point.bytes) for point in points]
        return "".join("\n" + json.dumps(row, separators=(",", ":")) for row in rows).encode()


def read(path: Path) -> BacklogLog:
    """Read the file. One that is missing or unreadable is empty."""
    log = BacklogLog({}, [])
    try:
        with path.open("rb") as file:
            lines = file.read(_READ_BYTES_MAX).splitlines()
    except OSError:
        return log
    for line in lines:
        try:
            row = json.loads(line)
        except ValueError, RecursionError:
            continue
        match row:
            case [int(time), str(client_id), int(messages), int(size)] if min(messages, size) >= 0:
                log.queues.setdefault(client_id, []).append(Point(time, messages, size))
            case [int(time), str(kind)] if kind in (START, STOP):
                log.events.append(Event(time, kind))
    return log


def append(path: Path, news: BacklogLog) -> int:
    """Add to the file, and return its size. Raises OSError."""
    with os.fdopen(os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600), "ab") as file:
        file.write(news.lines())
        return file.tell()


def compact(path: Path, now: int) -> int:
    """Keep only the latest queues, with less detail for older times. Return the new size. Raises OSError."""
    log = read(path)
    latest = sorted(log.queues, key=lambda client_id: log.queues[client_id][-1].time)[-QUEUES_MAX:]
    data = BacklogLog({name: _thinned(log.queues[name], now) for name in latest}, log.events[-EVENTS_MAX:]).lines()
    replace(path, data)
    return len(data)


def _thinned(points: list[Point], now: int) -> list[Point]:
    """Keep the highest and the last point of each step of age. All that is older than a week is one step."""

    def step(point: Point) -> int:
        age_ms = min(max(now - point.time, 1000), KEPT_MS)
        return int(_STEPS_PER_DOUBLING * math.log2(age_ms))

    thinned: list[Point] = []
    for _, group in groupby(sorted(points), step):
        within = list(group)
        thinned += dict.fromkeys((max(within, key=lambda point: point.bytes), within[-1]))
    return thinned
