"""Tell the watch the site's time zone, which the core cannot find itself. A time without a zone is often in it."""

import time
from typing import Final, final

from gateway.broker.features.conversion.port import ConversionPort
from gateway.broker.services.base import Context, Service
from gateway.common.settings.table import Settings

_ZONE_CHECK_MS: Final = 60_000


@final
class SiteZone(Service):
    def __init__(self, context: Context, settings: Settings) -> None:
        super().__init__(context, settings)
        self._port = context.turn.router.port(ConversionPort)
        self._zone_checked = 0
        self._check_zone(context.turn.now())

    def run(self) -> None:
        now = self.context.turn.now()
        if now - self._zone_checked > _ZONE_CHECK_MS:
            self._check_zone(now)

    def _check_zone(self, now: int) -> None:
        """The offset changes with daylight saving time."""
        self._zone_checked = now
        self._port.watch.dating.site_offset = 1000 * time.localtime().tm_gmtoff
