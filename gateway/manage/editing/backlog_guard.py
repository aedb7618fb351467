"""Compare lower limits in the settings with the queued messages."""

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

from gateway.broker.core.outbound.permissions import rule_of
from gateway.broker.store.admin.queue_reader import QueueError, queue_users, waiting
from gateway.broker.store.db.connection import DATABASE
from gateway.common.base.destinations import replay_id, uplink_id
from gateway.common.base.disk_limit import FITTING_PERCENT
from gateway.common.base.limits import ClientQueueLimits, queue_limits_of
from gateway.common.control import commands
from gateway.common.errors import NoBrokerError
from gateway.common.settings.table import Settings
from gateway.common.system.clock import read_clocks
from gateway.common.util.units import size, span
from gateway.manage.gateway import Gateway


class Owner(NamedTuple):
    client_id: str
    user: str


class Backlog(NamedTuple):
    owner: Owner
    messages: int
    size: int
    oldest_ms: int


class _QueueRules:
    """The limits that one version of the settings gives to each queue."""

    def __init__(self, settings: Settings) -> None:
        self._limits = settings.limits()
        self._of_uplinks: dict[str, ClientQueueLimits] = {}
        for row in settings.uplink:
            max_bytes = row.max_bytes if row.when_full == "drop_oldest" else 0
            self._of_uplinks[uplink_id(row.name)] = ClientQueueLimits(max_bytes, row.max_age_s)
            # A Sparkplug replay always drops its oldest messages.
            self._of_uplinks[replay_id(row.name)] = ClientQueueLimits(row.max_bytes, row.max_age_s)

    def of(self, owner: Owner) -> ClientQueueLimits:
        if owner.client_id.startswith("$"):  # the gateway's own queues and shared groups have no client type
            return self._of_uplinks.get(owner.client_id, ClientQueueLimits())
        return queue_limits_of(self._limits, rule_of(self._limits, owner.client_id, owner.user or None))

    def summary(self) -> object:
        """Return a value that changes whenever the limits of any queue may change."""
        rules = [None, *self._limits.client_types]
        return self._of_uplinks, [(rule, queue_limits_of(self._limits, rule)) for rule in rules]


def deletions(gateway: Gateway, old: Settings, new: Settings) -> list[str]:
    """Describe what a change of the settings would delete."""
    before, after = _QueueRules(old), _QueueRules(new)
    if before.summary() == after.summary():
        return []
    try:
        return list(_queues(gateway, before, after))
    except QueueError as error:
        gateway.warn(f"the queues were not compared with the new limits: {error}")
        return []


def warn_of_waiting_limit(gateway: Gateway, old: Settings, new: Settings) -> None:
    if not _is_lower(new.store_max_bytes, old.store_max_bytes):
        return
    try:
        store = gateway.ask(commands.status)["store"]
    except NoBrokerError:
        return
    queued = store["used_bytes"] - store["kept_bytes"]
    if queued >= new.store_max_bytes * FITTING_PERCENT // 100:
        gateway.warn(f"store.max_bytes: the queues hold {size(queued)}, so the earlier limit stays until they fit")


def _is_lower(new: int, old: int) -> bool:
    """Compare two limits, of which 0 is none."""
    return new > 0 and (not old or new < old)


def _backlogs(gateway: Gateway, is_lowered: Callable[[Owner], bool]) -> Iterator[Backlog]:
    """Yield the persistent queues whose limits are lowered. Raises QueueError."""
    try:
        rows = gateway.ask(commands.sessions)
    except NoBrokerError:
        database = gateway.data_dir / DATABASE
        owners = map(Owner._make, queue_users(database).items()) if database.exists() else ()
        yield from (_stored(database, owner) for owner in owners if is_lowered(owner))
        return
    for row in rows:
        if row["persistent"] and is_lowered(owner := Owner(row["client_id"], row.get("user") or "")):
            yield Backlog(owner, row["queue_messages"], row["queue_bytes"], row["oldest_ms"])


def _stored(database: Path, owner: Owner) -> Backlog:
    """Measure a queue of a stopped broker. A message without an arrival time may have any age."""
    messages = total = 0
    oldest = now = read_clocks().wall_ms
    for entry in waiting(database, owner.client_id):
        messages, total, oldest = messages + 1, total + entry.message.size, min(oldest, entry.arrived)
    return Backlog(owner, messages, total, now - oldest)


def _queues(gateway: Gateway, before: _QueueRules, after: _QueueRules) -> Iterator[str]:
    for backlog in _backlogs(
        gateway, lambda owner: any(map(_is_lower, after.of(owner), before.of(owner), strict=True))
    ):
        if not backlog.messages:
            continue
        old, new = before.of(backlog.owner), after.of(backlog.owner)
        queue = f"the {backlog.messages} messages queued for {backlog.owner.client_id}"
        if _is_lower(new.max_bytes, old.max_bytes) and new.max_bytes < backlog.size:
            yield f"a limit of {size(new.max_bytes)} deletes {size(backlog.size - new.max_bytes)} of {queue}"
        if _is_lower(new.max_messages, old.max_messages) and new.max_messages < backlog.messages:
            yield f"a limit of {new.max_messages} messages deletes {backlog.messages - new.max_messages} of {queue}"
        for age_s, old_age_s in ((new.max_age_s, old.max_age_s), (new.ttl_s, old.ttl_s)):
            if _is_lower(age_s, old_age_s) and 1000 * age_s < backlog.oldest_ms:
                yield f"a maximum age of {span(1000 * age_s)} deletes the older ones of {queue}"
