"""The stored counts of each source's messages: one row for each hour, within a size limit.

A row has a few runs of messages for each source. Runs are joined across the shortest pauses, and each remembers the
longest pause within it, so that the records never suggest messages where there were none. Beyond the limit, the rows
that are shortest for their age are merged. The current row is written less often the larger it is.
"""

import json
import struct
import zlib
from collections import deque
from collections.abc import Generator, Iterable, Iterator, Mapping, Sequence
from itertools import accumulate, batched, islice, pairwise
from operator import add, sub
from typing import Final, NamedTuple, cast, final

from gateway.broker.core.model.outcomes import HOUR_MS
from gateway.broker.core.model.traffic import NAMES_MAX, PREFIXES_MAX, RunRow, Traffic, wider
from gateway.broker.report.archive import PREFIX
from gateway.broker.report.records import RecordedStep

ROW_PREFIX: Final = PREFIX + "traffic "
QUOTA_SHARE: Final = 256  # the rows take one part in so many of the quota,
BYTES_MAX: Final = 1_048_576  # but no more than this
ROWS_MAX: Final = 400
ROW_NAMES_MAX: Final = 3 * NAMES_MAX
ROW_RUNS: Final = 12_000  # shared among a row's sources, within these bounds for each:
RUNS_MIN, RUNS_MAX = 2, 8
STEP_SOURCES: Final = 250  # that the event loop works on at one time
WRITE_MS_PER_BYTE: Final = 70  # the current row is rewritten at 1.3 MB a day at most
_PAUSE_UNIT_MS: Final = 100  # stored pauses are rounded up to it, so that they compress well
_HEAD: Final = struct.Struct(">qq")  # ``first`` and ``last`` of a Row


class Run(NamedTuple):
    """Consecutive messages of one source, which arrived from ``first`` to ``last`` in UTC ms."""

    first: int
    last: int
    messages: int
    pause: int  # the longest between two of them, in ms


type Runs = dict[str, list[Run]]  # by source


class TrafficRow(NamedTuple):
    """The runs from ``first`` to ``last``. ``data`` is a compressed JSON list of columns.

    Two columns have an entry for each source: its name, and how many runs it has. Four have an entry for each run: its
    start after ``first``, its length, its messages and its pause.
    """

    number: int
    first: int
    last: int
    data: bytes

    @property
    def key(self) -> str:
        return f"{ROW_PREFIX}{self.number}"

    def pack(self) -> bytes:
        return _HEAD.pack(self.first, self.last) + self.data

    def _columns(self) -> tuple[list[str], list[list[int]]]:
        """Return the names, and the five columns of numbers. A damaged row is empty."""
        try:
            names, *numbers = json.loads(zlib.decompress(self.data))
        except zlib.error, ValueError:
            return [], [[]] * 5
        return names, numbers

    def runs(self) -> Runs:
        names, (sizes, starts, lengths, counts, pauses) = self._columns()
        firsts = [self.first + start for start in starts]
        lasts = map(add, firsts, lengths, strict=True)
        flat = map(Run._make, zip(firsts, lasts, counts, pauses, strict=True))
        return {name: list(islice(flat, size)) for name, size in zip(names, sizes, strict=True)}

    def totals(self) -> tuple[list[str], list[int], list[int]]:
        """Return the sources, their counts and the times of their last messages. This is much faster than ``runs``."""
        names, (sizes, starts, lengths, counts, _) = self._columns()
        sums, ends = [0, *accumulate(counts)], list(accumulate(sizes))
        totals = [sums[end] for end in ends]
        lasts = [self.first + starts[end - 1] + lengths[end - 1] for end in ends]
        return names, list(map(sub, totals, [0, *totals], strict=False)), lasts


def row_of(number: int, runs: Runs) -> TrafficRow:
    encoding = _encode(number, runs)
    while True:
        try:
            next(encoding)
        except StopIteration as end:
            return cast(TrafficRow, end.value)


