"""Route deliveries from the connection to their handlers, and coordinate shutdown."""

import asyncio
import logging
from collections.abc import Sequence
from pathlib import Path
from typing import Final, Protocol, final

from gateway.common.base.topics import matches
from gateway.consumer.copies import Copies
from gateway.consumer.declaration import Registration, Subscription, check_overlaps
from gateway.consumer.handling import Handling
from gateway.consumer.message import Delivery, Joint, Outgoing
from gateway.consumer.settlement import RETRY_FILTER
from gateway.consumer.settling import Settler
from gateway.consumer.stats import WARN_SHARE, HandlerStats, Stats

_ROUTES_MAX: Final = 4096
_FLUSH_MIN_S: Final = 1.0
_GATEWAY_WINDOW: Final = 32  # the default of mqtt.max_inflight; MQTT does not tell a client the actual value

_log = logging.getLogger("forebay.consumer")


class Transport(Protocol):
    """The interface through which a consumer receives and publishes messages."""

    @property
    def connected(self) -> bool:
        """Whether a connection is open and subscribed."""
        ...

    @property
    def receive_maximum(self) -> int: ...
    @property
    def slots(self) -> int:
        """The number of Receive Maximum slots in use on this connection."""
        ...

    @property
    def left(self) -> int:
        """The number of Receive Maximum slots held by deliveries that will not be acknowledged."""
        ...

    async def publish(self, message: Outgoing) -> int:
        """Publish a message and return the broker's reason code."""
        ...


@final
class _Route:
    """The handlers that take turns receiving the messages of one subscription.

    On a shared retry topic, a copy that names one of the filters in ``by_filter`` goes to that filter's handlers.
    """

    __slots__ = ("by_filter", "handlings", "turn")

    def __init__(self, handlings: list[Handling]) -> None:
        self.handlings: list[Handling] = handlings
        self.turn: int = 0
        self.by_filter: dict[str, _Route] = {}

    def next(self, delivery: Delivery) -> Handling:
        if len(self.handlings) == 1:
            return self.handlings[0]
        if self.by_filter:
            for name, value in delivery.user_properties:
                if name == RETRY_FILTER and value in self.by_filter:
                    return self.by_filter[value].next(delivery)
        self.turn = (self.turn + 1) % len(self.handlings)
        return self.handlings[self.turn]


