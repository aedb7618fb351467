"""Count recent crashes in a file in the data directory.

Each start is recorded until the run is stable or ends cleanly, so a leftover entry is a crash. Entries from before the
last boot are ignored, because a power cut is not a crash.
"""

import contextlib
import json
from pathlib import Path
from typing import Final, final

from gateway.util.files import replace

FILE: Final = "starts.json"


@final
class CrashHistory:
    """The history of recent starts. Times are CLOCK_BOOTTIME ms. Nothing is counted if the file cannot be read or
    written.
    """

    def __init__(self, folder: Path, boot_id: str, now: int, within_ms: int) -> None:
        self._path = folder / FILE
        self._boot_id = boot_id
        self._now = now
        self._starts = [at for at in self._read() if 0 <= now - at < within_ms]

    @property
    def count(self) -> int:
        """Return the number of crashes within the window."""
        return len(self._starts)

    def begun(self) -> None:
        """Record this start."""
        self._write([*self._starts, self._now])

    def withdrawn(self) -> None:
        """Remove this start: it failed with a reported error, which is not a crash."""
        self._write(self._starts)

    def settled(self) -> None:
        """Clear the history after a stable run or a clean shutdown."""
        self._starts = []
        if self._path.exists():
            self._write([])

    def _read(self) -> list[int]:
        try:
            found = json.loads(self._path.read_bytes())
            if not self._boot_id or found["boot_id"] != self._boot_id:
                return []
            return [at for at in found["starts"] if type(at) is int]
        except (OSError, ValueError, KeyError, TypeError, RecursionError):
            return []

    def _write(self, starts: list[int]) -> None:
        found = json.dumps({"boot_id": self._boot_id, "starts": starts}).encode()
        with contextlib.suppress(OSError):
            replace(self._path, found, lasting=False)  # irrelevant after a power cut
