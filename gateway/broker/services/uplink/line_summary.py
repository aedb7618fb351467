"""Tell a central gateway how this gateway is: with each heartbeat, and soon after its problems have changed."""

from typing import Final, final

from gateway import __version__
from gateway.broker.features.uplink.port import UplinkPort
from gateway.broker.services.uplink.link import Link
from gateway.broker.services.uplink.site import Site
from gateway.broker.services.uplink.summary_format import encoded
from gateway.common.problems.causes import root_causes
from gateway.common.settings.groups.uplink import UplinkRow
from gateway.common.status.health import OK, VERDICTS
from gateway.common.status.line_gateways import Summary
from gateway.common.util.masking import mask_urls

LOOK_MS: Final = 5_000  # as often as the alarms check


@final
class LineSummary:
    def __init__(self, site: Site) -> None:
        self._site, self._port = site, site.turn.router.port(UplinkPort)
        self._link: Link | None = None  # that has carried the last summary
        self._sent: tuple[object, ...] = ()  # what mattered in that summary
        self._look_at = self._repeat_at = 0

    def send_if_due(self, row: UplinkRow, link: Link, now: int) -> None:
        is_new_link = link is not self._link
        if (now < self._look_at and not is_new_link) or not self._port.takes_summary(row.name):
            return
        self._look_at = now + LOOK_MS
        summary = self._summary(row, now)
        essence = (summary["name"], summary["health"], summary["problem_count"], summary["queued"] > 0)
        if is_new_link or essence != self._sent or now >= self._repeat_at:
            self._link, self._sent, self._repeat_at = link, essence, now + row.heartbeat_ms
            self._port.send_summary(row.name, encoded(summary))

    def _summary(self, row: UplinkRow, now: int) -> Summary:
        """A problem's detail stays on this gateway, since it may quote a server or a device."""
        problems = [found for found in root_causes(self._site.problems()) if found.problem.level != OK]
        problems.sort(key=lambda found: VERDICTS.index(found.problem.level))
        queue = self._port.row(row.name, now)
        return {
            "name": self._site.name,
            "version": __version__,
            "health": problems[0].problem.level if problems else OK,
            "problems": [mask_urls(found.headline) for found in problems],
            "problem_count": len(problems),
            "queued": queue["queue_messages"] + queue["inflight"] if queue else 0,
        }
