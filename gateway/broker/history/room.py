"""How large the history may be. It has the part of the disk limit that the queues do not need."""

from typing import Final, NamedTuple

from gateway.broker.history.folder import FileLimits
from gateway.common.base.limits import Limits
from gateway.common.status.history import QUOTA, SETTING

ANY_SIZE: Final = 1 << 60
FILES_MAX: Final = 3000
FILE_PARTS: Final = 32  # a file is at most this part of the history
FILE_BYTES_MIN: Final = 4096
FILE_BYTES_MAX: Final = 64 << 20
DAY_MS: Final = 86_400_000


class Room(NamedTuple):
    size: int
    cause: str  # the limit that sets it


def room_for(limits: Limits, queue_bytes: int, is_stretched: bool) -> Room:
    """``is_stretched`` allows an eighth more, while messages are on their way between the files and a queue."""
    eighths = 9 if is_stretched else 8
    quota = limits.store_bytes_max or ANY_SIZE
    least = quota // 16  # the newest messages always have a place
    rooms = [Room(max(quota * eighths // 8 - queue_bytes, least), QUOTA)]
    if limits.log_keep_bytes:  # the retained log takes the history's place as it grows
        rooms.append(Room(limits.log_keep_bytes - queue_bytes, SETTING))
    elif limits.history_bytes > 0:
        rooms.append(Room(limits.history_bytes, SETTING))
    return min(rooms)


def file_limits(limits: Limits) -> FileLimits:
    whole = room_for(limits, 0, is_stretched=False).size
    size = max(FILE_BYTES_MIN, min(whole // FILE_PARTS, FILE_BYTES_MAX))
    return FileLimits(size, min(DAY_MS, 1000 * limits.log_keep_age_s // 10 or DAY_MS))
