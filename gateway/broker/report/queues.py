"""Describe what waits in the queue of each destination, for the completeness report."""

from collections.abc import Callable, Iterator
from typing import final

from gateway.broker.core.model.outcomes import ArrivalRange
from gateway.broker.machines import sources
from gateway.broker.report.ledger import Ledger
from gateway.broker.report.replays import ReplayProgress
from gateway.broker.report.state import (
    QueuedRanges,
)
from gateway.common.base.destinations import ENGINE, MAPPING_ID, SERVICE, SPARKPLUG_HOST

type Ranges = list[ArrivalRange]  # each has the first and the last arrival time, and a count of messages


@final
class QueueReader:
    """``replay_of`` returns the progress of the replay that serves a client id, if there is one."""

    def __init__(self, ledger: Ledger, replay_of: Callable[[str], ReplayProgress | None]) -> None:
        self._ledger = ledger
        self._port = ledger.port
        self._destinations = ledger.destinations
        self._replay_of = replay_of

    def describe(
        self, sids: list[int], ends_only: bool, delayed: dict[int, Ranges] | None = None
    ) -> Iterator[QueuedRanges]:
        """Yield the queues of these sessions. With ``ends_only``, their ranges are merged into one.

        ``delayed`` has the ranges of the delayed messages that each sid is yet to get.
        """
        outcomes = self._port.state
        for sid in sids:
            destination = self._destinations.by_sid.get(sid)
            if destination is None:
                continue
            replay = self._replay_of(destination.name)
            if replay is not None:
                handled_to, unsent = replay.unsent()
            elif destination.kind == SPARKPLUG_HOST:
                handled_to, unsent = 0, None
            else:
                handled_to, unsent = outcomes.read_to.get(sid, 0), None
            connected, backlog, waiting, handled = self._port.queues.queue(
                sid, handled_to, ends_only, self._ledger.now()
            )
            if ends_only and waiting:
                first, last, count = waiting[-1]
                if not first and self._port.reads_engine(
                    sid
                ):  # the core does not know the times of an engine's backlog
                    waiting[-1] = (self._destinations.unread_since(destination, self._ledger.utc()), last, count)
            if sid in outcomes.read_to:  # a stream, which has no connection
                connected = replay is None or replay.available()
            if unsent is not None:
                waiting, handled = _split(waiting, handled, unsent)
                backlog = unsent > 0
            if delayed and sid in delayed:
                waiting, backlog = waiting + delayed[sid], True
            if ends_only:
                waiting, handled = _merged(waiting), _merged(handled)
            if waiting and sid in outcomes.backdated:
                waiting.append((*outcomes.backdated[sid], 0))
            yield QueuedRanges(destination.id, connected, backlog, waiting, handled)

    def oldest_unpublished(self, filter: str, utc: int) -> int:
        """Return the arrival time of the oldest message that a service may yet publish to a filter, or else ``utc``."""
        mapped = sources.concerns(sources.SPARKPLUG + "#", filter)
        sids = self._sids_of(SERVICE)
        if len(sids) == 1 and self._destinations.by_sid[sids[0]].name == MAPPING_ID and not mapped:
            return utc  # without decoded topics, which pass its output on
        return min([utc, *(first for queue in self.describe(sids, True) for first, _, _ in queue.waiting)])

    def lags_engine(self, sid: int) -> bool:
        """Tell whether a reader of an engine, or the engine itself, has a backlog."""
        return any(queue.backlog for queue in self.describe([sid, *self._sids_of(ENGINE)], True))

    def has_delivered(self, id: int, end: int) -> bool | None:
        """Tell whether a destination has received everything before the offset ``end``; None if it is gone."""
        destination = self._destinations.by_id.get(id)
        if destination is None or destination.end:
            return None
        if (replay := self._replay_of(destination.name)) is not None:
            handled_to, unsent = replay.unsent()
            return replay.available() and (handled_to >= end - 1 or unsent == 0)
        return destination.kind != SPARKPLUG_HOST and self._port.queues.has_delivered(destination.sid, end)

    def _sids_of(self, kind: str) -> list[int]:
        return [sid for sid, destination in self._destinations.by_sid.items() if destination.kind == kind]


def _merged(ranges: Ranges) -> Ranges:
    if not ranges:
        return []
    firsts, lasts, counts = zip(*ranges, strict=True)
    return [(min(firsts), max(lasts), sum(counts))]


def _split(waiting: Ranges, handled: Ranges, unsent: int) -> tuple[Ranges, Ranges]:
    """Leave ``unsent`` messages waiting. Which ones they are is not known, so every range stays, if with none."""
    if not unsent:
        return [], handled + waiting
    left = []
    for first, last, count in waiting:
        still_waiting = min(count, unsent)
        unsent -= still_waiting
        left.append((first, last, still_waiting))
        handled.append((first, last, count - still_waiting))
    return left, handled
