"""An in-memory broker for testing consumers without sockets or delays.

    async with TestConsumer(app) as test:
        await test.publish("press/7/temp", b"21.5")
        assert test.answers == ["ack"]

Retry copies are delivered too; delayed ones once ``advance`` reaches their due time.
"""

import asyncio
import copy
import tempfile
from collections.abc import Callable
from pathlib import Path
from types import TracebackType
from typing import Final, Self, final

from gateway.common.base.topics import matches
from gateway.consumer.app import Consumer
from gateway.consumer.declaration import Subscription, subscriptions
from gateway.consumer.dispatch import Dispatcher
from gateway.consumer.message import Delivery, Outgoing
from gateway.consumer.stats import Stats
from gateway.mqtt.packets import Properties
from gateway.mqtt.reasons import NO_MATCHING_SUBSCRIBERS

__all__ = ["TestConsumer"]

_DELAYED: Final = "$delayed/"


@final
class MemoryDelivery:
    """An in-memory delivery. ``answer`` is "ack", "left", or "" while unsettled."""

    def __init__(self, message: Outgoing, qos: int, identifiers: list[int], retain: bool, broker: _Memory) -> None:
        self.topic: str = message.topic
        self.payload: bytes = message.payload
        self.qos: int = qos
        self.retain: bool = retain
        self.dup: bool = False
        self.answer: str = ""
        self.properties: Properties = message.properties or Properties()
        self.subscription_identifiers: list[int] = identifiers
        self._broker = broker

    @property
    def expiry_s(self) -> int:
        return self.properties.message_expiry_interval

    @property
    def user_properties(self) -> list[tuple[str, str]]:
        return self.properties.user_properties

    def ack(self) -> bool:
        self.answer = self.answer or "ack"
        return self.qos > 0

    def leave(self) -> None:
        if not self.answer:
            self.answer = "left"
            self._broker.left += 1


@final
class _Memory:
    def __init__(self, wanted: list[Subscription], receive_maximum: int, identifiers: bool) -> None:
        self.connected: bool = True
        self.receive_maximum: int = receive_maximum
        self.left: int = 0
        self.now_s: float = 0.0
        self.published: list[Outgoing] = []
        self.deliveries: list[MemoryDelivery] = []
        self.deliver: Callable[[Delivery], None]
        self._wanted, self._identifiers = wanted, identifiers
        self._later: list[tuple[float, Outgoing]] = []

    @property
    def slots(self) -> int:
        return sum(1 for delivery in self.deliveries if delivery.qos and delivery.answer != "ack")

    async def publish(self, message: Outgoing) -> int:
        self.published.append(message)
        if message.topic.startswith(_DELAYED):
            seconds, _, topic = message.topic[len(_DELAYED) :].partition("/")
            self._later.append((self.now_s + int(seconds), message._replace(topic=topic)))
            return 0
        return 0 if self.route(message, False) else NO_MATCHING_SUBSCRIBERS

    def advance(self, seconds: float) -> None:
        self.now_s += seconds
        due = sorted((timer for timer in self._later if timer[0] <= self.now_s), key=lambda timer: timer[0])
        self._later = [timer for timer in self._later if timer[0] > self.now_s]
        for _, message in due:
            self.route(message, False)

    def route(self, message: Outgoing, retain: bool) -> bool:
        matching = [subscription for subscription in self._wanted if matches(subscription.plain, message.topic)]
        for subscription in matching:
            identifiers = [subscription.identifier] if self._identifiers else []
            delivery = MemoryDelivery(message, min(message.qos, subscription.qos), identifiers, retain, self)
            self.deliveries.append(delivery)
            self.deliver(delivery)
        return bool(matching)


@final
class TestConsumer:
    """Runs the handlers of ``app`` as ``app.run`` would, without a broker.

    A failure under ``on_error="stop"`` is raised at the end of the block.
    """

    __test__ = False  # for pytest

    def __init__(self, app: Consumer) -> None:
        wanted = subscriptions(app.registrations, app.version)
        self._app = app
        self._broker = _Memory(wanted, app.receive_maximum, app.version >= 5)
        self._folder = tempfile.TemporaryDirectory()
        journal = Path(self._folder.name) / "journal"
        self._dispatcher = Dispatcher(wanted, self._broker, journal, app.retry_count, app.version)
        self._broker.deliver = self._dispatcher.deliver

    @property
    def published(self) -> list[Outgoing]:
        """The messages that the consumer published. Delayed copies have the topic ``$delayed/SECONDS/TOPIC``."""
        return self._broker.published

    @property
    def deliveries(self) -> list[MemoryDelivery]:
        """All deliveries made to the handlers."""
        return self._broker.deliveries

    @property
    def answers(self) -> list[str]:
        """The result of each delivery: "ack", "left", or "" while unsettled."""
        return [delivery.answer for delivery in self._broker.deliveries]

    @property
    def stats(self) -> Stats:
        """Return ``app.stats``."""
        return self._dispatcher.stats()

    async def __aenter__(self) -> Self:
        try:
            await self._dispatcher.start()
            self._dispatcher.on_connected(False, self._app.version >= 5, True)
        except BaseException:
            await self._dispatcher.finish(0)
            self._folder.cleanup()
            raise
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        await self._dispatcher.finish(self._app.shutdown_timeout)
        self._folder.cleanup()
        if self._dispatcher.failure is not None and error is None:
            raise self._dispatcher.failure

    async def publish(
        self,
        topic: str,
        payload: bytes = b"",
        *,
        qos: int = 1,
        retain: bool = False,
        user_properties: list[tuple[str, str]] | None = None,
        properties: Properties | None = None,
    ) -> None:
        """Publish as another client, and wait for the handlers, including immediate retries."""
        sent_properties = copy.copy(properties) or Properties()
        sent_properties.user_properties = sent_properties.user_properties + list(user_properties or ())
        self._broker.route(Outgoing(topic, payload, qos, sent_properties), retain)
        await self.settle()

    async def advance(self, seconds: float) -> None:
        """Advance the clock, deliver the retry copies that are due, and wait for their handlers."""
        self._broker.advance(seconds)
        await self.settle()

    async def settle(self) -> None:
        """Wait until no delivery is queued, being handled or being settled."""
        await asyncio.sleep(0)
        while self._dispatcher.busy and not self._dispatcher.stopped.is_set():  # noqa: ASYNC110 (cheaper than telling)
            await asyncio.sleep(0.001)
