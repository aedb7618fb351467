"""Choose the births that a host needs before it can decode a live or historical message of a node.

A host decodes aliases with the last births that it got. Historical data is therefore rewritten for the current births
(``adopt``) or, failing that, preceded by the births of its time (``prepare``). An NBIRTH replaces all DBIRTHs at the
host, so the devices must be born again after each one.

A ``device`` of None is the node itself, births of equal ``shape`` define the same metrics, and ``now`` is UTC ms.
"""

from collections.abc import Callable
from typing import final

from sparkplug._cache.last_values import NodeCache
from sparkplug._metrics.birth import Birth
from sparkplug._metrics.merge import mark_historical
from sparkplug._replay.outbound_session import OutboundSession
from sparkplug.sparkplug_b_pb2 import Payload as Pb


@final
class BirthSelector:
    """Selects the births for one session. ``too_large`` is called for a birth that cannot be sent."""

    def __init__(
        self, cache: NodeCache, outbound: OutboundSession, too_large: Callable[[str | None, Birth], None]
    ) -> None:
        self.outbound = outbound
        self.live = False  # the host has the current births, and gets new values at once
        self.sent_birth_offsets: set[int] = set()  # the values of these births must not be sent again as history
        self._cache = cache
        self._too_large = too_large
        self._born_for_history: set[str] = set()  # dead devices that a live session has announced for their history

    def expect_live_birth(self) -> None:
        """Go live without sending births, because the node's own NBIRTH is its next message."""
        self.live = True

    def suspend(self) -> None:
        """Stop being live until ``show_current``."""
        self.live = False

    def forget_sent_births(self) -> None:
        """Let the values of all births be sent again, since the host may have missed them."""
        self.sent_birth_offsets.clear()

    def prune(self, delivered_offset: int) -> None:
        """Forget the sent births that no rewind can reach."""
        self.sent_birth_offsets = {offset for offset in self.sent_birth_offsets if offset > delivered_offset}

    def show_current(self, now: int) -> None:
        """Send the current births of the node and its live devices."""
        self._report_deaths(now)
        self.live = True
        self.add_current(None, now)
        for device, source in self._cache.sources.items():
            if device is not None and source.alive:
                self.add_current(device, now)

    def add_current(self, device: str | None, now: int) -> None:
        """Send one birth from the cache."""
        values = self._cache.sources[device].values
        if device is None:
            self._born_for_history.clear()
        if not values.updated:
            self.sent_birth_offsets.add(values.birth.offset)
        self._birth(device, values.birth, values.message(), now)

    def show_past(self, offset: int, now: int, known: dict[str | None, Birth] | None = None) -> None:
        """Send the births that applied at an offset, with historical values. ``known`` overrides the cache."""
        births = {
            device: source.at_cursor(offset) or source.epochs[0].birth or source.epoch
            for device, source in self._cache.sources.items()
            if device is None or source.alive or source.last >= offset
        }
        known = known or {}
        self._restart_for_history(known.get(None) or births[None], now)
        for device, birth in {**known, **births, **known}.items():  # the known ones go first, and prevail
            if device is not None and self.outbound.can_add(device, birth):
                self._add_past(device, birth, now)

    def adopt(self, device: str | None, birth: Birth, message: Pb | None) -> Birth | None:
        """Rewrite history in place for the current birth, so that the session can stay live. Return the birth that
        defines it now, or None if it needs ``prepare``.
        """
        if not (self.live and self.is_current(device)):
            return None
        current = self._cache.sources[device].values.birth
        if message is None or current.shape == birth.shape:
            return birth
        if birth.templates and not current.extends(birth):
            return None
        adopted = Pb()
        adopted.CopyFrom(message)
        if current.adopt(adopted, birth):
            return None
        message.CopyFrom(adopted)
        return current

    def prepare(self, device: str | None, birth: Birth, node: Birth, offset: int, now: int) -> None:
        """Send the births needed to decode a historical message; ``node`` is the NBIRTH that applied to it. This can
        end the live session.
        """
        outbound = self.outbound
        if device is None:
            if not outbound.knows(None, birth):
                self._restart_for_history(birth, now)  # the births of its devices follow in the history
            return
        if outbound.knows(None, node):
            if outbound.knows(device, birth):
                return
            if self.live and not self._cache.sources[device].alive and not outbound.can_add(device, birth):
                self.show_current(now)
            if outbound.can_add(device, birth) and not (self.live and self._cache.sources[device].alive):
                self._add_past(device, birth, now)
                if self.live:
                    self._born_for_history.add(device)
                return
            if birth.offset == offset and not self.live:
                # The other devices may be about to change too, so each is born with its next message.
                self._restart_for_history(node, now)
                self._add_past(device, birth, now)
                return
        self.show_past(offset, now, {None: node, device: birth})

    def device_born(self, device: str, now: int) -> None:
        """Announce a device's new birth in a live session."""
        if self.outbound.can_add(device, self._cache.sources[device].values.birth):
            self.add_current(device, now)
        else:
            self._born_for_history.discard(device)
            self.show_current(now)

    def is_borrowed(self, device: str) -> bool:
        """Tell whether a device is dead, and is online at the host only until its history has been sent."""
        return device in self._born_for_history

    def is_current(self, device: str | None) -> bool:
        """Tell whether a source is alive, and the host's names and aliases for it are the current ones."""
        source = self._cache.sources.get(device)
        return source is not None and source.alive and self.outbound.knows(device, source.values.birth)

    def history_sent(self, position: int, now: int) -> None:
        """Send deaths for the devices whose births were sent only for the history up to a position."""
        for device in list(self._born_for_history):
            source = self._cache.sources.get(device)
            if source is None or source.last <= position:
                self._born_for_history.discard(device)
                self.outbound.death(device, (source and source.died_at) or now)

    def _restart_for_history(self, node: Birth, now: int) -> None:
        self._report_deaths(now)
        self.live = False
        self._born_for_history.clear()
        self._add_past(None, node, now)

    def _add_past(self, device: str | None, birth: Birth, now: int) -> None:
        message = birth.message()
        mark_historical(metric for metric in message.metrics if not metric.template_value.is_definition)
        self.sent_birth_offsets.add(birth.offset)
        self._birth(device, birth, message, (self.outbound.keep_timestamps and birth.at) or now)

    def _birth(self, device: str | None, birth: Birth, message: Pb, now: int) -> None:
        if not self.outbound.birth(device, birth, message, now):
            self._too_large(device, birth)

    def _report_deaths(self, now: int) -> None:
        """Report device deaths before an NBIRTH. Otherwise a host may still show a device without a new DBIRTH as
        online.
        """
        for device in list(self.outbound.announced):
            source = self._cache.sources.get(device)
            if device is not None and (source is None or not source.alive):
                self.outbound.death(device, (source and source.died_at) or now)
