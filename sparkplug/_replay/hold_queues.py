"""Hold back a node's new messages while they wait for one of two events.

A new NBIRTH, and what follows it, waits for the session that is about to start, so that it is sent live. Data that
precedes the first birth of its source, and what follows it, waits for that birth, which names its metrics.

``NodeReplay`` passes every new message to ``take``. Messages must reach the live feed in the order of their offsets, so
none may pass a waiting one. They are not in the cache yet, so the stream must be kept from ``first_offset`` on. Both
waits are limited in bytes and, by ``tick``, in time. ``now`` is UTC ms.
"""

from collections.abc import Callable
from typing import Final, final

from sparkplug._cache.interpreter import BIRTHS, DATA
from sparkplug._cache.last_values import NodeCache
from sparkplug._cache.stored_message import FIRST_BIRTH_MS, UNCERTAIN, Record
from sparkplug._replay.host_session import HostSession
from sparkplug._replay.live_feed import LiveFeed
from sparkplug._replay.notices import Notices
from sparkplug._replay.progress import Progress
from sparkplug.sequence import due
from sparkplug.topic import MessageType

HOLD_MS: Final = 3000  # a new node's first messages wait this long for its session
HOLD_BYTES: Final = 262_144
BIRTH_HOLD_BYTES: Final = 1_048_576  # of the messages that wait for a source's first birth

type Input = tuple[Record, MessageType, str | None]  # the last is the device


@final
class HoldQueues:
    """Messages pass in order to ``feed``. ``with_next_birth`` completes a record that has waited for a first birth."""

    def __init__(
        self, cache: NodeCache, session: HostSession, progress: Progress, notices: Notices, feed: LiveFeed
    ) -> None:
        self._cache = cache
        self._session = session
        self._progress = progress
        self._notices = notices
        self._feed = feed
        self.with_next_birth: Callable[[Record], Record] = lambda record: record
        self._for_session: list[Input] = []
        self._for_session_bytes = 0
        self._for_birth: list[Input] = []
        self._for_birth_bytes = 0
        self._for_birth_since = 0
        self._unborn: set[str | None] = set()  # the sources whose births are awaited

    @property
    def awaits_session(self) -> bool:
        return bool(self._for_session)

    @property
    def first_offset(self) -> int | None:
        """The offset of the oldest message that is held, or None."""
        queue = self._for_session or self._for_birth
        if not queue:
            return None
        record, _, _ = queue[0]
        return record.offset

    def take(
        self, record: Record, type: MessageType, device: str | None, now: int, expects_session: bool = False
    ) -> None:
        """Hold a message, or pass it on. ``expects_session`` means that a session can start at once."""
        if record.offset <= self._progress.seen_offset:
            return
        lacks_birth = device not in self._cache.sources and precedes_birth(record, type)
        if self._for_birth or (lacks_birth and not self._for_session):
            self._hold_for_birth((record, type, device), lacks_birth, now)
        else:
            self._pass_or_hold_for_session(record, type, device, now, expects_session)

    def tick(self, now: int) -> None:
        """Release what has waited too long."""
        if self._for_session:
            oldest, _, _ = self._for_session[0]
            if now - oldest.received > HOLD_MS:
                self.stop_awaiting_session(now)
        if self._for_birth and due(self._for_birth_since, FIRST_BIRTH_MS, now):
            self.stop_awaiting_births(now)

    def stop_awaiting_session(self, now: int) -> None:
        messages, self._for_session, self._for_session_bytes = self._for_session, [], 0
        for record, type, device in messages:
            self.take(record, type, device, now)

    def stop_awaiting_births(self, now: int) -> None:
        messages, self._for_birth, self._for_birth_bytes = self._for_birth, [], 0
        self._unborn = set()
        for record, type, device in messages:
            self._pass_or_hold_for_session(self.with_next_birth(record), type, device, now, expects_session=False)
            self._notices.needs_birth |= type in DATA and device not in self._cache.sources

    def _hold_for_birth(self, message: Input, lacks_birth: bool, now: int) -> None:
        record, type, device = message
        if not self._for_birth:
            self._for_birth_since = now
        self._for_birth.append(message)
        self._for_birth_bytes += len(record.payload)
        if lacks_birth:
            self._unborn.add(device)
        elif type in BIRTHS and not record.late:
            self._unborn.discard(device)
        if not self._unborn or self._for_birth_bytes > BIRTH_HOLD_BYTES:
            self.stop_awaiting_births(now)

    def _pass_or_hold_for_session(
        self, record: Record, type: MessageType, device: str | None, now: int, expects_session: bool
    ) -> None:
        # A new NBIRTH, with no backlog before it.
        is_new_birth = (
            type is MessageType.NBIRTH and not record.late and self._progress.sent_offset >= self._progress.last_offset
        )
        if self._for_session or (expects_session and is_new_birth and not self._session.is_open):
            self._for_session.append((record, type, device))
            self._for_session_bytes += len(record.payload)
            if self._for_session_bytes > HOLD_BYTES:
                self.stop_awaiting_session(now)
        else:
            self._feed.take(record, type, device, now)


def precedes_birth(record: Record, type: MessageType) -> bool:
    """Tell whether a message of a source without a birth could be named by one that follows."""
    return type in DATA and record.origin in UNCERTAIN
