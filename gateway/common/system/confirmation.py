"""Know whether the gateway's clock is confirmed, so that it may correct the clocks of devices.

The gateway's processes note in one file when another clock, a *witness*, has agreed with it.
"""

import contextlib
import json
from pathlib import Path
from typing import Final

from gateway.common.system import clock
from gateway.common.util.files import replace

FILE: Final = "clock.confirmed"  # in the data folder
AGREES_MS: Final = 5000
VALID_MS: Final = 86_400_000
RENEW_MS: Final = 3_600_000  # between two writes
_STEP_MS: Final = 1000  # a smaller one may be a pause between the readings of two clocks


def see_witness(data_dir: Path | None, its_time: int) -> None:
    """Take the UTC ms that another clock has just shown."""
    now = clock.read_clocks()
    if data_dir and abs(its_time - now.wall_ms) <= AGREES_MS and not _has_agreed(data_dir, now, RENEW_MS):
        with contextlib.suppress(OSError):
            replace(data_dir / FILE, json.dumps([now.boot_id, now.boottime_ms, now.wall_ms]).encode(), lasting=False)


def is_confirmed(data_dir: Path) -> bool:
    now = clock.read_clocks()
    return now.synced or clock.was_set() or _has_agreed(data_dir, now, VALID_MS)


def _has_agreed(data_dir: Path, now: clock.Reading, within_ms: int) -> bool:
    try:
        boot_id, boottime_ms, wall_ms = json.loads((data_dir / FILE).read_bytes())
        age_ms = now.boottime_ms - int(boottime_ms)
        was_stepped = abs(now.wall_ms - int(wall_ms) - age_ms) > _STEP_MS
    except OSError, ValueError, TypeError:
        return False
    return boot_id == now.boot_id and age_ms < within_ms and not was_stepped
