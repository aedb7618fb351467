"""Find the queue with the messages that a destination has refused, from the destination's name."""

import shlex

from gateway.broker.store.admin.queue_reader import QueueError
from gateway.cli.common.target import Target
from gateway.common.base.destinations import (
    DEAD_LETTERS,
    dead_queue_of,
    kind_of,
    output_id,
    refused_queue_of_sender,
    uplink_id,
)
from gateway.common.errors import NoBrokerError, RefusedError, UsageError
from gateway.manage.operations import queues, sessions


def refused_queue(gateway: Target, name: str) -> str:
    """``name`` is that of a database, a program or a broker, a device's login, or the queue's own id.

    Raises UsageError if several destinations of that name have such a queue, and RefusedError if none has.
    """
    if kind_of(name) == DEAD_LETTERS:
        return name
    possible = [dead_queue_of(output_id(name)), dead_queue_of(name), dead_queue_of(uplink_id(name))]
    found = _existing(gateway, [*possible, refused_queue_of_sender(name)])
    if not found:
        raise RefusedError(f"{name}: no destination of this name has refused messages")
    if len(found) > 1:
        choices = ", ".join(map(shlex.quote, found))
        raise UsageError(f"several destinations are called {name}: expected one of {choices}")
    return found[0]


def _existing(gateway: Target, possible: list[str]) -> list[str]:
    try:
        known = {row["client_id"] for row in gateway.call(sessions.list_)}
    except NoBrokerError:
        known = {queue for queue in possible if has_stored_messages(gateway, queue)}
    return sorted(known.intersection(possible))


def has_stored_messages(gateway: Target, queue: str) -> bool:
    """This also works while the gateway is stopped."""
    try:
        return bool(b"".join(gateway.call(queues.export, queue, 1).chunks))
    except QueueError:
        return False