def _encode(number: int, runs: Runs) -> Generator[None, None, TrafficRow]:
    """Return the row. With many sources, yield to the event loop before each column."""
    names = sorted(runs)
    firsts, lasts, counts, pauses = zip(*(run for name in names for run in runs[name]), strict=True)
    first, last = min(firsts), max(lasts)
    columns: tuple[Iterable[object], ...] = (
        names,
        (len(runs[name]) for name in names),
        (start - first for start in firsts),
        map(sub, lasts, firsts, strict=True),
        counts,
        (-(-pause // _PAUSE_UNIT_MS) * _PAUSE_UNIT_MS for pause in pauses),
    )
    compressor, data = zlib.compressobj(4), b""
    for separator, column in zip("[,,,,,", columns, strict=True):
        if len(names) > STEP_SOURCES:
            yield
        data += compressor.compress((separator + json.dumps(list(column), separators=(",", ":"))).encode())
    return TrafficRow(number, first, last, data + compressor.compress(b"]") + compressor.flush())


def stored_rows(rows: Mapping[str, bytes]) -> list[TrafficRow]:
    return sorted(
        TrafficRow(int(key.removeprefix(ROW_PREFIX)), *_HEAD.unpack_from(data), data[_HEAD.size :])  # type: ignore[call-arg]
        for key, data in rows.items()
        if key.startswith(ROW_PREFIX) and key.removeprefix(ROW_PREFIX).isdecimal() and len(data) > _HEAD.size
    )


def joined(runs: list[Run], most: int) -> list[Run]:
    """Join a source's runs across its usual pauses, and then across the shortest until ``most`` are left."""
    runs = sorted(runs)
    always_join_ms = 0
    if len(runs) > most:
        pauses = sorted([later.first - earlier.last for earlier, later in pairwise(runs)])
        always_join_ms = pauses[-most]
    found = runs[:1]
    for run in runs[1:]:
        before = found[-1]
        between = run.first - before.last
        usual = max(run.pause, before.pause)
        is_usual = 2 * between <= 3 * usual  # up to one and a half times as long
        if between <= always_join_ms or is_usual:
            last = max(run.last, before.last)
            found[-1] = Run(before.first, last, before.messages + run.messages, max(between, usual))
        else:
            found.append(run)
    return found if len(found) == len(runs) else joined(found, most)


def add_runs(to: Runs, new: Iterable[tuple[str, list[Run]]]) -> None:
    """Add runs by source. When there are too many sources, a new one counts under its first level, or under "#"."""
    changed = set()
    for name, runs in new:
        if name not in to and len(to) >= ROW_NAMES_MAX:
            name = wider(name, 1) if len(to) < ROW_NAMES_MAX + PREFIXES_MAX or wider(name, 1) in to else "#"
        to.setdefault(name, []).extend(runs)
        changed.add(name)
    most = min(max(ROW_RUNS // (len(to) or 1), RUNS_MIN), RUNS_MAX)
    for name in changed:
        to[name] = joined(to[name], most)


def _add_in_steps(to: Runs, new: Sequence[tuple[str, Sequence[RunRow]]], offset_ms: int = 0) -> Iterator[None]:
    """Like ``add_runs``, but add ``offset_ms`` to the times, and yield between groups of sources."""
    for some in batched(new, STEP_SOURCES, strict=False):
        if len(new) > STEP_SOURCES:
            yield
        add_runs(to, ((name, _shifted(runs, offset_ms)) for name, runs in some))


def _shifted(runs: Sequence[RunRow], offset_ms: int) -> list[Run]:
    return [Run(first + offset_ms, last + offset_ms, messages, pause) for first, last, messages, pause in runs]


@final
class TrafficRecords:
    """Collects the core's ``live`` counts into rows. ``now`` is monotonic ms, and ``offset_ms`` turns it into UTC.

    With many sources, a save takes one step at each ``tick``, and the next save returns its rows.
    """

    def __init__(self, traffic: Traffic, stored: Mapping[str, bytes]) -> None:
        self.live = traffic
        self._rows = stored_rows(stored)
        self._number = self._rows[-1].number + 1 if self._rows else 1  # of the current row
        self._current: Runs = {}
        self._hour = 0
        self._unsaved = False
        self._write_at = 0
        self._changes: dict[str, bytes | None] = {}
        self._jobs: deque[Iterator[None]] = deque()  # each yields between its steps

    def _work(self) -> None:
        """Go on until a job pauses."""
        while self._jobs:
            for _ in self._jobs[0]:  # runs the job up to its next ``yield``
                return
            self._jobs.popleft()

    def _finish(self) -> None:
        while self._jobs:
            self._work()

    def _collect(self, offset_ms: int) -> None:
        self._jobs.append(self._add(self.live.take_runs(), offset_ms))

    def _add(self, taken: list[tuple[str, list[RunRow]]], offset_ms: int) -> Iterator[None]:
        yield from _add_in_steps(self._current, taken, offset_ms)
        self._unsaved |= bool(taken)

    def take(self, offset_ms: int) -> None:
        self._collect(offset_ms)
        self._finish()

    def tick(self, now: int, offset_ms: int) -> None:
        """Begin a new row with each hour."""
        hour = (now + offset_ms) // HOUR_MS
        if hour != self._hour and self._hour:
            self._collect(offset_ms)
            self.live.forget(now - HOUR_MS)
            self._jobs.append(self._close())
        self._hour = hour
        self._work()

    def _close(self) -> Iterator[None]:
        if self._current:
            row = yield from _encode(self._number, self._current)
            self._rows.append(row)
            self._changes[row.key] = row.pack()
            self._number, self._current, self._unsaved = self._number + 1, {}, False

    def save(self, now: int, offset_ms: int, quota: int, keep_ms: int, is_last: bool) -> dict[str, bytes | None]:
        """Return the rows to write; None deletes one."""
        if is_last or not self._jobs:
            self._collect(offset_ms)
            self._jobs.append(self._write(now, is_last))
            self._jobs.append(self._shrink(min(quota // QUOTA_SHARE or BYTES_MAX, BYTES_MAX), keep_ms))
        if is_last:
            self._finish()
        else:
            self._work()
        changes, self._changes = self._changes, {}
        return changes

    def _write(self, now: int, is_last: bool) -> Iterator[None]:
        if self._unsaved and (is_last or now >= self._write_at):
            row = yield from _encode(self._number, self._current)
            self._changes[row.key] = row.pack()
            self._unsaved, self._write_at = False, now + WRITE_MS_PER_BYTE * len(row.data)

    def _shrink(self, most_bytes: int, keep_ms: int) -> Iterator[None]:
        """Merge or delete one row, if the rows need it."""
        rows = self._rows
        if len(rows) <= ROWS_MAX and sum(len(row.data) for row in rows) <= most_bytes:
            return
        newest = max(row.last for row in rows) + HOUR_MS
        if len(rows) <= 2 or rows[0].last < newest - keep_ms:
            self._changes[rows.pop(0).key] = None
            return

        def length_for_age(at: int) -> float:
            return abs(rows[at + 1].last - rows[at].first) / (newest - rows[at].last)

        at = min(range(len(rows) - 1), key=length_for_age)
        older, newer = rows[at : at + 2]
        runs = older.runs()
        if len(runs) > STEP_SOURCES:
            yield
        yield from _add_in_steps(runs, list(newer.runs().items()))
        if runs:
            self._replace(at + 1, (yield from _encode(newer.number, runs)))
        self._changes[rows.pop(at).key] = None

    def _replace(self, at: int, row: TrafficRow) -> None:
        self._rows[at] = row
        self._changes[row.key] = row.pack()

    def step(self, step: RecordedStep) -> None:
        """Move the runs with a step of the clock. One that reaches back before that clock becomes a long pause."""

        def moved(runs: Runs) -> Runs:
            return {name: sorted(_stepped(run, step) for run in own) for name, own in runs.items()}

        self._finish()
        self._current, self._unsaved = moved(self._current), bool(self._current)
        for at, row in enumerate(self._rows):
            is_moved = row.first <= step.last and row.last >= step.first and row.last > step.earlier_last
            if is_moved and (runs := row.runs()):
                self._replace(at, row_of(row.number, moved(runs)))

    def rows(self, offset_ms: int) -> list[TrafficRow]:
        """Return all rows as they would be saved now."""
        self.take(offset_ms)
        return self._rows + ([row_of(self._number, self._current)] if self._current else [])

    def last_seen(self, offset_ms: int, within_ms: int) -> Iterator[tuple[str, int]]:
        """Yield sources with the time of their last message, newest rows first, for at least so long before the end of
        the records.
        """
        rows = self.rows(offset_ms)
        for row in reversed(rows):
            if row.last >= rows[-1].last - within_ms - HOUR_MS:
                names, _, lasts = row.totals()
                yield from zip(names, lasts, strict=True)


def _stepped(run: Run, step: RecordedStep) -> Run:
    first, last = sorted((step.time(run.first), step.time(run.last)))
    stretched_ms = abs((last - first) - (run.last - run.first))  # if the step has moved only one end
    return Run(first, last, run.messages, run.pause + stretched_ms)
