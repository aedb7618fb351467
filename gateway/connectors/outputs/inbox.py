"""Read messages from the broker, and form batches. Live messages pass resent ones. mypyc compiles this module."""

import asyncio
import contextlib
from collections import deque
from typing import Final, NamedTuple, final

from gateway.broker.net.small_client import SmallClient
from gateway.common.base.output_notes import BACKLOG, LogPosition, original_of, split_gateway
from gateway.connectors.outputs.points import of_gateway, points_of
from gateway.mqtt.packets import PUBACK, Ack, Properties, Publish
from gateway.mqtt.reasons import PAYLOAD_FORMAT_INVALID

BATCH_BYTES: Final = 3 << 19
BYTES_MAX: Final = 4 << 20  # of the resent messages that are read ahead
FILL_S: Final = 0.3  # the longest wait for a batch of a backlog to fill. The broker gathers live messages itself.
PAUSE_S: Final = 0.05  # between two messages, which shows that the backlog has ended
_USUAL_NOTES: Final = (BACKLOG, b"")


class Message(NamedTuple):
    packet_id: int
    points: list[bytes]  # that are not stored yet
    size: int  # bytes
    original: LogPosition | None = None  # of a resent one
    is_backlog: bool = False  # it comes from the disk
    reason: str = ""  # why the server has refused the points
    is_given_up: bool = False  # it becomes a dead letter for ``reason``, once its other points are decided
    whole: "Message | None" = None  # as it has arrived, if some of its points are stored
    losses: int = 0  # how often the database had lost rows when they were

    def reduced_to(self, points: list[bytes], losses: int) -> "Message":
        return self._replace(points=points, size=sum(map(len, points)), whole=self.whole or self, losses=losses)

    def after(self, losses: int) -> "Message":
        """Return the whole message if its stored points may have been lost."""
        return self if self.whole is None or self.losses == losses else self.whole


@final
class _Queue:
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


@final
class Inbox:
    """One task at a time may call ``take``. Raises ClientError when the connection to the broker ends."""

    def __init__(self, mqtt: SmallClient) -> None:
        self._mqtt = mqtt
        self._live, self._resent = _Queue(), _Queue()
        self._is_backlog = False  # the last live message

    def take_resent(self, points_max: int) -> list[Message]:
        return self._resent.take(points_max)

    async def take(self, points_max: int, wait_s: float, wants_resent: bool) -> list[Message]:
        """Return a batch of live messages. It is empty after ``wait_s``, or sooner if there are resent ones."""
        now = asyncio.get_running_loop().time
        end = now() + wait_s
        while not self._live.fills(points_max):
            if self._resent.size > BYTES_MAX:
                await asyncio.sleep(0 if wants_resent else PAUSE_S)
                break
            packet = self._mqtt.receive_arrived()
            if packet is None:
                if self._live.messages and not self._is_backlog:
                    break
                if wants_resent and self._resent.fills(points_max):
                    break
                is_filling = self._live.messages or self._resent.messages
                packet = await self._receive(min(end, now() + PAUSE_S) if is_filling else end)
                if not is_filling:
                    end = now() + FILL_S
            if packet is None:
                break
            self._read(packet)
        return self._live.take(points_max)

    async def _receive(self, until: float) -> Publish | None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout_at(until):
                return await self._mqtt.receive()
        return None

    def _read(self, packet: Publish) -> None:
        """Answer at once if there is nothing to store."""
        gateway, note = ("", packet.props) if packet.props in _USUAL_NOTES else split_gateway(packet.props)
        try:
            points = points_of(packet.payload)
        except ValueError as error:
            self.reject(packet.packet_id, str(error))
            return
        if gateway:
            points = of_gateway(points, gateway)
        if not points:
            self._mqtt.acknowledge(packet)
        elif note not in _USUAL_NOTES and (original := original_of(note)):
            self._resent.add(Message(packet.packet_id, points, len(packet.frame), original))
        else:
            self._is_backlog = note == BACKLOG
            self._live.add(Message(packet.packet_id, points, len(packet.frame), None, self._is_backlog))

    def acknowledge(self, messages: list[Message]) -> None:
        self._mqtt.acknowledge_all([message.packet_id for message in messages])

    def reject(self, packet_id: int, reason: str) -> None:
        """The broker makes the message a dead letter."""
        if packet_id:
            properties = Properties()
            properties.reason_string = reason
            self._mqtt.send(Ack(PUBACK, packet_id, PAYLOAD_FORMAT_INVALID, properties))
