"""Turn the acknowledgements, drops and session changes that the core has noted into pending records."""

from collections.abc import Callable
from typing import final

from gateway.broker.core.model.outcomes import (
    ACKNOWLEDGED,
    DEAD,
    DELIVERED,
    LOST,
    NOW,
    SENT,
    UNCONFIRMED,
    Loss,
)
from gateway.broker.machines import sources
from gateway.broker.report.lags import record_lag
from gateway.broker.report.ledger import Ledger
from gateway.broker.report.records import ALL, key_of_doubles
from gateway.broker.report.replays import ReplayProgress, Unconfirmed
from gateway.broker.report.state import Destination, Rejection
from gateway.common.base.destinations import ENGINE_ID, SPARKPLUG_HOST
from gateway.common.status.drop_reasons import DROP_REASONS


@final
class OutcomeReader:
    """``collected_at`` is the UTC time up to which the core's notes have been read.

    ``on_node_loss`` gets the node, the first and last arrival time, the cause and the count of lost Sparkplug messages.
    """

    def __init__(
        self,
        ledger: Ledger,
        collected_at: int,
        replay_of: Callable[[str], ReplayProgress | None],
        on_node_loss: Callable[[str, int, int, str, int], None],
    ) -> None:
        self.collected_at = collected_at
        self.unconfirmed = Unconfirmed()
        self.has_handled: dict[str, Callable[[str, int], bool]] = {}  # by client id; see ``Recorder.set_progress``
        self._ledger = ledger
        self._outcomes = ledger.port.state
        self._destinations = ledger.destinations
        self._replay_of = replay_of
        self._on_node_loss = on_node_loss
        self._alarming: tuple[int, int] | None = None

    def collect(self) -> None:
        """Take what the core has noted."""
        outcomes, destinations, utc = self._outcomes, self._destinations, self._ledger.utc()
        former = self._collect_sessions(utc)
        for sid, tally in outcomes.take_tallies().items():
            if (destination := former.get(sid) or destinations.of(sid, utc)) is not None:
                destinations.active[destination.id] = utc
                for hour, counts in tally.hours.items():
                    self._ledger.pending.add_totals((destination.id, hour, 1), counts)
        for loss in outcomes.take_losses():
            destination = former.get(loss.sid) or destinations.of(loss.sid, utc)
            if destination is not None or loss.sid == 0:  # 0 = before any queue
                self._add_loss(destination, loss, utc)
        for sid in former:
            outcomes.backdated.pop(sid, None)
            outcomes.at_risk.pop(sid, None)
            outcomes.read_to.pop(sid, None)
        for rejected in outcomes.rejected:
            own = [sources.of_topic(topic) for topic in rejected.topics]
            self._ledger.state.add_rejection(Rejection(self.collected_at, utc, rejected.client_id, rejected.why, own))
        outcomes.rejected = []
        for topic, (first, last, values) in self._ledger.port.take_possible_doubles().items():
            self._ledger.pending.add(key_of_doubles(sources.of_topic(topic)), first, last, values)
        for topic, lag_ms, arrived in self._ledger.port.take_lags():
            record_lag(self._ledger.pending, sources.of_topic(topic), lag_ms, arrived)
        self.collected_at = utc

    def collect_without_drops(self, sid: int) -> int:
        """Collect, but forget what a session has dropped since the last collection. Return the earliest arrival."""
        outcomes = self._outcomes
        firsts = [loss.first for loss in outcomes.losses if loss.sid == sid and loss.first > 0]
        outcomes.losses = [loss for loss in outcomes.losses if loss.sid != sid]
        outcomes.tallies.pop(sid, None)
        self.collect()
        return min(firsts, default=self.collected_at)

    def judge(self, sid: int, topic: bytes, offset: int, utc_ms: int, cause: str) -> int:
        """Return the kind of loss for a message that is dropped from a stream: a queue that a service or replay reads.

        The core calls this, because a stream also holds messages that its reader has already passed on.
        """
        destination = self._destinations.of(sid, self._ledger.utc())
        if destination is None:
            return LOST
        replay = self._replay_of(destination.name)
        if replay is not None:
            node = sources.node_of(sources.of_topic(topic.decode()))
            kind, total = replay.fate(node, offset), SENT
            if kind == UNCONFIRMED:
                self.unconfirmed.add(destination.id, replay, node, cause, utc_ms, self._ledger.now())
        elif destination.kind != SPARKPLUG_HOST and self._is_handled(destination.name, sid, topic, offset):
            kind, total = DELIVERED, ACKNOWLEDGED
        else:
            return LOST
        if kind == DELIVERED:
            self._outcomes.tally(sid).add(utc_ms, total, 1)
        return kind

    def _is_handled(self, client_id: str, sid: int, topic: bytes, offset: int) -> bool:
        if client_id in self.has_handled:
            return self.has_handled[client_id](topic.decode(errors="replace"), offset)
        return offset <= self._outcomes.read_to[sid]

    def settle_unconfirmed(self) -> None:
        """Decide whether the hosts have received the messages that were dropped from their replay windows."""
        for lost in self.unconfirmed.settle(self._ledger.pending, self._ledger.now()):
            self._on_node_loss(lost.node, lost.first, lost.last, lost.cause, lost.messages)

    def take_alarming(self) -> tuple[int, int] | None:
        """Return the arrival times of the messages whose drop has raised an alarm since the last call."""
        times, self._alarming = self._alarming, None
        return times

    def _collect_sessions(self, utc: int) -> dict[int, Destination | None]:
        """Apply the changes of sessions and subscriptions. Return the destinations of the ended sessions, by sid."""
        outcomes, destinations = self._outcomes, self._destinations
        ended, outcomes.ended = outcomes.ended, []
        for session in ended:
            destinations.find_ended(session)
        for sid, filter in outcomes.withdrawn:
            destinations.withdrawn(sid, filter, self.collected_at)
        former = {session.sid: destinations.by_sid.get(session.sid) for session in ended}
        appended = self._last_append(utc) if ended else 0
        for session in ended:
            destinations.end(session, appended)
        for sid in outcomes.changed:
            destinations.check(sid, utc)
        for sid, filter in outcomes.refused:
            destinations.refused(sid, filter, self.collected_at)
        outcomes.withdrawn, outcomes.refused, outcomes.changed = [], [], {}
        return former

    def _last_append(self, utc: int) -> int:
        """Return when an engine last took a message, or 0."""
        destinations, tallies = self._destinations, self._outcomes.tallies
        engines = (destination for destination in destinations.by_sid.values() if destination.name == ENGINE_ID)
        times = (utc if engine.sid in tallies else destinations.active.get(engine.id, 0) for engine in engines)
        return max(times, default=0)

    def _add_loss(self, destination: Destination | None, loss: Loss, utc: int) -> None:
        """Record a loss. What the core does not know, its topic or its times, is widened to all that it could be."""
        first = self.collected_at if loss.first == NOW else loss.first
        last = utc if loss.last == NOW else loss.last
        source = sources.of_topic(loss.topic.decode(errors="replace")) or sources.ANY
        if destination is not None and not loss.topic:
            source = sources.common(destination.topics)
            early, late = self._outcomes.backdated.get(loss.sid, (first, last))
            first, last = min(first, early), max(last, late)
        if destination is not None and first == 0:
            first = destination.start
        id = ALL if destination is None else destination.id
        self._ledger.pending.add((id, source, loss.cause, loss.kind), first, last, loss.count)
        if destination is not None and destination.is_ignored(self._ledger.closures.ignored):
            return
        if loss.kind in (LOST, DEAD) and (node := sources.node_of(source)):
            self._on_node_loss(node, first, last, loss.cause, loss.count)
        # The kinds above UNCONFIRMED cancel gaps.
        if loss.cause in DROP_REASONS and DROP_REASONS[loss.cause].alarm and loss.kind <= UNCONFIRMED:
            early, late = self._alarming or (first, last)
            self._alarming = (min(first, early), max(last, late))
