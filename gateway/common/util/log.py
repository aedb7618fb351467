"""The broker's log: plain or JSON lines, with rate limiting for the lines that peers can trigger."""

import contextlib
import json
import logging
import re
import time
import traceback
from collections import deque
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Any, Final, NamedTuple, TextIO, final

from gateway.common.util.masking import mask_urls
from gateway.common.util.times import utc_ms

LEVELS: Final = ("debug", "info", "warning", "error")
RECENT_LINES: Final = 500  # kept in memory for status reports
RECENT_CHARS_MAX: Final = 1000  # per line
NOISE_LINES: Final = 10  # per kind and window; further lines are only counted
NOISE_KINDS: Final = 30  # further kinds share one limit
NOISE_WINDOW_MS: Final = 10_000


def _monotonic_ms() -> int:
    return time.monotonic_ns() // 1_000_000


class Line(NamedTuple):
    """A line that was logged; numbers count from 1."""

    number: int
    at_ms: int  # wall clock, since 1970
    level: str
    text: str


@final
class Log:
    """Writes one line per event at or above ``level``. ``clock`` returns milliseconds.

    ``form`` "console" writes ``LEVEL text``. "json" writes ``time`` (UTC), ``level`` and ``message``, plus ``kind`` for
    rate-limited lines, ``held_back`` for the number suppressed, and ``error`` and ``traceback`` for bugs.
    """

    def __init__(
        self,
        stream: TextIO,
        level: str = "info",
        form: str = "console",
        clock: Callable[[], int] = _monotonic_ms,
        wall: Callable[[], int] = utc_ms,
    ) -> None:
        self.level = level
        self.form = form
        self._stream = stream
        self._is_terminal = stream is not None and not stream.closed and stream.isatty()
        self._clock = clock
        self._wall = wall
        self._noise: dict[str, int] = {}
        self._window_end_ms = 0
        self._recent: deque[Line] = deque(maxlen=RECENT_LINES)
        self._number = 0

    def info(self, text: str) -> None:
        self._line("info", text)

    def warning(self, text: str) -> None:
        self._line("warning", text)

    def error(self, text: str) -> None:
        self._line("error", text)

    def noise(self, kind: str, text: str, level: str = "info") -> None:
        """Log a line, limited to NOISE_LINES per kind in each time window."""
        if self._counts(kind):
            self._line(level, text, kind=kind)

    def defect(self, text: str, error: Exception) -> None:
        """Log an unexpected exception with its traceback, rate limited."""
        if not self._counts("defect"):
            return
        formatted = f"{text}: {type(error).__name__}: {error}"
        lines = [line for block in traceback.format_tb(error.__traceback__) for line in block.splitlines()]
        if self.form == "json":
            self._line("error", formatted, kind="defect", error=type(error).__name__, traceback="\n".join(lines))
            return
        for line in (formatted, *lines):
            self._line("error", line)

    def sweep(self) -> None:
        """Call ``flush`` if the rate limit window has expired."""
        if self._noise and self._clock() >= self._window_end_ms:
            self.flush()

    def flush(self) -> None:
        """End the rate limit window, and log how many lines were suppressed."""
        for kind, count in self._noise.items():
            if count > NOISE_LINES:
                more = count - NOISE_LINES
                self._line("info", f"{kind}: {more} more within {NOISE_WINDOW_MS // 1000} s", kind=kind, held_back=more)
        self._noise.clear()

    def after(self, number: int) -> list[Line]:
        """Return the buffered lines above this number, oldest first."""
        return [line for line in self._recent if line.number > number]

    def _counts(self, kind: str) -> bool:
        self.sweep()
        if not self._noise:
            self._window_end_ms = self._clock() + NOISE_WINDOW_MS
        if kind not in self._noise and len(self._noise) >= NOISE_KINDS:
            kind = "of other kinds"
        count = self._noise.get(kind, 0) + 1
        self._noise[kind] = count
        return count <= NOISE_LINES

    def _line(self, level: str, text: str, **more: Any) -> None:
        if LEVELS.index(level) < LEVELS.index(self.level):
            return
        # peer input must not forge log lines or inject terminal escapes
        clean = "".join(c if c.isprintable() else "?" for c in mask_urls(text))
        at_ms = self._wall()
        self._number += 1
        self._recent.append(Line(self._number, at_ms, level, clean[:RECENT_CHARS_MAX]))
        if self.form == "json":
            at = datetime.fromtimestamp(at_ms / 1000, UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
            line = json.dumps({"time": at, "level": level, "message": clean, **more}, ensure_ascii=True)
        else:
            line = f"{level.upper()} {clean}"
            if self._is_terminal:  # elsewhere, the journal or another collector adds the time
                line = time.strftime("%H:%M:%S ", time.localtime(at_ms / 1000)) + line
        with contextlib.suppress(OSError, ValueError):  # a broken log stream must not stop the broker
            self._stream.write(line + "\n")
            self._stream.flush()


@final
class LogHandler(logging.Handler):
    """Forwards ``logging`` records, rate limited per message template."""

    def __init__(self, log: Log) -> None:
        super().__init__(logging.WARNING)
        self._log = log

    def emit(self, record: logging.LogRecord) -> None:
        level = "error" if record.levelno >= logging.ERROR else "warning"
        error = record.exc_info[1] if record.exc_info else None
        if isinstance(error, Exception):
            self._log.defect(record.getMessage(), error)
        else:
            self._log.noise(re.sub("%[sd]", "...", str(record.msg)), record.getMessage(), level)