@final
class Dispatcher:
    """Dispatches the deliveries of one transport. ``failure`` is the error that set ``stopped``, if any."""

    def __init__(
        self, subscriptions: Sequence[Subscription], transport: Transport, journal: Path, count_name: str, version: int
    ) -> None:
        self.copies: Copies = Copies(transport.publish, journal)
        self.stopped: asyncio.Event = asyncio.Event()
        self.failure: Exception | None = None
        self.connections: int = 0
        self.unrouted: int = 0
        self._subscriptions = subscriptions
        self._transport = transport
        self._count_name, self._version = count_name, version
        self._warned = 0  # about left deliveries, on this connection: 1 = nearly all slots, 2 = all
        self._warned_of_gateway_window = False
        self._handlings: dict[int, Handling] = {}  # by the id() of the registration
        self._routes: dict[int, _Route] = {}  # by subscription identifier
        self._by_topic: dict[str, list[_Route]] = {}
        for subscription in subscriptions:
            self._routes[subscription.identifier] = self._route(subscription)

    def _route(self, subscription: Subscription) -> _Route:
        route = _Route([self._handling(registration) for registration in subscription.registrations])
        if subscription.mixes_retries:
            for registration in subscription.registrations:
                own = route.by_filter.setdefault(registration.wire_filter, _Route([]))
                own.handlings.append(self._handling(registration))
        return route

    def _handling(self, registration: Registration) -> Handling:
        known = self._handlings.get(id(registration))
        if known is None:
            stats = HandlerStats()
            shares_retry_topic = any(
                subscription.mixes_retries and registration in subscription.registrations
                for subscription in self._subscriptions
            )
            settler = Settler(
                registration, self.copies, stats, self._count_name, self._version, self._note_left, shares_retry_topic
            )
            known = Handling(registration, settler, stats, self._count_name, self.fail)
            self._handlings[id(registration)] = known
        return known

    async def start(self) -> None:
        """Start the handlers. Raises JournalError."""
        for handling in self._handlings.values():
            handling.start()
        await self.copies.start()

    def on_connected(self, session_present: bool, identifiers: bool, delayed: bool) -> None:
        """Prepare for a new connection. Raises DeclarationError if this broker lacks a required feature."""
        if not identifiers:
            check_overlaps(self._subscriptions, "this broker has no subscription identifiers")
        self.copies.through_broker = delayed
        self.connections += 1
        self._warned = 0
        self._warned_of_gateway_window = False
        if session_present:
            for handling in self._handlings.values():
                handling.forget()

    def deliver(self, delivery: Delivery) -> None:
        """Pass a delivery to each matching handler."""
        identifiers = delivery.subscription_identifiers
        if len(identifiers) == 1:
            route = self._routes.get(identifiers[0])
            if route is not None:
                route.next(delivery).put(delivery, delivery.qos)
                return
        routes = [
            self._routes[identifier] for identifier in identifiers if identifier in self._routes
        ] or self._of_topic(delivery.topic)
        if not routes:
            self._unroutable(delivery)
            return
        handlings = list(dict.fromkeys(route.next(delivery) for route in routes))
        if len(handlings) == 1:
            handlings[0].put(delivery, delivery.qos)
            return
        joint = Joint(delivery, len(handlings))
        for handling in handlings:
            handling.put(joint, delivery.qos)

    def _of_topic(self, topic: str) -> list[_Route]:
        """Route by topic, for brokers without subscription identifiers. Overlapping filters are refused, so at most one
        matches.
        """
        routes = self._by_topic.get(topic)
        if routes is None:
            if len(self._by_topic) >= _ROUTES_MAX:
                self._by_topic.clear()
            routes = self._by_topic[topic] = [
                self._routes[subscription.identifier]
                for subscription in self._subscriptions
                if matches(subscription.plain, topic)
            ]
        return routes

    def _unroutable(self, delivery: Delivery) -> None:
        """Handle a message from an earlier run's subscription that has no handler now."""
        self.unrouted += 1
        if self.unrouted == 1:
            _log.warning(
                "%s has no handler (an earlier run with this client id subscribed to it): acknowledged and dropped",
                delivery.topic,
                extra={"topic": delivery.topic},
            )
        delivery.ack()

    def _note_left(self) -> None:
        """Warn when unacknowledged deliveries are filling the Receive Maximum, or the gateway's default window."""
        left, window = self._transport.left, self._transport.receive_maximum
        about = {"unsettled": left, "receive_maximum": window}
        if _GATEWAY_WINDOW <= left < window and not self._warned_of_gateway_window:
            self._warned_of_gateway_window = True
            _log.warning(
                "%d deliveries are unsettled: unless the broker's window is larger (mqtt.max_inflight, by default %d), "
                "no QoS 1 or 2 message arrives until the session resumes on a new connection",
                left,
                _GATEWAY_WINDOW,
                extra=about,
            )
        if left >= window and self._warned < 2:
            self._warned = 2
            _log.error(
                "all %d slots of the Receive Maximum are held by unsettled deliveries: no QoS 1 or 2 message arrives "
                "until the session resumes on a new connection",
                window,
                extra=about,
            )
        elif left >= window * WARN_SHARE and not self._warned:
            self._warned = 1
            _log.warning(
                "%d of %d slots of the Receive Maximum are held by unsettled deliveries", left, window, extra=about
            )

    def fail(self, error: Exception) -> None:
        """Stop with an error, leaving queued deliveries unacknowledged. Only the first error is reported."""
        if self.failure is None:
            self.failure = error
        self.stop()

    def stop(self) -> None:
        """Stop accepting deliveries."""
        for handling in self._handlings.values():
            handling.stop_taking()
        self.stopped.set()

    async def finish(self, timeout_s: float | None, *, reachable: bool = True) -> None:
        """Wait up to ``timeout_s`` for handlers and retry copies. Unfinished deliveries are redelivered later.

        Retry copies cannot be published if the broker is no longer ``reachable``.
        """
        self.stop()
        loop = asyncio.get_running_loop()
        end = None if timeout_s is None else loop.time() + timeout_s
        in_time = await asyncio.gather(*[handling.finish(timeout_s) for handling in self._handlings.values()])
        if not all(in_time):
            _log.warning("handlers were still busy after %g s: their messages will be redelivered", timeout_s or 0)
        tasks = [task for handling in self._handlings.values() for task in handling.settler.tasks]
        if tasks:
            left_s = None if end is None else max(_FLUSH_MIN_S, end - loop.time())
            if not reachable:
                left_s = 0.0
            _, late = await asyncio.wait(tasks, timeout=left_s)
            for task in late:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
        await self.copies.close()

    @property
    def busy(self) -> bool:
        """Whether any delivery is queued, being handled or being settled."""
        return any(
            handling.waiting or handling.running or handling.settler.tasks for handling in self._handlings.values()
        )

    def stats(self) -> Stats:
        handlings = list(self._handlings.values())
        named: dict[str, HandlerStats] = {}
        for handling in handlings:
            name = handling.name
            while name in named:
                name += "'"
            named[name] = handling.stats
        return Stats(
            self._transport.connected,
            self.connections,
            self._transport.receive_maximum,
            self._transport.slots,
            self._transport.left,
            sum(handling.waiting for handling in handlings),
            sum(handling.running for handling in handlings),
            sum(len(handling.settler.tasks) for handling in handlings),
            self.copies.journaled,
            self.unrouted,
            named,
            self.copies.expired,
        )
