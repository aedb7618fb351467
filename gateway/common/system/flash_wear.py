"""Track daily and total writes to the data disk, and estimate its remaining life.

Kernel counters reset at boot or process start, so the totals are stored along with the clock stamp. The two
boxes of a pair share that store, so each also has a row of its own, from which it continues after a switch.
"""

import contextlib
import json
import os
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Final, NamedTuple, final

from gateway.common.status.store import WearStatus
from gateway.common.system.boards import Board
from gateway.common.system.disk_info import Disk
from gateway.common.util.files import replace, text_or_empty

DAY_MS: Final = 86_400_000
DAYS: Final = 7  # averaging window of the write rate
KNOWN_MS: Final = 3_600_000  # minimum observation time for a rate
SMART: Final = Path("/run/forebay/smart.json")  # the latest smartctl output, if any
SMART_DISKS: Final = ("ssd", "nvme")
_SMART_BYTES_MAX: Final = 1 << 20
_ATA: Final = ("Wear_Leveling_Count", "Media_Wearout_Indicator", "SSD_Life_Left", "Percent_Lifetime_Remain")

KEY_DISK: Final = "wear.disk"
KEY_BOOT: Final = "wear.boot_id"
KEY_RAW: Final = "wear.raw_bytes"
KEY_TOTAL: Final = "wear.total_bytes"
KEY_DAYS: Final = "wear.days"
KEY_DAY_MS: Final = "wear.day_ms"
KEY_BOX: Final = "wear.box.{}"
KEY_MIRRORED: Final = "wear.mirrored_bytes"  # written by whichever box of a pair was active

type Meta = Mapping[str, int | str]


class _BoxRow(NamedTuple):
    """The figures of one box of a pair when it was last active."""

    disk: str
    boot_id: str
    raw: int
    total: int
    mirrored: int


@final
class Wear:
    """Tracks writes to the data disk, or only those of this process if there is no disk.

    ``now`` is gateway time in ms. ``box`` is this machine's letter in a pair.
    """

    def __init__(
        self, disk: Disk | None, board: Board | None, smart: Path = SMART, io: Path | None = None, box: str = ""
    ) -> None:
        self._disk = disk
        self._storage = disk.storage() if disk is not None else ""
        self._name = disk.identity() if disk is not None else ""
        self._box = box
        if box:  # two disks without serial numbers have the same identity
            self._name += f" in box {box}"
        rated = board is not None and board.storage == self._storage
        self._board = board if rated else None
        self._smart = smart
        self._io = io or Path("/proc/self/io")
        self._boot_id = ""
        self._raw = 0
        self._total = 0
        self._mirrored = 0
        self._days = [0]
        self._day_ms = 0  # when the last of them began

    def restore(self, meta: Meta, boot_id: str, now: int) -> None:
        """Restore the totals, or reset them if the disk was replaced."""
        self._boot_id, self._day_ms = boot_id, now
        raw, total, day_ms, days = (meta.get(key) for key in (KEY_RAW, KEY_TOTAL, KEY_DAY_MS, KEY_DAYS))
        known = _days(days)
        if isinstance(mirrored := meta.get(KEY_MIRRORED), int):
            self._mirrored = mirrored
        if meta.get(KEY_DISK) != self._name or not isinstance(total, int) or not isinstance(day_ms, int) or not known:
            self._raw = self._read()
            if self._box:
                self._total = self._total_after_standby(meta)
            return
        self._total, self._days, self._day_ms = total, known, min(day_ms, now)
        if self._disk is not None and meta.get(KEY_BOOT) == boot_id and isinstance(raw, int):
            self._raw = raw  # include writes made while the gateway was stopped
        self._count(now)

    def _total_after_standby(self, meta: Meta) -> int:
        """Return the total with what this disk took as the standby, which is no part of today's write rate."""
        last = _box_row(meta.get(KEY_BOX.format(self._box)))
        if last is None or last.disk != self._name:
            return self._raw
        if last.boot_id == self._boot_id:
            return last.total + max(0, self._raw - last.raw)
        # A reboot has reset the kernel's counter, but a standby writes about as much as the active box.
        return last.total + max(self._raw, self._mirrored - last.mirrored)

    def is_same_disk(self, meta: Meta) -> bool:
        return meta.get(KEY_DISK) == self._name

    def total(self, now: int) -> int:
        """Return the bytes written since Forebay first used this disk."""
        self._count(now)
        return self._total

    def rows(self, now: int) -> dict[str, int | str]:
        """Return the write totals as rows, to be stored at least once a minute."""
        self._count(now)
        rows: dict[str, int | str] = {
            KEY_DISK: self._name,
            KEY_BOOT: self._boot_id,
            KEY_RAW: self._raw,
            KEY_TOTAL: self._total,
            KEY_DAYS: ",".join(map(str, self._days)),
            KEY_DAY_MS: self._day_ms,
        }
        if self._box:
            own = _BoxRow(self._name, self._boot_id, self._raw, self._total, self._mirrored)
            rows[KEY_BOX.format(self._box)] = json.dumps(own)
            rows[KEY_MIRRORED] = self._mirrored
        return rows

    def report(self, now: int) -> WearStatus:
        """Return the bytes written, and the remaining life as a fraction and in years; None = unknown."""
        self._count(now)
        counted_ms = now - self._day_ms + (len(self._days) - 1) * DAY_MS
        day = sum(self._days) * DAY_MS / counted_ms if counted_ms >= KNOWN_MS else None
        left, source = self._life()
        board = self._board
        years = None
        if board is not None and left is not None and day:
            years = left * board.endurance_bytes / (day * board.amplification) / 365
        return {
            "disk": self._disk.name if self._disk is not None else None,
            "storage": self._storage or None,
            "total_bytes": self._total,
            "day_bytes": None if day is None else round(day),
            "counted_s": counted_ms // 1000,
            "life_left": left,
            "life_from": source,
            "spares_low": self._disk.spares_low() if self._disk is not None else False,
            "years_left": None if years is None else round(years, 2),
        }

    def _read(self) -> int:
        if self._disk is not None:
            return self._disk.written_bytes()
        lines = text_or_empty(self._io).splitlines()
        return next((int(line.split()[1]) for line in lines if line.startswith("write_bytes:")), 0)

    def _count(self, now: int) -> None:
        raw = self._read() or self._raw  # a failed read must not look like a counter that began anew
        while now - self._day_ms >= DAY_MS:
            self._day_ms += DAY_MS
            self._days = [*self._days, 0][-DAYS:]
        grown = raw - self._raw if raw >= self._raw else raw
        self._raw = raw
        self._total += grown
        self._mirrored += grown
        self._days[-1] += grown

    def _life(self) -> tuple[float | None, str | None]:
        """Return the remaining fraction of life and its source: the device's own report, or the bytes written versus
        the rated endurance.
        """
        if self._disk is None:
            return None, None
        used = self._disk.life_used_percent()
        if used >= 0:
            return (100 - used) / 100, "eMMC"
        used = smart_used_percent(self._smart)
        if used >= 0 and self._storage in (*SMART_DISKS, ""):
            return max(100 - used, 0) / 100, "SMART"
        board = self._board
        if board is None:
            return None, None
        return round(max(0.0, 1 - self._total * board.amplification / board.endurance_bytes), 3), "endurance"


