"""Size, age and quota limits for the retained log: the segments that no queue needs."""

from typing import Final

from mypy_extensions import i64

from gateway.core.log.segments import delete
from gateway.core.model.broker_state import Core

SHARE: Final = 90  # percent of the quota above which they are deleted, so that they never cause backpressure


def trim(core: Core, now: i64) -> None:
    """Delete the oldest segments beyond the limits."""
    log = core.log
    if not log.kept:
        return
    limits = core.limits
    most: i64 = limits.log_keep_bytes
    age_ms: i64 = 1000 * limits.log_keep_age_s
    over: i64 = 0
    if limits.store_bytes_max:
        over = core.quota.used_bytes - core.commit.freed - limits.store_bytes_max * SHARE // 100
    for id in sorted(log.kept):
        segment = log.kept[id]
        if log.kept_bytes <= most and over <= 0 and not (age_ms and now - segment.time > age_ms):
            break
        log.release(segment)
        over -= segment.stored
        delete(core, segment, now)
