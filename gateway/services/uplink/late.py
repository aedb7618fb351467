"""Import the uplink code only if an uplink is configured, to save RAM."""

from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, final

from gateway.net.connection import Turn
from gateway.net.control import CommandError
from gateway.services.uplink import orphans
from gateway.settings.uplink import UplinkRow
from gateway.util.log import Log

if TYPE_CHECKING:
    from gateway.services.uplink.uplinks import Uplinks


@final
class LazyUplinks:
    """A proxy for an optional ``Uplinks``. With ``held``, messages queue but nothing connects until ``release()``."""

    def __init__(self, turn: Turn, log: Log, folder: Path, held: bool = False) -> None:
        self._turn, self._log, self._folder, self._held = turn, log, folder, held
        self._uplinks: Uplinks | None = None

    def configure(self, rows: Sequence[UplinkRow], now: int) -> None:
        if rows and self._uplinks is None:
            from gateway.services.uplink.uplinks import Uplinks

            self._uplinks = Uplinks(self._turn, self._log, self._folder, self._held)
        if self._uplinks is not None:
            self._uplinks.configure(rows, now)
        else:
            self._turn.router.uplinks.configure([], "", 0, now)  # deactivate the previous run's uplinks

    def release(self) -> None:
        """Allow the uplinks to connect."""
        self._held = False
        if self._uplinks is not None:
            self._uplinks.release()

    def run(self) -> None:
        """Call after each event-loop iteration."""
        if self._uplinks is not None:
            self._uplinks.run()

    def stop(self) -> None:
        if self._uplinks is not None:
            self._uplinks.stop()

    def rows(self, now: int) -> list[dict[str, Any]]:
        """Return the rows of ``forebay uplink list``."""
        configured = [] if self._uplinks is None else self._uplinks.rows(now)
        return configured + orphans.rows(self._turn.router.uplinks, now)

    def command(self, name: str, uplink: object, to: object = None) -> Any:
        """Handle ``uplink_pause``, ``uplink_resume``, ``uplink_rename`` and ``uplink_move``. Raises CommandError."""
        if self._uplinks is None:
            raise CommandError("no uplink is configured")
        if name == "uplink_rename":
            return self._uplinks.expect_rename(uplink, str(to))
        if name != "uplink_move":
            return self._uplinks.command(name, uplink)
        if refusal := self._turn.router.queue_editor.move(str(uplink), str(to), self._turn.now()):
            raise CommandError(refusal)
        return self._turn.touch()
