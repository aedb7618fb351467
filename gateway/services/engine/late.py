"""Import the engine code only if an engine is configured, to save RAM."""

from typing import TYPE_CHECKING, Any, Final, final

from gateway.net.connection import Turn
from gateway.services.engine.base.protocol import EngineRefused
from gateway.settings.table import Settings
from gateway.util.log import Log

if TYPE_CHECKING:
    from gateway.services.engine.driver import Driver

HERE: Final = "sqlite"


@final
class LazyEngine:
    """A proxy for an optional ``Driver``. With ``held``, messages queue locally until ``release()``."""

    def __init__(self, turn: Turn, log: Log, settings: Settings, held: bool = False) -> None:
        on = settings.application_log_engine != HERE
        self._name = settings.application_log_engine
        self._turn, self._log, self._settings = turn, log, settings
        self._driver: Driver | None = None
        self._refused = ""
        turn.router.engine.configure(on, settings.application_log_capture, turn.now())
        if not held:
            self.release()

    def release(self) -> None:
        """Connect, and replay the application events so far.

        If the engine cannot be created, for example because a package is missing, messages keep queueing locally.
        """
        if self._name != HERE and self._driver is None:
            try:
                self._driver = _driver(self._settings, self._turn, self._log)
            except EngineRefused as e:
                self._refused = str(e)
                self._log.error(self._refused)

    def run(self) -> None:
        """Call after each event-loop iteration."""
        if self._driver is not None:
            self._driver.run()

    async def stop(self) -> None:
        if self._driver is not None:
            await self._driver.stop()

    def view(self, now: int) -> dict[str, Any]:
        """Return the engine section of ``forebay status``."""
        if self._driver is not None:
            return self._driver.view(now)
        if self._name == HERE:
            return {"name": HERE}
        return idle(self._name, self._turn.router.engine.row(now) or {}, self._refused)


def idle(name: str, row: dict[str, Any], refused: str) -> dict[str, Any]:
    """Return the status of an engine that has not been started."""
    return {
        "name": name,
        "state": "refused" if refused else "down",
        "since_s": 0,
        "error": refused or "safe mode, or a disk that cannot be written",
        "waiting": row.get("queue_messages", 0),
        "waiting_bytes": row.get("queue_bytes", 0),
        "in_flight": row.get("inflight", 0),
        "log": {},
        "dead_letters": 0,
        "applications": [],
    }


def _driver(settings: Settings, turn: Turn, log: Log) -> "Driver":
    from gateway.services.engine.driver import Driver

    driver = Driver(settings, turn, log)
    driver.start()
    return driver
