"""A message as the history returns it."""

from collections.abc import Sequence
from typing import NamedTuple

from gateway.broker.core.model.arrival_clock import CLOCK_NAMES, ArrivalClock
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.sparkplug_nodes import KnownBirth
from gateway.broker.core.model.unnamed import Unnamed, unnamed_of


class StoredMessage(NamedTuple):
    message: Message  # with its log offset, and the time that the clock gave it
    arrived: int  # UTC ms, corrected; 0 = unknown
    clock: str  # how far that time can be trusted; "" = unknown
    births: list[KnownBirth]  # those that name a Sparkplug message
    addressed: list[int]  # the stored ids of the queues that it was for
    queued: list[int]  # of those, the ones that still held it when it was written to the log
    awaited_by: Sequence[str] = ()  # in another gateway's folder: the queues of the services that have not processed it
    owed_to: Sequence[str] = ()  # likewise, those of the destinations that have not acknowledged it

    def unnamed(self) -> Unnamed:
        """Describe a Sparkplug message for the interpreter."""
        return unnamed_of(self.message, self.arrived, self.births)


def dated(
    message: Message, clock: ArrivalClock, births: list[KnownBirth], addressed: list[int], queued: list[int]
) -> StoredMessage:
    arrived, state = clock.time_of(message, 0)
    return StoredMessage(message, int(arrived), CLOCK_NAMES.get(state, ""), births, addressed, queued)


def birth_as_stored(known: KnownBirth, births: list[KnownBirth]) -> StoredMessage:
    message = Message(known.topic.encode(), known.birth.payload, 1, False)
    message.offset, message.ingested_utc = known.birth.offset, known.birth.ingested_utc
    return StoredMessage(message, known.birth.ingested_utc, "", births, [], [])
