"""The broker connection of a consumer, for its handlers and retry copies."""

import asyncio
import logging
from collections.abc import Sequence
from typing import Final, final

from gateway.client import Client, LostError, RefusedError, Subscription
from gateway.consumer.declaration import Subscription as Wanted
from gateway.consumer.dispatch import Dispatcher
from gateway.consumer.message import Outgoing
from gateway.consumer.source import DeclarationError

OFFER: Final = ("forebay-delayed", "1")
"""A user property of CONNACK: this broker has ``$delayed``."""

_log = logging.getLogger("forebay.consumer")


@final
class BrokerTransport:
    """The transport of one client, whose session the broker keeps for ``expiry_s`` seconds.

    Call ``attach`` first.
    """

    def __init__(self, receive_maximum: int, expiry_s: int) -> None:
        self._receive_maximum, self._expiry_s = receive_maximum, expiry_s
        self._subscribed = False
        self._client: Client
        self._dispatcher: Dispatcher

    def attach(self, client: Client, dispatcher: Dispatcher) -> None:
        self._client, self._dispatcher = client, dispatcher

    @property
    def connected(self) -> bool:
        return self._subscribed and self._client.connected.is_set()

    @property
    def receive_maximum(self) -> int:
        return self._receive_maximum

    @property
    def slots(self) -> int:
        return self._client.unsettled + self._client.left

    @property
    def left(self) -> int:
        return self._client.left

    async def publish(self, message: Outgoing) -> int:
        try:
            return await self._client.publish(message.topic, message.payload, message.qos, False, message.properties)
        except RefusedError as error:
            return error.code

    def on_connected(self, session_present: bool) -> None:
        peer = self._client.peer
        try:
            self._dispatcher.on_connected(session_present, peer.identifiers, OFFER in peer.user_properties)
        except DeclarationError as error:
            self._dispatcher.fail(error)
            return
        _log.info(
            "connected to %s%s",
            self._client.where,
            ", session resumed" if session_present else "",
            extra={"client_id": self._client.client_id, "session_present": session_present},
        )
        self._warn_about_session(session_present)

    def _warn_about_session(self, is_present: bool) -> None:
        """Warn if the session cannot queue messages, because that loss is otherwise silent."""
        about = {"client_id": self._client.client_id}
        if self._subscribed and self._expiry_s and not is_present:
            _log.warning("the broker no longer has the session; its queued messages are lost", extra=about)
        granted_s = self._client.peer.session_expiry_s
        if 0 <= granted_s < self._expiry_s:
            _log.warning(
                "the broker set the session expiry to %d s instead of %d s", granted_s, self._expiry_s, extra=about
            )

    def on_lost(self, reason: str) -> None:
        _log.warning("%s", reason, extra={"client_id": self._client.client_id})

    async def subscribe(self, wanted: Sequence[Wanted]) -> None:
        """Subscribe. If the connection breaks meanwhile, the subscription is repeated after the reconnect. Raises
        RefusedError.
        """
        tell_apart = self._client.peer.identifiers
        asked = [
            Subscription(
                subscription.wire_filter,
                subscription.qos,
                subscription.identifier if tell_apart else 0,
                retain_handling=1,
            )
            for subscription in wanted
        ]
        try:
            granted = await self._client.subscribe(asked)
        except LostError:
            granted = []
        self._subscribed = True
        for subscription, qos in zip(asked, granted, strict=False):
            if qos < subscription.qos:
                _log.warning(
                    "%s: the broker grants QoS %d instead of %d",
                    subscription.filter,
                    qos,
                    subscription.qos,
                    extra={"filter": subscription.filter, "qos": qos},
                )


async def first(*what: asyncio.Task[None] | asyncio.Event) -> None:
    """Wait until the first of the given awaitables completes."""
    tasks = [
        asyncio.ensure_future(awaited.wait()) if isinstance(awaited, asyncio.Event) else awaited for awaited in what
    ]
    try:
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for task, awaited in zip(tasks, what, strict=True):
            if isinstance(awaited, asyncio.Event):
                task.cancel()
