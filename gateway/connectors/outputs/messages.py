"""The messages that an output has taken from the broker. mypyc compiles this module, since it handles each message."""

from collections import deque
from typing import Final, NamedTuple, final

from gateway.common.base.line_protocol import SUPERSEDED_TAG
from gateway.common.base.output_notes import BACKLOG, LogPosition, original_of, split_gateway
from gateway.connectors.outputs.points import of_gateway, points_of
from gateway.mqtt.packets import Publish

BATCH_BYTES: Final = 3 << 19
_USUAL_NOTES: Final = (BACKLOG, b"")
_SUPERSEDED: Final = SUPERSEDED_TAG.encode()


class Message(NamedTuple):
    packet_id: int
    points: list[bytes]  # that are not stored yet
    size: int  # bytes
    original: LogPosition | None = None  # of a resent one
    is_backlog: bool = False  # it comes from the disk
    reason: str = ""  # why the server has refused the points
    is_given_up: bool = False  # it becomes a dead letter for ``reason``, once its other points are decided
    whole: Message | None = None  # as it has arrived, if some of its points are stored
    losses: int = 0  # how often the database had lost rows when they were
    superseded: list[bytes] | None = None  # points to delete, once all the others are stored

    def reduced_to(self, points: list[bytes], losses: int) -> Message:
        return self._replace(points=points, size=sum(map(len, points)), whole=self.whole or self, losses=losses)

    def after(self, losses: int) -> Message:
        """Return the whole message if its stored points may have been lost."""
        return self if self.whole is None or self.losses == losses else self.whole


@final
class MessageQueue:
    def __init__(self) -> None:
        self.messages: deque[Message] = deque()
        self.points = self.size = 0

    def add(self, message: Message) -> None:
        self.messages.append(message)
        self.points += len(message.points)
        self.size += message.size

    def fills(self, points_max: int) -> bool:
        return self.points >= points_max or self.size >= BATCH_BYTES

    def take(self, points_max: int) -> list[Message]:
        batch: list[Message] = []
        points = size = 0
        while self.messages and points < points_max and size < BATCH_BYTES:
            batch.append(self.messages.popleft())
            points += len(batch[-1].points)
            size += batch[-1].size
        self.points -= points
        self.size -= size
        return batch


def message_of(packet: Publish) -> Message:
    """Raises ValueError if its payload has anything but points."""
    gateway, note = ("", packet.props) if packet.props in _USUAL_NOTES else split_gateway(packet.props)
    points = points_of(packet.payload)
    original = None if note in _USUAL_NOTES else original_of(note)
    superseded: list[bytes] = []
    if original is not None and _SUPERSEDED in packet.payload:
        superseded = [point.removeprefix(_SUPERSEDED) for point in points if point.startswith(_SUPERSEDED)]
        withdrawn = set(superseded)
        points = [point for point in points if not point.startswith(_SUPERSEDED) and point not in withdrawn]
    if gateway:
        points, superseded = of_gateway(points, gateway), of_gateway(superseded, gateway)
    return Message(
        packet.packet_id, points, len(packet.frame), original, note == BACKLOG, superseded=superseded or None
    )
