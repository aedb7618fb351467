"""Find the queued messages that lower limits in the settings would delete."""

import contextlib
from collections.abc import Callable, Iterator
from typing import cast

from gateway.core.base.limits import UNSET
from gateway.core.base.uplink_config import SESSION_PREFIX
from gateway.core.outbound.permissions import rule_of
from gateway.manage.errors import NoBrokerError
from gateway.manage.gateway import Gateway
from gateway.settings.table import Settings
from gateway.status.broker import Status
from gateway.status.sessions import SessionRow
from gateway.store.db.connection import DATABASE
from gateway.util.units import size, span


def deletions(gateway: Gateway, old: Settings, new: Settings) -> list[str]:
    """Describe what a change of the settings would delete. Of a stopped broker, only the store's size is known."""
    found = list(_quota(gateway, old, new))
    if _queue_settings(old) != _queue_settings(new):
        with contextlib.suppress(NoBrokerError):
            found += _queues(cast(list[SessionRow], gateway.ask("sessions")), old, new)
    return found


def _is_lower(new: int, old: int) -> bool:
    """Compare two limits, of which 0 is none."""
    return new > 0 and (not old or new < old)


def _quota(gateway: Gateway, old: Settings, new: Settings) -> Iterator[str]:
    before, quota = (0 if one.store_when_full == "block" else one.store_max_bytes for one in (old, new))
    if not _is_lower(quota, before):
        return
    try:
        store = cast(Status, gateway.ask("status"))["store"]
        used, about = store["used_bytes"] - store["kept_bytes"], "about"
    except NoBrokerError:
        file = gateway.data_dir / DATABASE
        used, about = file.stat().st_size if file.exists() else 0, "up to"
    if quota < used:
        yield f"store.max_bytes = {size(quota)} deletes {about} {size(used - quota)} of the {size(used)} in the store"


def _queue_settings(settings: Settings) -> tuple[object, ...]:
    return (
        settings.application_log_max_bytes, settings.application_log_max_age, settings.limits().client_types,
        [(row.name, row.max_bytes, row.max_age_s, row.when_full) for row in settings.uplink],
    )  # fmt: skip


def _queues(rows: list[SessionRow], old: Settings, new: Settings) -> Iterator[str]:
    before, after = _limits(old), _limits(new)
    for row in rows:
        if not row["queue_messages"] or not row["persistent"]:
            continue
        (old_bytes, old_age_s), (most_bytes, age_s) = before(row), after(row)
        queue = f"the {row['queue_messages']} messages queued for {row['client_id']}"
        if _is_lower(most_bytes, old_bytes) and most_bytes < row["queue_bytes"]:
            yield f"a limit of {size(most_bytes)} deletes {size(row['queue_bytes'] - most_bytes)} of {queue}"
        if _is_lower(age_s, old_age_s) and 1000 * age_s < row["oldest_ms"]:
            yield f"a maximum age of {span(1000 * age_s)} deletes the older ones of {queue}"


def _limits(settings: Settings) -> Callable[[SessionRow], tuple[int, int]]:
    """Return a function that gives the size and age above which a queue loses its oldest messages; 0 = none."""
    limits, uplinks = settings.limits(), {SESSION_PREFIX + row.name: row for row in settings.uplink}

    def of(row: SessionRow) -> tuple[int, int]:
        if uplink := uplinks.get(row["client_id"]):
            return uplink.max_bytes if uplink.when_full == "drop_oldest" else 0, uplink.max_age_s
        rule = None if row["client_id"].startswith("$") else rule_of(limits, row["client_id"], row.get("user"))
        if rule is None or not rule.application:
            return 0, 0
        return (
            limits.app_max_bytes if rule.max_bytes == UNSET else rule.max_bytes,
            limits.app_max_age_s if rule.max_age_s == UNSET else rule.max_age_s,
        )

    return of
