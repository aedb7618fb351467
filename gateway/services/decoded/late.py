"""Import the decoder, and with it protobuf, only if decoded topics are enabled."""

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any, final

from gateway.net.connection import Turn
from gateway.services.decoded.keys import POSITION_KEY, PREFIX_KEY, STREAM
from gateway.settings.table import Settings
from gateway.util.log import Log

if TYPE_CHECKING:
    from gateway.services.decoded.service import Decoding


def decoded_rows(rows: Iterable[tuple[str, bytes]]) -> dict[str, bytes]:
    return {key: data for key, data in rows if key in (POSITION_KEY, PREFIX_KEY)}


@final
class LazyDecoding:
    """A proxy for an optional ``Decoding``. With ``held``, messages queue but are not decoded until ``release()``."""

    def __init__(self, turn: Turn, log: Log, rows: dict[str, bytes], ask: Callable[[str], None], held: bool) -> None:
        self._turn, self._log, self._ask, self._held = turn, log, ask, held
        position = rows.get(POSITION_KEY, b"")
        self._position = int(position) if position.isdigit() else 0
        self._retained_below = rows.get(PREFIX_KEY, b"").decode(errors="replace")
        self._decoding: Decoding | None = None

    def configure(self, settings: Settings) -> None:
        enabled = settings.decoded_enabled and settings.bridge_enabled
        self._clear_retained(settings.decoded_prefix if enabled and settings.decoded_retain else "")
        if not enabled:
            if self._decoding is not None:
                self._position = self._decoding.finish()
                self._decoding = None
            self._turn.router.streams.retire(STREAM, self._turn.now())
            return
        if self._decoding is None:
            from gateway.services.decoded.service import Decoding
            from gateway.services.replay.pump import Site

            self._decoding = Decoding(Site(self._turn, self._log, self._ask), settings, self._position)
        self._decoding.configure(settings)
        if not self._held:
            self._decoding.start()

    def release(self) -> None:
        self._held = False
        if self._decoding is not None:
            self._decoding.start()

    def wake(self) -> None:
        """Call when the core has news for its streams."""
        if self._decoding is not None:
            self._decoding.stream.wake()

    def stop(self) -> None:
        if self._decoding is not None:
            self._decoding.stop()

    def view(self) -> dict[str, Any] | None:
        return None if self._decoding is None else self._decoding.view()

    def _clear_retained(self, prefix: str) -> None:
        """Delete retained values that are no longer updated, nor protected by the ACL of their sources."""
        if prefix == self._retained_below or (self._held and not prefix):
            return
        router, now = self._turn.router, self._turn.now()
        if self._retained_below:
            router.streams.clear_retained(self._retained_below + "/#")
        self._retained_below = prefix
        router.bridge.keep(PREFIX_KEY, prefix.encode() or None, now)
