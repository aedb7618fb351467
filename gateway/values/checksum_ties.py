"""Give each reading a point of its own, for receivers without ``exact_times``. Their databases have these keys.

A database keeps one point per series and time, so the nanoseconds within the millisecond, the "tie", tell readings
apart. Usually the tie comes from the reading itself, which needs no memory: a repeat or a redelivery replaces itself.
That fails only when a reading returns after a different one. Its tie then comes from its place in the log, and is
stored, so that it is the same at each delivery. Once a clock seems to have stopped, all readings under its time are
stored, so that a return is also recognised after a restart.

A "series" is one metric of one topic, and a ``checksum`` stands for a reading. ``Latest`` is enough while a series
has one reading per time; a second one begins a ``SeriesRuns``. The caller stores ``take_rows`` whenever ``unsaved`` is
not empty, and passes those rows to ``restore`` at start-up.
"""

from bisect import bisect_right
from collections.abc import Iterable
from hashlib import blake2b
from typing import Final, final

NS_PER_MS: Final = 1_000_000
ROW_PREFIX: Final = "ties "  # of the stored rows, which are numbered
SERIES_MAX: Final = 50_000  # whose last reading is remembered
STORED_RUNS_MAX: Final = 20_000  # beyond it, the oldest are forgotten
STOPPED_MS: Final = 2000  # a time that is further from the arrival is not merely a coarse one
UNSTORED_RUNS_MAX: Final = 64  # of one series and time
VALUE_BITS: Final = 20  # of a position, for the value's number within its message
_TIE_STRIDE: Final = 7919  # a prime, so that its steps reach every tie
_FIELDS: Final = 5  # of a stored run


@final
class Run:
    """A reading and its immediate repeats."""

    def __init__(self, position: int, checksum: int, tie: int) -> None:
        self.position = position  # in the log, of the first of them
        self.checksum = checksum
        self.tie = tie


@final
class SeriesRuns:
    """The runs of one series under one time, in the order of the log."""

    def __init__(self, digest: int, time: int, is_complete: bool) -> None:
        self.digest = digest  # of the receiver and the series
        self.time = time
        self.is_complete = is_complete  # no earlier reading under this time can have been forgotten
        self.is_stored: bool = False
        self.runs: list[Run] = []
        self.positions: list[int] = []
        self.ties: set[int] = set()

    def insert(self, run: Run) -> None:
        at = bisect_right(self.positions, run.position)
        self.runs.insert(at, run)
        self.positions.insert(at, run.position)
        self.ties.add(run.tie)

    def has_other_reading_at(self, tie: int, checksum: int) -> bool:
        return tie in self.ties and any(run.tie == tie and run.checksum != checksum for run in self.runs)

    def remove(self, run: Run) -> None:
        at = self.runs.index(run)
        del self.runs[at]
        del self.positions[at]
        self.ties.discard(run.tie)


@final
class Latest:
    """The newest time of a series, and its first reading."""

    def __init__(self) -> None:
        self.time: int = 0
        self.position: int = 0
        self.checksum: int = 0
        self.is_complete: bool = False
        self.is_for_repeats: bool = False  # its readings were delivered before: with the usual ties, or stored ones
        self.history: SeriesRuns | None = None  # once there is a second reading


@final
class Origin:
    """The message whose values are being written. An ``offset`` of 0 means that it is not in the log."""

    def __init__(self, receiver: str, offset: int, arrived: int, is_copy: bool = False) -> None:
        self.is_copy = is_copy  # its original was delivered with the usual ties, unless others are stored
        self.receiver = receiver
        self.key: int = hash(receiver)
        self.position: int = offset << VALUE_BITS  # counts on with each value
        self.is_logged: bool = offset != 0
        self.arrived = arrived


