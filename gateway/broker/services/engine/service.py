"""Start the configured engine. While it is suspended or cannot be created, its messages queue locally."""

from typing import Final, final

from gateway.broker.features.engine_port import EnginePort
from gateway.broker.services.base import Context, Service
from gateway.broker.services.engine.base.protocol import EngineRefused
from gateway.broker.services.engine.driver import Driver
from gateway.common.base.destinations import ENGINE_ID
from gateway.common.settings.table import Settings
from gateway.common.status.engine import EngineStatus
from gateway.common.status.report import ENGINE

LOCAL: Final = "sqlite"
CREATED_KEY: Final = "engine created"


@final
class EngineService(Service):
    def __init__(self, context: Context, settings: Settings) -> None:
        super().__init__(context, settings)
        self._name = settings.application_log_engine
        self._driver: Driver | None = None
        self._refused = ""
        self._losses = 0
        self._created = context.take_rows(CREATED_KEY).get(CREATED_KEY, b"").decode(errors="replace")
        if self._created and self._name == LOCAL:
            context.keep(CREATED_KEY, None)
        context.turn.router.port(EnginePort).configure(
            self._name != LOCAL, settings.application_log_capture, context.turn.now()
        )

    def configure(self, settings: Settings) -> None:
        if self._name == LOCAL or self._driver is not None or self._refused or self.context.held:
            return
        try:
            self._driver = Driver(settings, self.context.turn, self.context.log)
        except EngineRefused as e:
            self._refused = str(e)
            self.context.log.error(self._refused)
        else:
            self._driver.start()

    def run(self) -> None:
        if self._driver is not None:
            self._driver.run()
            self._record_losses(self._driver.losses(), self._driver.log_created())

    def _record_losses(self, losses: int, created: str) -> None:
        """Record a gap when the engine has deleted unread messages. It does not tell which.

        A log with another creation time was lost, perhaps while the gateway was stopped.
        """
        replaced = bool(created and self._created) and created != self._created
        if (losses > self._losses or replaced) and self.context.recorder is not None:
            self.context.recorder.may_have_missed(ENGINE_ID, "", ENGINE, 0)
        if created and created != self._created:
            self._created = created
            self.context.keep(CREATED_KEY, created.encode())
        self._losses = losses

    async def finish(self) -> None:
        if self._driver is not None:
            await self._driver.stop()

    def status(self) -> EngineStatus:
        now = self.context.turn.now()
        if self._driver is not None:
            return self._driver.view(now)
        if self._name == LOCAL:
            return {"name": "sqlite"}
        row = self.context.turn.router.port(EnginePort).row(now)
        return {
            "name": self._name,
            "state": "refused" if self._refused else "down",
            "since_s": 0,
            "error": self._refused or "safe mode, or a disk that cannot be written",
            "waiting": row["queue_messages"] if row else 0,
            "waiting_bytes": row["queue_bytes"] if row else 0,
            "in_flight": row["inflight"] if row else 0,
            "log": {},
            "dead_letters": 0,
            "applications": [],
        }
