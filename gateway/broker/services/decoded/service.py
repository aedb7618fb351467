"""Switch the decoded topics on and off, and remove their leftover state."""

from typing import final

from gateway.broker.features.stream_port import StreamPort
from gateway.broker.services.base import Context, Service
from gateway.broker.services.decoded.publisher import (
    POSITION_KEY,
    POSTPONED_KEY,
    PREFIX_KEY,
    STREAM,
    Decoding,
    take_position,
)
from gateway.common.settings.table import Settings
from gateway.common.status.sparkplug import DecodedStatus


@final
class DecodedTopics(Service):
    def __init__(self, context: Context, settings: Settings) -> None:
        super().__init__(context, settings)
        self._position = take_position(context.rows)
        self._retained_below = context.rows.pop(PREFIX_KEY, b"").decode(errors="replace")
        self._decoding: Decoding | None = None

    def configure(self, settings: Settings) -> None:
        enabled = settings.decoded_enabled and settings.bridge_enabled
        self._clear_retained(settings.decoded_prefix if enabled and settings.decoded_retain else "")
        if not enabled:
            if self._decoding is not None:
                self._position = self._decoding.finish()
                self._decoding = None
            router, now = self.context.turn.router, self.context.turn.now()
            if router.port(StreamPort).retire(STREAM, now):
                self.context.keep(POSITION_KEY, None)
                self.context.keep(POSTPONED_KEY, None)
            return
        if self._decoding is None:
            self._decoding = Decoding(self.context, settings, self._position)
        self._decoding.configure(settings)
        if not self.context.held:
            self._decoding.start()

    def wake(self) -> None:
        if self._decoding is not None:
            self._decoding.stream.wake()

    def stop(self) -> None:
        if self._decoding is not None:
            self._decoding.stop()

    def status(self) -> DecodedStatus | None:
        return None if self._decoding is None else self._decoding.view()

    def _clear_retained(self, prefix: str) -> None:
        """Delete retained decoded values that are no longer updated and no longer protected by the ACL of their source
        topics.
        """
        if prefix == self._retained_below or (self.context.held and not prefix):
            return
        if self._retained_below:
            self.context.turn.router.port(StreamPort).clear_retained(self._retained_below + "/#")
        self._retained_below = prefix
        self.context.keep(PREFIX_KEY, prefix.encode() or None)