@final
class ChecksumTies:
    def __init__(self) -> None:
        self._latest: dict[int, Latest] = {}
        self._stored: dict[int, dict[int, SeriesRuns]] = {}  # by time and digest
        self._rows: dict[int, list[tuple[SeriesRuns, Run]]] = {}  # by number, the oldest first
        self._stored_runs: int = 0
        self.last_row: int = 0  # the number of the newest stored row
        self.has_seen_all: bool = False  # no reading was delivered before this start, and no series is forgotten
        self.unsaved: list[tuple[SeriesRuns, Run]] = []

    def tie_of(self, origin: Origin, series: str, shift: int, time: int, checksum: int) -> int:
        """Return the tie of a reading. ``shift`` is how far the reader has moved its time to set samples apart."""
        origin.position += 1
        latest = self._latest_for(origin, series, shift, time)
        is_new_time = latest.time != time
        if is_new_time:  # also if its history is stored, so that a redelivery displaces what the first delivery did
            self._begin_time(latest, origin, time, checksum)
        stored = self._stored_history(origin, series, time)
        if stored is not None:
            return self._tie_in(stored, origin, checksum, has_stopped=True)
        if is_new_time:
            return _usual_tie(checksum)
        if latest.history is None and checksum == latest.checksum:  # an immediate repeat
            return _usual_tie(checksum)

        is_stale = abs(origin.arrived - time) > STOPPED_MS
        history = latest.history
        if history is None:  # this is the second reading under the time
            is_complete = latest.is_complete or latest.is_for_repeats or origin.is_copy or not is_stale
            history = SeriesRuns(_digest(origin.receiver, series), time, is_complete)
            history.insert(Run(latest.position, latest.checksum, _usual_tie(latest.checksum)))
            latest.history = history
        has_stopped = is_stale or len(history.runs) >= UNSTORED_RUNS_MAX
        return self._tie_in(history, origin, checksum, has_stopped)

    def _stored_history(self, origin: Origin, series: str, time: int) -> SeriesRuns | None:
        histories = self._stored.get(time)
        if histories is None:
            return None
        return histories.get(_digest(origin.receiver, series))

    def _latest_for(self, origin: Origin, series: str, shift: int, time: int) -> Latest:
        """A series has two entries for each shift, so that a resend does not displace the live reading."""
        series_key = (hash(series) >> 8) ^ (origin.key >> 8)  # shifted to stay a small integer in compiled code
        live_key = series_key + 2 * shift
        live = self._latest_of(live_key)
        is_resent = live.time != time and origin.is_logged and origin.position < live.position
        if is_resent:
            resent = self._latest_of(live_key + 1)
            resent.is_for_repeats = True
            return resent
        return live

    def _begin_time(self, latest: Latest, origin: Origin, time: int, checksum: int) -> None:
        """Remember the first reading under another time."""
        knows_last_time = latest.time > 0 or self.has_seen_all
        latest.is_complete = knows_last_time and time > latest.time
        latest.time = time
        latest.position = origin.position
        latest.checksum = checksum
        latest.history = None

    def _latest_of(self, key: int) -> Latest:
        latest = self._latest.get(key)
        if latest is None:
            if len(self._latest) >= SERIES_MAX:
                self.has_seen_all = False
                self._latest.popitem()  # the newest, so that a flood of new names does not displace the others
            latest = Latest()
            self._latest[key] = latest
        return latest

    def _tie_in(self, history: SeriesRuns, origin: Origin, checksum: int, has_stopped: bool) -> int:
        """Return the tie of the run that a reading repeats, or else begin a run."""
        runs = history.runs
        position = origin.position
        if runs and not origin.is_logged:
            position = runs[-1].position + 1
        earlier_runs = bisect_right(history.positions, position)
        if earlier_runs > 0 and runs[earlier_runs - 1].checksum == checksum:
            return runs[earlier_runs - 1].tie
        if earlier_runs < len(runs) and runs[earlier_runs].checksum == checksum:
            return runs[earlier_runs].tie

        tie = _usual_tie(checksum)
        is_older_redelivery = earlier_runs == 0 and len(runs) > 0 and not origin.is_copy
        if is_older_redelivery and not history.has_other_reading_at(tie, checksum):
            return tie  # as at its first delivery, before this history began
        may_have_returned = earlier_runs > 0 and (history.is_stored or not history.is_complete)
        if may_have_returned or tie in history.ties:
            tie = _free_tie(history, position)
        run = Run(position, checksum, tie)
        history.insert(run)

        if history.is_stored:
            self.unsaved.append((history, run))
        elif has_stopped or tie != _usual_tie(checksum):
            self._keep(history)
            self.unsaved += [(history, unstored) for unstored in runs]
        return tie

    def _keep(self, history: SeriesRuns) -> None:
        history.is_stored = True
        self._stored.setdefault(history.time, {})[history.digest] = history

    def take_rows(self) -> dict[str, bytes | None]:
        """Return the rows to write for the unsaved runs. None deletes a row."""
        entries, self.unsaved = self.unsaved, []
        self.last_row += 1
        self._rows[self.last_row] = entries
        self._stored_runs += len(entries)
        lines = [f"{history.digest} {history.time} {run.position} {run.checksum} {run.tie}" for history, run in entries]
        changes: dict[str, bytes | None] = {f"{ROW_PREFIX}{self.last_row}": "\n".join(lines).encode()}
        while self._stored_runs > STORED_RUNS_MAX and len(self._rows) > 1:
            oldest = next(iter(self._rows))
            self._forget(self._rows.pop(oldest))
            changes[f"{ROW_PREFIX}{oldest}"] = None
        return changes

    def _forget(self, entries: list[tuple[SeriesRuns, Run]]) -> None:
        self._stored_runs -= len(entries)
        for history, run in entries:
            history.remove(run)
            if not history.runs:
                histories = self._stored[history.time]
                del histories[history.digest]
                if not histories:
                    del self._stored[history.time]
                history.is_stored = False
                history.is_complete = False

    def restore(self, rows: Iterable[tuple[str, bytes]]) -> None:
        """Load the stored rows; those with other keys are skipped."""
        by_number: dict[int, bytes] = {}
        for key, data in rows:
            suffix = key.removeprefix(ROW_PREFIX)
            if key.startswith(ROW_PREFIX) and suffix.isdecimal():
                by_number[int(suffix)] = data
        for number in sorted(by_number):
            entries = self._restore_row(by_number[number])
            self._rows[number] = entries
            self._stored_runs += len(entries)
            self.last_row = number

    def _restore_row(self, data: bytes) -> list[tuple[SeriesRuns, Run]]:
        entries: list[tuple[SeriesRuns, Run]] = []
        for line in data.split(b"\n"):
            fields = [int(field) for field in line.split() if field.isdigit()]
            if len(fields) != _FIELDS:
                continue
            digest, time, position, checksum, tie = fields
            history = self._stored.get(time, {}).get(digest)
            if history is None:
                history = SeriesRuns(digest, time, is_complete=False)
                self._keep(history)
            run = Run(position, checksum, tie)
            history.insert(run)
            entries.append((history, run))
        return entries


def _usual_tie(checksum: int) -> int:
    return checksum % NS_PER_MS


def _free_tie(history: SeriesRuns, position: int) -> int:
    """Derive a tie that no run of the history has from a place in the log."""
    offset = position >> VALUE_BITS
    tie = offset % NS_PER_MS
    while tie in history.ties:
        tie = (tie + _TIE_STRIDE) % NS_PER_MS
    return tie


def _digest(receiver: str, series: str) -> int:
    return int.from_bytes(blake2b(f"{receiver}\0{series}".encode(), digest_size=7).digest(), "big")
