"""Limit what is stored outside the message log, so that it cannot take the queues' disk space.

Retained messages, delayed messages, sessions, births and wills each get a share of ``store.max_bytes``, in 32nds. A
limit of 0 means none. Callers ask an ``admits_`` function before they store something. It raises the alarm, and the
caller refuses the packet. Nothing that is already stored is deleted here.

For sessions and subscriptions, a successful check also reserves the space. The other kinds are counted where they are
stored.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.model import quota
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.quota import row_cost, share_of
from gateway.broker.core.model.record_format import pack_will
from gateway.common.status.store import Share
from gateway.mqtt.packets import Connect

SESSION_BYTES: Final = 128  # disk space of a session's cursor, counters and checksums


def steady_quota(core: Core) -> i64:
    """Return a quota that does not shrink when another program fills the disk."""
    return max(core.limits.store_bytes_max, core.quota.disk.highest)


def share_bytes(core: Core, share_32nds: i64) -> i64:
    return share_of(steady_quota(core), share_32nds)


def accept_current_usage(core: Core) -> None:
    """Let existing data be replaced even if it exceeds its share; called at start-up and reload."""
    core.retained.disk.inherit()
    core.retained.ram.inherit()
    core.quota.births.inherit()
    _count_sessions(core)


def refuse(core: Core, what: str, share_32nds: i64) -> bool:
    """Raise the alarm for a full share, and return False. ``alarm_once`` repeats a subject at most once a minute."""
    limit = share_bytes(core, share_32nds)
    core.alarm_once(
        what,
        f"{what} have filled their share of store.max_bytes ({limit} bytes): new ones are refused",
    )
    return False


def admits_retained(core: Core, topic: str, size: i64) -> bool:
    retained = core.retained
    old = retained.get(topic)
    if old is not None and size <= old.size:
        return True
    disk, ram = retained.growth(topic, size)
    if not retained.disk.allows(share_bytes(core, quota.RETAINED), disk, replaces=old is not None):
        return refuse(core, "retained messages", quota.RETAINED)
    limit = core.limits.retained_bytes_max
    if not retained.ram.allows(limit, ram, replaces=old is not None):
        line = f"retained messages have reached mqtt.max_retained_bytes ({limit} bytes): new ones are refused"
        core.alarm_once("retained messages", line)
        return False
    return True


def admits_delayed(core: Core, size: i64) -> bool:
    limit = share_bytes(core, quota.DELAYED)
    return limit == 0 or _delayed_bytes(core) + size <= limit or refuse(core, "delayed messages", quota.DELAYED)


def _delayed_bytes(core: Core) -> i64:
    return core.delayed.bytes + len(core.delayed.rows) * quota.ROW_BYTES


def admits_connect(core: Core, connect: Connect, persistent: bool) -> bool:
    """Check the will and the session that this CONNECT would store. Existing sessions have a reserve for wills."""
    session = core.sessions.get(connect.client_id)
    exists = session is not None and session.durable
    if connect.will is not None:
        cost = row_cost(len(connect.client_id) + len(pack_will(connect.will, 0)))
        growth = cost - core.stored_wills.get(connect.client_id, 0)
        if not core.quota.wills.allows(
            share_bytes(core, 2 * quota.WILLS if exists else quota.WILLS), growth, replaces=False
        ):
            return refuse(core, "wills", quota.WILLS)
    return not persistent or exists or _reserve(core, _session_cost(connect.client_id))


def admits_subscription(core: Core, filter: str) -> bool:
    return _reserve(core, _subscription_cost(filter))


def _session_cost(name: str) -> i64:
    return 2 * row_cost(len(name)) + SESSION_BYTES  # the name is in an index too


def _subscription_cost(filter: str) -> i64:
    return row_cost(len(filter)) + (_session_cost(filter) if filter.startswith("$share/") else 0)


def _reserve(core: Core, cost: i64) -> bool:
    """Reserve quota for sessions and subscriptions.

    Only additions are tracked, so usage is recounted near the limit.
    """
    usage = core.quota.sessions
    limit = share_bytes(core, quota.SESSIONS)
    if not usage.allows(limit, cost, replaces=False) and not core.quota.sessions_counted:
        _count_sessions(core)
        core.quota.sessions_counted = not usage.allows(limit, cost, replaces=False)
    if not usage.allows(limit, cost, replaces=False):
        return refuse(core, "persistent sessions and subscriptions", quota.SESSIONS)
    usage.used += cost
    return True


def _count_sessions(core: Core) -> None:
    used: i64 = 0
    for session in core.by_sid.values():
        if session.durable:
            used += _session_cost(session.client_id)
            for filter in session.subscriptions:
                used += _subscription_cost(filter)
    core.quota.sessions.used = used


def status(core: Core) -> dict[str, Share]:
    _count_sessions(core)
    return {
        "retained": _row(core.retained.disk.used, share_bytes(core, quota.RETAINED)),
        "retained_ram": _row(core.retained.ram.used, core.limits.retained_bytes_max),
        "delayed": _row(_delayed_bytes(core), share_bytes(core, quota.DELAYED)),
        "sessions": _row(core.quota.sessions.used, share_bytes(core, quota.SESSIONS)),
        "births": _row(core.quota.births.used - _superseded_bytes(core), share_bytes(core, quota.BIRTHS)),
        "wills": _row(core.quota.wills.used, share_bytes(core, quota.WILLS)),
    }


def _superseded_bytes(core: Core) -> int:
    """Superseded births give way to new ones, so they do not fill their share."""
    return sum([int(birth.cost) for source in core.nodes.superseded for birth in source.births[:-1]])


def _row(used: int, limit: int) -> Share:
    return {"used_bytes": used, "max_bytes": limit}
