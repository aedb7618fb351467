"""Gateway time: monotonic milliseconds that continue across restarts and reboots.

gateway ms = CLOCK_BOOTTIME + offset. Stored deadlines use it, so start-up only has to find the offset. The wall clock
is used only if it was NTP-synchronised at both ends of a gap.
"""

import ctypes
import datetime
import errno
import os
import sys
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Final, final

from gateway.common.util.times import utc_ms
lazy from gateway.common.system.process import LIBC  # the remote CLI imports this module on any system

PLAUSIBLE_GAP_MS: Final = 10 * 365 * 86_400_000  # a longer gap is a broken clock, synchronised or not

KEY_BOOT_ID: Final = "clock.boot_id"
KEY_OFFSET_MS: Final = "clock.offset_ms"
KEY_GATEWAY_MS: Final = "clock.gateway_ms"
KEY_WALL_MS: Final = "clock.wall_ms"
KEY_SYNCED: Final = "clock.synced"

PROC_BOOT_ID: Final = Path("/proc/sys/kernel/random/boot_id")
BOOT_ID: Final = "FOREBAY_BOOT_ID"  # environment
SYNCHRONISED: Final = Path("/run/systemd/timesync/synchronized")  # made by systemd-timesyncd, or by the image

SET_MARK: Final = "run/forebay-time/set"
_TIME_ERROR: Final = 5  # adjtimex: the clock is not synchronised
_STA_UNSYNC: Final = 0x0040


@final
class Reading:
    """A simultaneous reading of the system clocks."""

    def __init__(self, boot_id: str, boottime_ms: int, wall_ms: int, synced: bool) -> None:
        self.boot_id = boot_id
        self.boottime_ms = boottime_ms
        self.wall_ms = wall_ms
        self.synced = synced


def utc_now() -> str:
    """Return the wall clock time as in 2026-01-31T12:00:00.000Z."""
    now = datetime.datetime.fromtimestamp(time.time_ns() / 1e9, datetime.UTC)
    return now.isoformat(timespec="milliseconds").replace("+00:00", "Z")


def read_clocks() -> Reading:
    if sys.platform != "linux":  # only the command runs there, for example to check a card
        return Reading("", time.monotonic_ns() // 1_000_000, utc_ms(), False)
    return Reading(boot_id(), boottime_ms(), utc_ms(), ntp_synchronised())


def boottime_ms() -> int:
    """Milliseconds since the machine started, suspend included."""
    return time.clock_gettime_ns(time.CLOCK_BOOTTIME) // 1_000_000


def boot_id() -> str:
    """Return the kernel's boot ID, or "", which never matches a stored one.

    A unit that restricts /proc passes it in the environment, without dashes.
    """
    try:
        return PROC_BOOT_ID.read_text(encoding="ascii").strip()
    except OSError, UnicodeDecodeError:
        given = os.environ.get(BOOT_ID, "")
        return "-".join((given[:8], given[8:12], given[12:16], given[16:20], given[20:])) if len(given) == 32 else ""


@final
class _Timex(ctypes.Structure):
    # struct timex ends in more fields and padding on every architecture; the kernel fills at most this much
    _fields_ = [
        ("modes", ctypes.c_uint),
        ("offset", ctypes.c_long),
        ("freq", ctypes.c_long),
        ("maxerror", ctypes.c_long),
        ("esterror", ctypes.c_long),
        ("status", ctypes.c_int),
        ("rest", ctypes.c_byte * 512),
    ]


def was_set() -> bool:
    """Return whether the owner of a flashed gateway has set the clock, and it has kept running since."""
    return Path("/", SET_MARK).exists()


def ntp_synchronised() -> bool:
    """Return whether the wall clock is synchronised; False if unknown.

    If a sandbox blocks adjtimex, as the appliance's does, use the marker file.
    """
    try:
        timex = _Timex()
        state: int = LIBC.adjtimex(ctypes.byref(timex))
    except OSError, AttributeError:
        return False
    if state < 0 and ctypes.get_errno() == errno.EPERM:
        return SYNCHRONISED.exists()
    return state >= 0 and state != _TIME_ERROR and not timex.status & _STA_UNSYNC


def offset_at_start(meta: Mapping[str, int | str], now: Reading) -> int:
    """Return the offset in ms to add to CLOCK_BOOTTIME, from the clock state saved in ``meta``. Without a saved state,
    gateway time starts now.

    Within one boot the stored offset is exact. After a reboot, gateway time continues from the last saved time. The
    wall-clock gap is added only if both readings were synchronised and the gap is neither negative nor implausibly
    large: keeping a message too long is better than dropping it after a clock jump.
    """
    offset, gateway_ms = meta.get(KEY_OFFSET_MS), meta.get(KEY_GATEWAY_MS)
    if now.boot_id and meta.get(KEY_BOOT_ID) == now.boot_id and isinstance(offset, int):
        return offset
    if not isinstance(gateway_ms, int):
        return 0
    wall_ms, gap_ms = meta.get(KEY_WALL_MS), 0
    if now.synced and meta.get(KEY_SYNCED) == 1 and isinstance(wall_ms, int):
        gap_ms = now.wall_ms - wall_ms
        if not 0 <= gap_ms <= PLAUSIBLE_GAP_MS:
            gap_ms = 0
    return gateway_ms + gap_ms - now.boottime_ms


def stamp(now: Reading, offset_ms: int) -> dict[str, int | str]:
    """Return the clock state as meta rows, to be saved at least every 60 s and at shutdown."""
    return {
        KEY_BOOT_ID: now.boot_id,
        KEY_OFFSET_MS: offset_ms,
        KEY_GATEWAY_MS: now.boottime_ms + offset_ms,
        KEY_WALL_MS: now.wall_ms,
        KEY_SYNCED: 1 if now.synced else 0,
    }
