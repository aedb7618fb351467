"""Record which messages a resend gives a destination by today's rules, so that a later repair keeps the correction.

The copies are converted like any message, by the revisions at their originals' offsets. So the record comes first.
"""

from typing import Final, final

from gateway.broker.history.revisions.keeper import RevisionKeeper
from gateway.broker.history.stored_message import StoredMessage
from gateway.common.base.output_notes import LogPosition
from gateway.common.base.source_tags import is_of_source
from gateway.common.status.resend import Resend

JOIN_MS: Final = 10_000  # a message outside the period continues a run if it has arrived so soon after the last one
RUNS_MAX: Final = 100  # beyond it, the last one grows


@final
class _Run:
    """Messages that are resent without any between them that the destination takes."""

    def __init__(self, stored: StoredMessage, is_in_period: bool) -> None:
        self.first = LogPosition(stored.message.offset, stored.arrived)
        self.end = self.first
        self.is_in_period = is_in_period  # of the last message

    def add(self, stored: StoredMessage, is_in_period: bool) -> None:
        self.first = LogPosition(self.first.offset, min(self.first.utc, stored.arrived))
        self.end = LogPosition(stored.message.offset + 1, max(self.end.utc, stored.arrived + 1))
        self.is_in_period = is_in_period

    def is_continued_by(self, stored: StoredMessage, is_in_period: bool) -> bool:
        return (self.is_in_period and is_in_period) or abs(stored.arrived - self.end.utc) <= JOIN_MS


@final
class Rereading:
    def __init__(self, keeper: RevisionKeeper, state: Resend) -> None:
        self._keeper = keeper
        self._state = state
        self._run: _Run | None = None
        self._runs = 0

    def take(self, receiver: str, topic: str, stored: StoredMessage) -> None:
        """Call this in the order of the offsets."""
        state = self._state
        is_in_period = state["from"] <= stored.arrived <= state["to"]
        run = self._run
        if run is None or (self._runs < RUNS_MAX and not run.is_continued_by(stored, is_in_period)):
            run = self._run = _Run(stored, is_in_period)
            self._runs += 1
        run.add(stored, is_in_period)
        takeovers = [LogPosition(*at) for own, at in state.get("takeovers", {}).items() if is_of_source(own, topic)]
        first, periods = max([run.first, *takeovers]), state.get("count_periods", ())
        self._keeper.correct(receiver, topic, state.get("reread", ()), first, run.end, periods)

    def skip(self) -> None:
        """Leave a message of the period as it is."""
        if self._runs < RUNS_MAX:
            self._run = None
