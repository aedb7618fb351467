"""Let a stream read its messages before they are written, and acknowledge them to save the write.

The service first reads all that is on disk through ``StreamPort``, and then asks for the ``unwritten`` messages. One
that it does not acknowledge is committed at its deadline, and released with its segment as usual. A service that
acknowledges calls ``defer_writes``, so that each message has its whole delay for that.

A reader passes whole segments, so a commit takes along every earlier deferred message of this stream (group_commit.py).
"""

from typing import final

from gateway.broker.core.log import outcomes
from gateway.broker.core.log.deferred_write import commit_all
from gateway.broker.core.log.durable_queue import note_if_drained, settle_offset
from gateway.broker.core.log.group_commit import offset_of, pending_targets
from gateway.broker.core.log.shared_commits import holds_acks
from gateway.broker.core.model.backlog import Backlog
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.message import Message
from gateway.broker.core.sparkplug.ingest import reserve


@final
class LiveStreamPort:
    def __init__(self, core: Core) -> None:
        self._core = core

    def defer_writes(self, client_id: str) -> None:
        backlog = self._backlog(client_id)
        if backlog is not None and holds_acks(self._core):
            self._core.log.add_live_stream(backlog.sid)

    def has_written(self, client_id: str) -> bool:
        """Tell whether the stream has messages that only a release takes off it."""
        backlog = self._backlog(client_id)
        return backlog is not None and len(backlog.pending_by_segment) > 0

    def unwritten(self, client_id: str, after: int) -> list[Message] | None:
        """Return all of the stream's messages after an offset. None means that they must be read from the disk."""
        core = self._core
        backlog = self._backlog(client_id)
        if backlog is None or not holds_acks(core) or core.health.error_since:
            return None
        reserve(core)  # the service stores offsets, so a crash must not cause their reuse
        if core.log.next_offset >= core.log.reserved_to or self._has_segment_after(backlog, after):
            return None
        candidates = [*core.open_commit.messages, *core.log.deferred]
        found = [message for message in candidates if message.offset > after and _is_unwritten(backlog, message)]
        return sorted(found, key=offset_of)

    def acknowledge(self, client_id: str, message: Message, now: int) -> bool:
        """Take a message off the stream. Return False if it was written or dropped meanwhile."""
        core = self._core
        session = core.sessions.get(client_id)
        backlog = None if session is None else session.backlog
        if session is None or backlog is None or not _is_unwritten(backlog, message):
            return False
        session.delivered_count += 1
        if core.outcomes.on:
            core.outcomes.tally(session.sid).acknowledge(outcomes.arrival_of(core, message, 0))
        settle_offset(core, backlog, message, True, now)
        note_if_drained(backlog)
        return True

    def include_deferred(self) -> None:
        """Make sure that the next commit has all earlier messages that a queue still needs by then."""
        if self._core.log.deferred and self._core.log.live_streams:
            commit_all(self._core)

    def _backlog(self, client_id: str) -> Backlog | None:
        session = self._core.sessions.get(client_id)
        return None if session is None else session.backlog

    def _has_segment_after(self, backlog: Backlog, offset: int) -> bool:
        for segment_id in reversed(backlog.pending_by_segment):
            segment = self._core.log.segments.get(segment_id)
            return segment is None or segment.last_offset > offset
        return False


def _is_unwritten(backlog: Backlog, message: Message) -> bool:
    if message.segment is not None or message.abandoned:
        return False
    return any(target.backlog is backlog for target in pending_targets(message))
