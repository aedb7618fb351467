"""Safe mode: after too many crashes the gateway runs with the last good settings and without uplinks.

Settings count as good once a run with them has lasted ``safe_mode.within``; their file is then saved.
"""

import contextlib
import dataclasses
import json
import threading
from pathlib import Path
from typing import Final, final

from gateway.broker.server.last_good import ACCESS
from gateway.common.settings.table import TABLE, Settings, SettingsError, load
from gateway.common.status.process import SafeModeStatus
from gateway.common.system.clock import boot_id, boottime_ms
from gateway.common.util.files import replace
from gateway.common.util.log import Log

GOOD: Final = "settings.good.toml"  # in the data folder
FILE: Final = "starts.json"  # the crash history, in the same folder


@final
class CrashHistory:
    """Counts recent crashes in a file. Times are CLOCK_BOOTTIME ms.

    Each start is recorded until the run is stable or ends cleanly, so a leftover entry is a crash. Entries from before
    the last boot are ignored, because a power cut is not a crash. Nothing is counted if the file cannot be read or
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
        except OSError, ValueError, KeyError, TypeError, RecursionError:
            return []

    def _write(self, starts: list[int]) -> None:
        found = json.dumps({"boot_id": self._boot_id, "starts": starts}).encode()
        with contextlib.suppress(OSError):
            replace(self._path, found, lasting=False)  # irrelevant after a power cut


@final
class SafeMode:
    """Decides on safe mode. ``settings`` are those to run with; ``safe`` is true in safe mode. Times are CLOCK_BOOTTIME
    ms.
    """

    def __init__(self, settings: Settings, log: Log) -> None:
        self._log = log
        self._within_ms = settings.safe_mode_within * 1000
        self._crashes = CrashHistory(settings.data_dir, boot_id(), boottime_ms(), self._within_ms)
        self._good = settings.data_dir / GOOD
        self._text = _text(settings.sources.config)
        self._since = 0
        self._settled = False
        self.crashed = self._crashes.count
        self.safe = bool(settings.safe_mode_crashes) and self.crashed >= settings.safe_mode_crashes
        self.old = False  # running with the last good settings
        self.settings = self._last_good(settings) if self.safe else settings

    def begun(self) -> None:
        """Record the start."""
        self._since = boottime_ms()
        self._crashes.begun()
        if self.safe:
            which = "the last good settings" if self.old else "the current settings"
            self._log.error(
                f"safe mode: {self.crashed} crashes within {self._within_ms // 1000} s; serving with {which}, uplinks "
                "are paused; it ends automatically, or with forebay safe-mode leave"
            )

    def withdrawn(self) -> None:
        """Record a start that failed with a reported error."""
        self._crashes.withdrawn()

    def ended(self) -> None:
        """Record a clean shutdown."""
        self._crashes.settled()

    def reloaded(self, settings: Settings) -> None:
        """Restart the trial period for new settings."""
        self._text = _text(settings.sources.config)
        self._since = boottime_ms()
        self._settled = False
        self.old = False

    def lasted(self, wait: bool = True) -> bool:
        """Return True once the run is stable, and record that. The caller ends safe mode.

        Without ``wait``, the settings are synced to disk in the background.
        """
        if self._settled or boottime_ms() - self._since < self._within_ms:
            return False
        self._settled = True
        self._crashes.settled()
        if not self.safe:
            keeping = threading.Thread(target=self._keep, name="good settings", daemon=True)
            keeping.start()
            keeping.join(None if wait else 0)
        return True

    def left(self) -> None:
        self.safe = False
        self._crashes.settled()
        self._since = boottime_ms()
        self._settled = False
        self._log.info("safe mode ended")

    def stays(self, why: str) -> None:
        """Stay in safe mode, and retry after another full period."""
        self._since = boottime_ms()
        self._settled = False
        self._log.error(f"staying in safe mode: {why}")

    def report(self) -> SafeModeStatus | None:
        """Return the safe mode part of the status, or None outside safe mode."""
        if not self.safe:
            return None
        left_ms = self._within_ms - (boottime_ms() - self._since)
        return {"crashes": self.crashed, "last_good": self.old, "ends_in_s": max(left_ms, 0) // 1000}

    def _last_good(self, settings: Settings) -> Settings:
        """Load the last good file if the current one differs. Other sources apply as usual."""
        text = _text(self._good)
        if settings.sources.config is None or not text or text == self._text:
            return settings
        try:
            good = load(dataclasses.replace(settings.sources, config=self._good))
        except SettingsError as e:
            self._log.warning(f"safe mode: the last good settings cannot be used: {e}")
            return settings
        self.old = True
        good.sources = settings.sources  # a reload reads the current file
        # A change may have closed access on purpose. Collectors and mappings decide what is queued and its time.
        for name in ACCESS | {"data_dir", "collector", "output", "mapping"}:
            setattr(good, TABLE[name].field, getattr(settings, TABLE[name].field))
        return good

    def _keep(self) -> None:
        if not self._text or _text(self._good) == self._text:
            return
        try:
            replace(self._good, self._text)
        except OSError as e:
            self._log.warning(f"{self._good}: cannot be written: {e.strerror or e}")


def _text(path: Path | None) -> bytes:
    try:
        return b"" if path is None else path.read_bytes()
    except OSError:
        return b""
