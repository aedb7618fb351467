"""A client's subscriptions, restored in each new session."""

import asyncio
from collections.abc import Iterator, Sequence
from typing import Final, final

from gateway.client.gmqtt_session import Session
from gateway.client.types import LostError, Peer, RefusedError, Subscription, named, unsupported_reason
from gateway.common.base.topics import check_filter
from gateway.mqtt import reasons
from gateway.mqtt.packets import V5

_RESPONSE_TIMEOUT_S: Final = 20.0
_FIXED_3: Final = 7  # fixed header and packet id
_FIXED_5: Final = 13  # and the properties: a subscription identifier
_SUBSCRIBED: Final = 3  # beside the name of a filter: its length and options
_UNSUBSCRIBED: Final = 2  # the same in an UNSUBSCRIBE, which has no options


@final
class Subscriptions:
    """Tracks requested and active subscriptions. ``where`` names the broker in errors."""

    def __init__(self, session: Session, where: str) -> None:
        self._session, self._where = session, where
        self._wanted: dict[str, Subscription] = {}
        self._active: set[str] = set()
        self._removed: set[str] = set()  # until the broker has confirmed that

    def forget(self) -> None:
        """Mark all subscriptions inactive after the session was lost."""
        self._active.clear()
        self._removed.clear()

    async def add(self, subscriptions: list[Subscription], peer: Peer) -> list[int]:
        """Subscribe and return the reason codes, or [] while offline. Raises LostError or RefusedError."""
        for subscription in subscriptions:
            self._wanted[subscription.filter] = subscription
            self._active.discard(subscription.filter)
            self._removed.discard(subscription.filter)
        return await self._subscribe(subscriptions, peer) if self._session.is_open else []

    async def restore(self, peer: Peer) -> None:
        """Send the changes that the broker has not confirmed. Raises LostError or RefusedError."""
        # An invalid or oversized filter would end every new connection.
        removed = [name for name in self._removed if check_filter(name, 0)]
        self._removed = {name for name in removed if not self._too_large(Subscription(name), peer)}
        await self._unsubscribe(sorted(self._removed), peer)
        missing = [subscription for name, subscription in self._wanted.items() if name not in self._active]
        if missing:
            await self._subscribe(missing, peer)

    async def remove(self, filters: Sequence[str], peer: Peer) -> None:
        """Unsubscribe. Raises LostError."""
        for name in filters:
            self._wanted.pop(name, None)
            self._active.discard(name)
            self._removed.add(name)
        if self._session.is_open:
            await self._unsubscribe(filters, peer)

    async def _unsubscribe(self, filters: Sequence[str], peer: Peer) -> None:
        """Send all parts at once, so that none can undo a later SUBSCRIBE."""
        gone = [Subscription(name) for name in filters]
        parts = split_filters(gone, self._fixed(), _UNSUBSCRIBED, peer.maximum_packet_bytes)
        answers = [self._session.forget([subscription.filter for subscription in part]) for part in parts]
        for answer in answers:
            await self._await_response(answer, "UNSUBSCRIBE")
        self._removed.difference_update(filters)

    async def _subscribe(self, subscriptions: list[Subscription], peer: Peer) -> list[int]:
        """Send one SUBSCRIBE per identifier, split if too large. Rejected filters are not requested again."""
        codes: dict[str, int] = {}
        groups: dict[int, list[Subscription]] = {}
        for subscription in subscriptions:
            codes[subscription.filter] = unsupported_reason(subscription, peer) or self._too_large(subscription, peer)
            if not codes[subscription.filter]:
                groups.setdefault(subscription.identifier, []).append(subscription)
        fixed, limit = self._fixed(), peer.maximum_packet_bytes
        parts = [part for group in groups.values() for part in split_filters(group, fixed, _SUBSCRIBED, limit)]
        answers = [(part, self._session.ask(part)) for part in parts]
        for group, answer in answers:
            for subscription, code in zip(group, await self._await_response(answer, "SUBSCRIBE"), strict=True):
                codes[subscription.filter] = code
        for subscription in subscriptions:
            if codes[subscription.filter] < 0x80:
                self._active.add(subscription.filter)
            else:
                self._wanted.pop(subscription.filter, None)
        for name, code in codes.items():
            if code >= 0x80:
                raise RefusedError(f"{self._where}: subscription to {name} refused ({named(code)})", code)
        return [codes[subscription.filter] for subscription in subscriptions]

    def _fixed(self) -> int:
        """Return the maximum packet overhead before the filters, in bytes."""
        return _FIXED_5 if self._session.version == V5 else _FIXED_3

    def _too_large(self, subscription: Subscription, peer: Peer) -> int:
        size = self._fixed() + _SUBSCRIBED + len(subscription.filter.encode())
        return reasons.PACKET_TOO_LARGE if 0 < peer.maximum_packet_bytes < size else reasons.SUCCESS

    async def _await_response(self, answer: asyncio.Future[Sequence[int]], what: str) -> Sequence[int]:
        await asyncio.wait({answer}, timeout=_RESPONSE_TIMEOUT_S)
        if not answer.done():
            self._session.note(0, f"no response to {what}")
            self._session.abort()
        if not answer.done() or answer.cancelled():
            raise LostError(f"{self._where}: no response to {what}")
        return answer.result()


def split_filters(
    subscriptions: Sequence[Subscription], fixed: int, beside: int, limit: int
) -> Iterator[list[Subscription]]:
    """Split filters into the fewest packets of at most ``limit`` bytes (0 = no limit).

    ``fixed`` is the overhead per packet, and ``beside`` is the overhead per filter.
    """
    part: list[Subscription] = []
    size = fixed
    for subscription in subscriptions:
        more = beside + len(subscription.filter.encode())
        if part and 0 < limit < size + more:
            yield part
            part, size = [], fixed
        part.append(subscription)
        size += more
    if part:
        yield part