def ask_smart(disk: str, to: Path = SMART) -> int:
    """Run smartctl, save its output and return the percentage of life used, or -1.

    Raises OSError, also if smartctl is missing or its output is unusable.
    """
    # the exit status also reports disk problems
    line = ["smartctl", "--json", "--attributes", f"/dev/{disk}"]
    path = f"{os.environ.get('PATH', '')}:/usr/sbin:/sbin"
    try:
        done = subprocess.run(line, capture_output=True, check=False, env={**os.environ, "PATH": path})
    except FileNotFoundError:
        raise OSError("smartctl: not found: install the package smartmontools") from None
    if not done.stdout.startswith(b"{"):
        output = (done.stderr or done.stdout).decode(errors="replace").strip().splitlines()
        raise OSError(f"{' '.join(line)}: {output[-1] if output else f'exit status {done.returncode}'}")
    replace(to, done.stdout, 0o644, lasting=False)
    return smart_used_percent(to)


def smart_used_percent(path: Path) -> int:
    """Read the percentage of life used from smartctl's JSON; -1 = not reported."""
    with contextlib.suppress(OSError, ValueError, AttributeError, TypeError, RecursionError), path.open("rb") as file:
        document = json.loads(file.read(_SMART_BYTES_MAX))
        nvme = document.get("nvme_smart_health_information_log", {}).get("percentage_used")
        if isinstance(nvme, int):
            return nvme
        for row in document.get("ata_smart_attributes", {}).get("table", []):
            if row.get("name") in _ATA and isinstance(row.get("value"), int):
                return 100 - min(int(row["value"]), 100)
    return -1


def _box_row(text: object) -> _BoxRow | None:
    try:
        disk, boot_id, raw, total, mirrored = json.loads(str(text))
        return _BoxRow(disk, boot_id, int(raw), int(total), int(mirrored))
    except ValueError, TypeError:
        return None


def _days(text: object) -> list[int]:
    try:
        return [int(day) for day in str(text).split(",")][-DAYS:]
    except ValueError:
        return []
