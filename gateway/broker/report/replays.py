"""Decide whether a Sparkplug host has received messages that were dropped from the store after they were sent.

A replay sends at QoS 0. A message counts as delivered only once the host has stayed online for a time after it, the
"replay window", and is stored until then. If the host may have missed messages, the replay "rewinds" and sends the
window again. A message that is dropped within the window cannot be repeated, so its fate is open until the window ends.

``OutcomeReader`` records such a drop as a gap of the kind UNCONFIRMED, and passes it to ``Unconfirmed``.
"""

from dataclasses import dataclass
from typing import Final, Protocol, final

from gateway.broker.core.model.outcomes import CONFIRMED, HOUR_MS, JOIN_MS
from gateway.broker.report.records import RecordedStep, Records
from gateway.common.settings.groups.source_parts import node_filter

MARGIN_MS: Final = 1000  # added to the replay window


class ReplayProgress(Protocol):
    """What ``OutcomeReader`` and ``QueueReader`` ask a replay. Nodes are named GROUP/NODE."""

    def available(self) -> bool:
        """Tell whether the host can receive messages."""

    def fate(self, node: str, offset: int) -> int:
        """Return what dropping a message means: DELIVERED, UNCONFIRMED if it is in the replay window, or LOST."""

    def rewinds(self, node: str) -> int | None:
        """Count how often the host may have missed the node's messages; None while the host is not available."""

    def window_ms(self, node: str) -> int:
        """Return how long the host must stay online after a message of the node was sent."""

    def unsent(self) -> tuple[int, int | None]:
        """Return an offset up to which all is sent, and the number of unsent messages if it is known."""


@dataclass(slots=True)
class Sent:
    """Dropped messages of one node that are in the replay window."""

    id: int  # of the destination
    replay: ReplayProgress
    node: str
    cause: str
    rewinds: int | None  # ``replay.rewinds`` when the first was dropped
    due: int  # monotonic ms at which they leave the window
    first: int  # their arrival times, in UTC ms
    last: int
    messages: int = 0

    def stands(self) -> bool:
        """Tell whether the host has stayed online since they were sent."""
        return self.rewinds is not None and self.replay.rewinds(self.node) == self.rewinds

    def cancel_gap(self, records: Records) -> None:
        """Add a CONFIRMED interval, which a report subtracts from the UNCONFIRMED gap that contains it."""
        records.add((self.id, node_filter(self.node), self.cause, CONFIRMED), self.first, self.last, self.messages)
        # They count as sent instead of dropped, in the totals of one hour: acknowledged, sent, dropped, dead-lettered.
        records.add_totals((self.id, self.last // HOUR_MS, 1), [0, self.messages, -self.messages, 0])


@final
class Unconfirmed:
    """The dropped messages whose fate is open. Their gap is cancelled if the host stays online until they leave the
    window. After a rewind it stays, and so it does after a restart, since this list is not stored.
    """

    def __init__(self) -> None:
        self._all: list[Sent] = []
        self._latest: dict[tuple[int, str, str], Sent] = {}  # by destination id, node and cause

    def add(self, id: int, replay: ReplayProgress, node: str, cause: str, utc_ms: int, now: int) -> None:
        """Note a dropped message. It joins the node's latest batch if it is due no later, and arrived near those."""
        sent, due = self._latest.get((id, node, cause)), now + replay.window_ms(node) + MARGIN_MS
        far = sent is not None and (due > sent.due or not sent.first - JOIN_MS <= utc_ms <= sent.last + JOIN_MS)
        if sent is None or far or not sent.stands():
            due += replay.window_ms(node) // 4  # so that the next drops can join this batch
            sent = self._latest[id, node, cause] = Sent(
                id, replay, node, cause, replay.rewinds(node), due, utc_ms, utc_ms
            )
            self._all.append(sent)
        sent.first, sent.last, sent.messages = min(sent.first, utc_ms), max(sent.last, utc_ms), sent.messages + 1

    def settle(self, records: Records, now: int) -> list[Sent]:
        """Cancel the gaps of the messages that have left the window. Return those that are lost. Call once a second."""
        lost, waiting = [], []
        for sent in self._all:
            if not sent.stands():
                lost.append(sent)
            elif now >= sent.due:
                sent.cancel_gap(records)
            else:
                waiting.append(sent)
        if len(waiting) < len(self._all):
            self._all, self._latest = waiting, {(sent.id, sent.node, sent.cause): sent for sent in waiting}
        return lost

    def step(self, step: RecordedStep) -> None:
        """Follow a step of the clock."""
        for sent in self._all:
            sent.first, sent.last = step.time(sent.first), step.time(sent.last)

    def provisional(self) -> Records:
        """Return the records that would cancel the gaps whose hosts are still online, for a report that is made now."""
        records = Records()
        for sent in self._all:
            if sent.stands():
                sent.cancel_gap(records)
        return records
