"""Find the messages that only a twin has: a copy of this gateway's folder on which it has also run. This blocks.

Both have given the same offsets to different messages since they parted, so messages are compared by fingerprint.
"""

import hashlib
from collections.abc import Generator, Iterable, Iterator
from contextlib import closing
from itertools import chain
from pathlib import Path

from gateway.broker.core.model.message import Message
from gateway.broker.history.reader import Reading, Selection
from gateway.broker.history.stored_message import StoredMessage


def fingerprint(message: Message) -> str:
    head = b"%d %d %b\0" % (message.offset, message.arrived_utc, message.topic)
    return hashlib.blake2b(head + message.payload, digest_size=16).hexdigest()


def has_message(folder: Path, offset: int, wanted_fingerprint: str, scratch: Path) -> bool:
    reading = Reading(folder, Selection(first=offset, end=offset + 1), scratch=scratch)
    with closing(iter(reading)) as messages:
        return any(fingerprint(stored.message) == wanted_fingerprint for stored in messages)


def only_in_twin(twin: Reading, since: int, data_dir: Path, end: int) -> Generator[StoredMessage]:
    """Yield its recent and its undelivered messages, unless the running broker has them below the offset ``end``."""
    candidates = _recent_or_undelivered(twin, since)
    first = next(candidates, None)
    if first is None:
        return
    yield from _without(chain([first], candidates), _own_reading(data_dir, first.message.offset, end))


def only_in_own(twin: Reading, data_dir: Path, first: int, end: int) -> Iterator[StoredMessage]:
    """Return the running broker's messages between two offsets, unless the twin has them."""
    return _without(_own_reading(data_dir, first, end), twin)


def _own_reading(data_dir: Path, first: int, end: int) -> Reading:
    reading = Reading(data_dir, Selection(first=first, end=end), with_queues=True)
    reading.is_in_broker = True
    return reading


def _without(messages: Iterable[StoredMessage], excluded: Reading) -> Iterator[StoredMessage]:
    with closing(iter(excluded)) as others:
        other = next(others, None)
        for stored in messages:
            while other is not None and other.message.offset < stored.message.offset:
                other = next(others, None)
            if other is None or fingerprint(other.message) != fingerprint(stored.message):
                yield stored


def _recent_or_undelivered(twin: Reading, since: int) -> Iterator[StoredMessage]:
    """No undelivered message depends on the clock."""
    is_recent = False
    for stored in twin:
        is_recent = is_recent or stored.arrived >= since
        if is_recent or stored.owed_to or stored.awaited_by:
            yield stored
