"""Build the status reports for the CLI, the metrics and the web UI."""

import os
from collections.abc import Callable
from typing import Final, cast, final

import gateway.broker.core.router
from gateway import __version__
from gateway.broker.features.outcome_port import OutcomePort
from gateway.broker.server.first_limit import LimitForecast
from gateway.broker.services.nodes.bridge import Bridge
from gateway.broker.services.registry import Services
from gateway.broker.store.driver import StoreDriver
from gateway.broker.store.read_only import ReadOnlyStore
from gateway.broker.store.sqlite import Store
from gateway.broker.store.stats import BOUNDS_MS, StoreStats
from gateway.common.status.broker import BrokerStatus, Report, ServicesStatus, StartCounters, Status
from gateway.common.status.process import ProcessStatus
from gateway.common.status.sparkplug import ReplayRow
from gateway.common.status.store import StoreStatus
from gateway.common.status.uplinks import ListedUplink, UplinkStatus
from gateway.common.system.clock import ntp_synchronised
from gateway.common.util.masking import mask_urls_in

SESSIONS_MAX: Final = 1000  # in one report


@final
class Reporter:
    """Builds status reports on the event loop. ``now`` is monotonic time in ms. ``own`` returns the broker process's
    own keys.
    """

    def __init__(
        self,
        services: Services,
        bridge: Bridge,
        store: Store | ReadOnlyStore,
        driver: StoreDriver,
        own: Callable[[int], ProcessStatus],
    ) -> None:
        router, now = services.context.turn.router, services.context.turn.now()
        self._router, self._log = router, services.context.log
        self._services, self._bridge, self._store, self._driver, self._own = services, bridge, store, driver, own
        self._started_ms = now
        self._forecast = LimitForecast(router.port(OutcomePort))
        loaded = router.status(now)
        self._before: StartCounters = {
            "counters": loaded["counters"],
            "drops": loaded["drops"],
            "sparkplug": bridge.totals(),
        }

    def status(self, now: int) -> Status:
        """Return the data of ``forebay status``."""
        return self._status(now, self._store.stats())

    def brief(self, now: int) -> Status:
        """Return the status without the totals over all sessions, for the periodic alarm check."""
        return self._status(now, self._store.stats(), True)

    def for_doctor(self, now: int) -> Status:
        """Return the brief status with all of the store. Each health survey asks for it."""
        status = self.brief(now)
        status["store"] = {**status["store"], **self._router.store_details(now)}
        return status

    def report(self, now: int, sessions: int, log_after: int) -> Report:
        """Return the extended status, which is polled every second.

        ``sessions`` limits the list, longest queues first. ``log`` has the lines numbered above ``log_after``.
        """
        stats = self._store.stats()
        return {
            "status": self._status(now, stats),
            "before": self._before,
            "pid": os.getpid(),
            "commit_ms": {"bounds": BOUNDS_MS, "counts": stats.commit_ms_counts, "sum": stats.commit_ms_sum},
            "sparkplug": self._bridge.totals(),
            "sessions": self._router.longest(min(sessions, SESSIONS_MAX), now),
            "log": self._log.after(log_after),
        }

    def uplinks(self) -> list[ListedUplink]:
        """Return the rows of ``forebay uplink list``, each with the status of its Sparkplug replay or None."""
        replays: dict[str | None, ReplayRow] = {row["uplink"]: row for row in self._services.status_of("replays")}
        uplinks: list[UplinkStatus] = self._services.status_of("uplinks")
        rows: list[ListedUplink] = [{**row, "sparkplug": replays.get(row["name"])} for row in uplinks]
        return list(mask_urls_in(rows))

    def _status(self, now: int, stats: StoreStats, brief: bool = False) -> Status:
        status = self._router.status(now, brief)
        store: StoreStatus = {
            **status["store"],
            "free_bytes": stats.free_bytes,
            "file_bytes": stats.file_bytes,
            "file_system": stats.file_system,
            "old_copies": [{"name": name, "bytes": size} for name, size in stats.old_copies.items()],
            "start_damage": stats.start_damage,
            "commits": stats.commits,
            "failed_commits": stats.failed_commits,
            "bytes_written": stats.bytes_written,
            "damaged": stats.damaged,
            "commit_ms_p50": stats.p50_commit_ms,
            "commit_ms_p99": stats.p99_commit_ms,
            "commit_ms_max": stats.max_commit_ms,
            "pacing": self._driver.pacer.report(now),
            "error": status["store"]["error"] or stats.last_error or None,
        }
        services: ServicesStatus = mask_urls_in(self._services.status())
        found: BrokerStatus = {
            **status,
            "store": store,
            "first_limit": self._forecast.first_limit(store["lasts_s"], now),
            **self._own(now),
            **services,
            "version": __version__,
            "compiled": compiled(),
            "sparkplug_qos": self._bridge.upgrades.status(),
            "nodes_without_birth": self._bridge.owing_births(now),
            "uptime_s": (now - self._started_ms) // 1000,
            "exact": self._driver.exact,
            "clock": {"gateway_ms": now, "synchronised": ntp_synchronised()},
        }
        return cast(Status, found)


def compiled() -> bool:
    """Return whether the core is compiled; a failed build silently leaves it interpreted."""
    return not (gateway.broker.core.router.__file__ or "").endswith(".py")
