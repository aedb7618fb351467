"""Know whether the gateway's clock is confirmed, so that it may correct the clocks of devices.

The gateway's processes note in one file how near another clock, a *witness*, has been to it.
"""

import contextlib
import json
from pathlib import Path
from typing import Final, NamedTuple

from gateway.common.system import clock
from gateway.common.util.files import replace

FILE: Final = "clock.confirmed"  # in the data folder
AGREES_MS: Final = 5000
VALID_MS: Final = 86_400_000
RENEW_MS: Final = 3_600_000  # between two writes
_STEP_MS: Final = 1000  # a smaller one may be a pause between the readings of two clocks


class _Word(NamedTuple):
    error_ms: int  # at least AGREES_MS
    age_ms: int
    is_database: bool


def see_witness(data_dir: Path | None, its_time: int, is_database: bool = True) -> None:
    """Take the UTC ms that another clock has just shown. A device's counts only if no database's is known."""
    if not data_dir:
        return
    now = clock.read_clocks()
    error_ms, known = max(abs(its_time - now.wall_ms), AGREES_MS), _last_word(data_dir, now)
    if not is_database and (error_ms > AGREES_MS or (known is not None and known.is_database)):
        return
    if known is None or is_database != known.is_database or _is_better(error_ms, known):
        with contextlib.suppress(OSError):
            record = [now.boot_id, now.boottime_ms, now.wall_ms, error_ms, is_database]
            replace(data_dir / FILE, json.dumps(record).encode(), lasting=False)


def _is_better(error_ms: int, known: _Word) -> bool:
    if error_ms > AGREES_MS:
        return error_ms < known.error_ms // 2
    return known.error_ms > AGREES_MS or known.age_ms >= RENEW_MS


def is_confirmed(data_dir: Path) -> bool:
    return clock.read_clocks().synced or clock.was_set() or witness_error_ms(data_dir) == AGREES_MS


def witness_error_ms(data_dir: Path) -> int:
    """Return by how much the nearest witness has differed, which is at least AGREES_MS; 0 without a witness."""
    known = _last_word(data_dir, clock.read_clocks())
    return 0 if known is None else known.error_ms


def _last_word(data_dir: Path, now: clock.Reading) -> _Word | None:
    try:
        boot_id, boottime_ms, wall_ms, error_ms, is_database = json.loads((data_dir / FILE).read_bytes())
        word = _Word(int(error_ms), now.boottime_ms - int(boottime_ms), bool(is_database))
        was_stepped = abs(now.wall_ms - int(wall_ms) - word.age_ms) > _STEP_MS
    except OSError, ValueError, TypeError:
        return None
    return word if boot_id == now.boot_id and word.age_ms < VALID_MS and not was_stepped else None
