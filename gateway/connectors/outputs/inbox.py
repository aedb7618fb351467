"""Read messages from the broker, and form batches. Live messages pass resent ones."""

import asyncio
import contextlib
from typing import Final, final

from gateway.broker.net.small_client import SmallClient
from gateway.connectors.outputs.messages import Message, MessageQueue, message_of
from gateway.mqtt.packets import PUBACK, Ack, Properties, Publish
from gateway.mqtt.reasons import PAYLOAD_FORMAT_INVALID

BYTES_MAX: Final = 4 << 20  # of the resent messages that are read ahead
FILL_S: Final = 0.3  # the longest wait for a batch of a backlog to fill. The broker gathers live messages itself.
PAUSE_S: Final = 0.05  # between two messages, which shows that the backlog has ended


@final
class Inbox:
    """One task at a time may call ``take``. Raises ClientError when the connection to the broker ends."""

    def __init__(self, mqtt: SmallClient) -> None:
        self._mqtt = mqtt
        self._live, self._resent = MessageQueue(), MessageQueue()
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
        try:
            message = message_of(packet)
        except ValueError as error:
            self.reject(packet.packet_id, str(error))
            return
        if not message.points and not message.superseded:
            self._mqtt.acknowledge(packet)
        elif message.original:
            self._resent.add(message)
        else:
            self._is_backlog = message.is_backlog
            self._live.add(message)

    def acknowledge(self, messages: list[Message]) -> None:
        self._mqtt.acknowledge_all([message.packet_id for message in messages])

    def reject(self, packet_id: int, reason: str) -> None:
        """The broker makes the message a dead letter."""
        if packet_id:
            properties = Properties()
            properties.reason_string = reason
            self._mqtt.send(Ack(PUBACK, packet_id, PAYLOAD_FORMAT_INVALID, properties))
