"""Import the replay, and with it protobuf, only if one is configured."""

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any, Final, final

from gateway.net.connection import Turn
from gateway.settings.table import Settings
from gateway.util.log import Log

if TYPE_CHECKING:
    from gateway.services.replay.service import Replays

KEY: Final = "replay "


def stored_rows(rows: Iterable[tuple[str, bytes]]) -> dict[str, bytes]:
    """Pick the replays' rows from the bridge's table."""
    return {key: data for key, data in rows if key.startswith(KEY)}


@final
class LazyReplays:
    """A proxy for an optional ``Replays``. With ``held``, messages queue but nothing is sent until ``release()``."""

    def __init__(
        self, turn: Turn, log: Log, rows: dict[str, bytes], ask: Callable[[str], None],
        uplinks: Callable[[int], list[dict[str, Any]]], held: bool,
    ) -> None:  # fmt: skip
        self._turn, self._log, self._rows, self._ask, self._uplinks, self._held = turn, log, rows, ask, uplinks, held
        self._replays: Replays | None = None

    def configure(self, settings: Settings) -> None:
        if self._replays is None and (settings.sparkplug_uplinks or settings.primary_host_id):
            from gateway.services.replay.pump import Site
            from gateway.services.replay.service import Replays

            self._replays = Replays(Site(self._turn, self._log, self._ask), self._rows, self._uplinks)
            self._replays.held = self._held
        wanted = set() if self._replays is None else self._replays.configure(settings)
        streams, now = self._turn.router.streams, self._turn.now()
        for name in streams.names():
            ours = name == "host" or name.startswith("uplink/")
            if ours and name not in wanted and streams.retire(name, now) and self._replays is not None:
                self._replays.forget(name)
        for key in [key for key in self._rows if not streams.exists(key.split(" ")[1])]:
            del self._rows[key]
            self._turn.router.bridge.keep(key, None, now)

    def release(self) -> None:
        self._held = False
        if self._replays is not None:
            self._replays.held = False

    def wake(self) -> None:
        """Call when the core has news for its streams."""
        if self._replays is not None:
            self._replays.wake()

    def stop(self) -> None:
        if self._replays is not None:
            self._replays.stop()

    def rows(self) -> list[dict[str, Any]]:
        """Return the status of each replay."""
        return [] if self._replays is None else self._replays.rows()
