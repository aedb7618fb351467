"""The core's interface for the revisions of reading options and tags: where the queues stand, and the state rows."""

from typing import Final, final

from gateway.broker.core.client.policy import reader_of
from gateway.broker.core.log.deferred_write import commit_all
from gateway.broker.core.model.backlog import Backlog
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.first_messages import FirstMessages
from gateway.broker.core.model.session import Session
from gateway.broker.features.conversion.state import conversion_of
from gateway.broker.features.state_port import StatePort
from gateway.common.base.output_notes import LogPosition

_COMMIT_MS: Final = 1000  # by which a commit can follow the arrival of a message


@final
class RevisionPort:
    def __init__(self, core: Core) -> None:
        self._core = core
        self.state_port = core.port(StatePort)
        self.past = conversion_of(core).past

    def present(self, now: int) -> LogPosition:
        """Return the position of the next message."""
        return LogPosition(self._core.log.next_offset, self._core.utc_at(now))

    def first_unsent(self, receiver: str, now: int) -> LogPosition:
        """Return the position from which a destination of values has been sent nothing.

        Of several sessions, the one that is furthest counts, since another may have been abandoned.
        """
        present = self.present(now)
        positions = [
            self._first_unsent_to(session, present)
            for session in self._core.sessions.values()
            if session.client_id == receiver or session.policy.stamp().receiver == receiver
        ]
        return max(positions) if positions else present

    def _first_unsent_to(self, session: Session, present: LogPosition) -> LogPosition:
        if reader_of(session) is not None:  # its queue is in NATS or Kafka, which have other offsets
            return LogPosition(0, 0)
        backlogs = session.priority_backlogs()
        for group in session.groups:
            shared = group.backlog
            if shared is not None:
                backlogs.append(shared)
        first = present
        for backlog in backlogs:
            offset: int = backlog.first_unsent_offset(present.offset)
            if backlog.count > 0 and offset < first.offset:
                first = LogPosition(offset, min(self._arrival_of_unsent(backlog, offset, present.utc), present.utc))
        return first

    def _arrival_of_unsent(self, backlog: Backlog, offset: int, unknown: int) -> int:
        core = self._core
        if backlog.loaded_deliveries:
            return int(core.arrivals.time_of(backlog.loaded_deliveries.head().message, backlog.sid)[0])
        for segment_id in backlog.pending_by_segment:
            segment = core.log.segments.get(segment_id)
            if segment is not None and segment.last_offset >= offset:
                return int(core.arrivals.range_of(segment)[0]) - _COMMIT_MS
        return unknown

    def commit(self, now: int) -> None:
        """Commit at once, with the messages whose offsets the rows refer to."""
        commit_all(self._core)
        self._core.open_commit.make_urgent()
        self._core.commit_by(now)

    def await_first_messages(self, filters: list[str]) -> None:
        """Watch these filters in place of the earlier ones."""
        if filters != self._core.first_messages.filters:
            self._core.first_messages = FirstMessages(filters)
            self._core.subscriptions.generation += 1  # a message is noticed when its route is looked up

    def take_first_messages(self) -> list[str]:
        """Return the watched filters that have had a message since the last call."""
        heard = list(self._core.first_messages.heard)
        self._core.first_messages.heard.clear()
        return heard
