"""Know whether the gateway's clock is confirmed, so that it may correct the clocks of devices.

The gateway's processes note in one file how near another clock, a *witness*, has been to it.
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
    if not data_dir:
        return
    now = clock.read_clocks()
    error_ms = max(abs(its_time - now.wall_ms), AGREES_MS)
    known_ms = _error_within(data_dir, now, VALID_MS)
    is_due = error_ms == AGREES_MS and _error_within(data_dir, now, RENEW_MS) != AGREES_MS
    if is_due or not known_ms or error_ms < known_ms // 2:
        with contextlib.suppress(OSError):
            record = [now.boot_id, now.boottime_ms, now.wall_ms, error_ms]
            replace(data_dir / FILE, json.dumps(record).encode(), lasting=False)


def is_confirmed(data_dir: Path) -> bool:
    now = clock.read_clocks()
    return now.synced or clock.was_set() or _error_within(data_dir, now, VALID_MS) == AGREES_MS


def witness_error_ms(data_dir: Path) -> int:
    """Return by how much the nearest witness has differed, which is at least AGREES_MS; 0 without a witness."""
    return _error_within(data_dir, clock.read_clocks(), VALID_MS)


def _error_within(data_dir: Path, now: clock.Reading, within_ms: int) -> int:
    try:
        boot_id, boottime_ms, wall_ms, error_ms = json.loads((data_dir / FILE).read_bytes())
        age_ms = now.boottime_ms - int(boottime_ms)
        was_stepped = abs(now.wall_ms - int(wall_ms) - age_ms) > _STEP_MS
        return int(error_ms) if boot_id == now.boot_id and age_ms < within_ms and not was_stepped else 0
    except OSError, ValueError, TypeError:
        return 0
