"""The policy for a full store (``store.when_full``), and the warnings before it applies.

A full store first pauses publishers; admission does that by itself. ``check`` adds up how long the store has been full,
and after ``push_back_ms`` sets ``quota.evicting``, unless the policy is to block. reclaim.py then drops the oldest
messages. Eviction stays on until the store has had room for a while, so that publishers are not paused again each time
it fills. Change it only through ``_set_evicting``, which stores it.

``quota.fill`` leaves out the history of delivered messages, which is deleted first. ``follow_disk`` keeps the quota in
``limits.store_bytes_max``; before its first call, 0 means no quota. Times are monotonic ms.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.log import history_hold, quota_shares
from gateway.broker.core.log.write_stall import must_wait_for_store
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.pressure import eviction, reclaim
from gateway.common.status.store import QuotaStatus

BLOCK: Final = "block"
META_KEY: Final = "store.evicting"  # stores the eviction state, so that a restart does not apply backpressure again
LIMIT_KEY: Final = "store.max_bytes"  # stores the setting in force, so that a lower one also waits after a restart
TIGHT_PERCENT: Final = 90  # of the quota, from which the store counts as nearly full
CALM_MS: Final = 60_000  # after so long below that level, a full store gets a new backpressure period
TREND_MS: Final = 60_000  # over which the growth is measured
RECENT_SAMPLES: Final = 6  # the last samples of the fill, which show a sudden growth
WARN_PERCENT: Final = (50, 75, 90)


def load(core: Core, meta: dict[str, int | str], now: i64) -> None:
    if meta.get(META_KEY) == 1:
        core.quota.evicting = True
        core.quota.tight_at = now
    core.quota.disk.configure(core.limits.store_bytes_max, core.limits.store_min_free_bytes)
    saved_limit = meta.get(LIMIT_KEY)
    if isinstance(saved_limit, int):
        core.quota.saved_limit = core.quota.disk.owner_bytes = saved_limit
    _apply(core, now)


def configure(core: Core, now: i64) -> None:
    """Apply new limits."""
    needed_bytes = core.quota.without_history() - _kept_bytes(core)
    core.quota.disk.configure(core.limits.store_bytes_max, core.limits.store_min_free_bytes, needed_bytes)
    _apply(core, now)


def _apply(core: Core, now: i64) -> None:
    core.limits.store_bytes_max = core.quota.disk.limit()
    quota_shares.accept_current_usage(core)
    history_hold.configure(core, now)
    core.may_resume_publishers = True
    if core.limits.when_full == BLOCK:
        _set_evicting(core, False, now)


def follow_disk(core: Core, free_bytes: int, ram_bytes: int, now: i64) -> None:
    """Adapt the quota to the free space."""
    quota = core.quota
    history_bytes = core.log.history.file_bytes + quota.history_bytes + quota.history_freed
    kept_bytes = _kept_bytes(core) if quota.disk.is_waiting() else 0
    quota.disk.measure(free_bytes, quota.without_history(), history_bytes, ram_bytes, now, kept_bytes)
    limit = quota.disk.limit()
    if limit > core.limits.store_bytes_max:
        core.may_resume_publishers = True
    core.limits.store_bytes_max = limit
    _note_setting(core)


def _kept_bytes(core: Core) -> int:
    """Return the disk space of the delivered messages that ``keep_bytes`` retains."""
    if not core.limits.log_keep_bytes:
        return 0
    return sum([int(segment.disk_bytes) for segment in core.log.retained.values()])


def _note_setting(core: Core) -> None:
    """Store the setting that is in force with the next commit, and log it if a lower one waits."""
    quota = core.quota
    if quota.saved_limit != quota.disk.owner_bytes:
        quota.saved_limit = quota.disk.owner_bytes
        core.open_commit.put_meta(LIMIT_KEY, quota.disk.owner_bytes)
    if quota.disk.is_waiting() and not quota.is_wait_logged:
        core.alarms.append(
            "the new store.max_bytes applies once the queues fit under it; "
            f"until then, the quota stays at {core.limits.store_bytes_max} bytes"
        )
    quota.is_wait_logged = quota.disk.is_waiting()


def check(core: Core, now: i64) -> None:
    """Sample how full the store is, warn, and begin or end eviction; called once a second."""
    quota = core.quota
    limits = core.limits
    quota.sessions_counted = False
    max_bytes: i64 = limits.store_bytes_max
    if max_bytes == 0:
        return
    fill = quota.fill(max_bytes)
    was_full = quota.full
    quota.full = fill >= max_bytes
    if quota.full and was_full:
        last_sampled_at, _fill = quota.samples[-1]
        quota.paused_ms += now - last_sampled_at
    quota.samples = [(at, size) for at, size in quota.samples if now - at < TREND_MS]
    quota.samples.append((int(now), int(fill)))
    quota.entered = [(at, size) for at, size in quota.entered if now - at < TREND_MS]
    quota.entered.append((int(now), int(quota.entered_bytes)))
    if fill >= max_bytes // 100 * TIGHT_PERCENT:
        quota.tight_at = now
    elif quota.tight_at and (now - quota.tight_at >= CALM_MS or quota.log_bytes == quota.history_bytes):
        if quota.evicting:
            core.alarms.append("the store has room again: eviction has stopped")
        quota.tight_at = 0
        quota.paused_ms = 0
        _set_evicting(core, False, now)
    if not quota.evicting:
        _report(core, was_full, fill * 100 // max_bytes)
        if quota.full and limits.when_full != BLOCK and _has_waited(core, now):
            _set_evicting(core, True, now)
    reclaim.run(core, now)


def _has_waited(core: Core, now: i64) -> bool:
    """If the disk is too full for a write, eviction must make room before the waiting publishers are refused."""
    error_since = core.health.error_since
    refuses_soon = error_since != 0 and now - error_since >= core.limits.error_hold_ms * 3 // 4
    return core.quota.paused_ms >= core.limits.push_back_ms or (refuses_soon and core.quota.disk.is_disk_full())


def _set_evicting(core: Core, on: bool, now: i64) -> None:
    if core.quota.evicting != on:
        core.quota.evicting = on
        core.open_commit.put_meta(META_KEY, int(on))
        core.commit_lazily(now)
        core.may_resume_publishers = True


def _report(core: Core, was_full: bool, percent: i64) -> None:
    """Raise an alarm when the store becomes full, has room again, or passes a level of WARN_PERCENT."""
    quota = core.quota
    reached: i64 = len([step for step in WARN_PERCENT if percent >= step])
    if quota.full and not was_full:
        max_bytes = core.limits.store_bytes_max
        core.alarms.append(
            f"the store has reached its quota of {max_bytes} bytes: publishers are paused{_outlook(core)}"
        )
    elif was_full and not quota.full:
        core.alarms.append("the store is below its quota again")
    elif reached > quota.warned and not quota.full:
        seconds_left = _full_in_s(core)
        if seconds_left is None or not at_risk(core):
            return
        core.alarms.append(
            f"the store is {percent}% full and reaches its quota in about {seconds_left} s{_outlook(core)}"
        )
    quota.warned = 0 if percent < WARN_PERCENT[0] // 2 else max(quota.warned, reached)


def _outlook(core: Core) -> str:
    """Return the end of an alarm, which names the queues at risk, or ""."""
    name = ", then ".join(at_risk(core))
    if not name:
        return ""
    if core.limits.when_full == BLOCK:
        return f"; the queue of {name} has to drain, since store.when_full is block"
    return f"; in about {_evict_in_s(core)} s the oldest messages of {name} will be evicted"


def at_risk(core: Core) -> list[str]:
    """Name the sessions above their fair share of the store: the first to lose messages, and the declared ones that
    would follow.
    """
    victims = eviction.victims(core)
    return [owner.name for owner in victims if owner is victims[0] or owner.declared][: reclaim.NAMES_MAX]


def _evicts(core: Core) -> bool:
    max_bytes = core.limits.store_bytes_max
    return core.quota.evicting and core.quota.fill(max_bytes) >= max_bytes // 100 * TIGHT_PERCENT


def _full_in_s(core: Core) -> int | None:
    """Estimate the seconds until the store is full; None if it is not growing. Uses the growth of the last minute or of
    the last seconds, whichever gives the shorter time.
    """
    quota = core.quota
    if quota.full or _evicts(core):
        return 0
    if len(quota.samples) < 2:
        return None
    until, fill = quota.samples[-1]
    room = max(0, core.limits.store_bytes_max - fill)
    starts = [quota.samples[0], quota.samples[-RECENT_SAMPLES:][0]]
    times = [room * (until - since) // (fill - before) // 1000 for since, before in starts if fill > before]
    return min(times) if times else None


def _lasts_s(core: Core) -> int | None:
    """Estimate how long the remaining disk quota lasts if no queue is drained; None if no persistent queue gets
    traffic.
    """
    quota = core.quota
    if len(quota.entered) < 2:
        return None
    since, entered_before = quota.entered[0]
    until, entered = quota.entered[-1]
    size = entered - entered_before
    if size == 0:
        return None
    if quota.full or _evicts(core):
        return 0
    if quota.recent_bytes:  # scale to the size on disk
        size = max(1, size * int(quota.recent_disk_bytes) // int(quota.recent_bytes))
    _sampled_at, fill = quota.samples[-1]
    room = max(0, core.limits.store_bytes_max - fill)
    return room * (until - since) // size // 1000


def _evict_in_s(core: Core) -> int | None:
    seconds_left = _full_in_s(core)
    if seconds_left is None or core.limits.when_full == BLOCK:
        return None
    return (
        seconds_left
        if core.quota.evicting
        else seconds_left + max(0, core.limits.push_back_ms - int(core.quota.paused_ms)) // 1000
    )


def status(core: Core, brief: bool = False) -> QuotaStatus:
    quota = core.quota
    max_bytes = core.limits.store_bytes_max
    return {
        "used_bytes": quota.without_history(),
        "max_bytes": max_bytes,
        "full": quota.full and (not quota.evicting or must_wait_for_store(core)),  # publishers are paused
        "when_full": core.limits.when_full,
        "evicting": _evicts(core),
        "full_in_s": _full_in_s(core),
        "lasts_s": _lasts_s(core),
        # Compression ratio of recent commits.
        "stored_share": int(quota.recent_disk_bytes) / int(quota.recent_bytes) if quota.recent_bytes else None,
        "evict_in_s": _evict_in_s(core),
        "evict_from": [] if brief else at_risk(core),
        "shares": {} if brief else quota_shares.status(core),
    }
