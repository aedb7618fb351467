"""Build the status reports for the CLI, the metrics and the web UI."""

import os
from collections.abc import Callable
from typing import Any, Final, final

import gateway.core.router
from gateway import __version__
from gateway.core.router import Router
from gateway.services.nodes.bridge import Bridge
from gateway.store.driver import StoreDriver
from gateway.store.read_only import ReadOnlyStore
from gateway.store.sqlite import Store
from gateway.store.stats import BOUNDS_MS, StoreStats
from gateway.system.clock import ntp_synchronised
from gateway.util.log import Log
from gateway.util.masking import mask_urls_in

SESSIONS_MAX: Final = 1000  # in one report


@final
class Reporter:
    """All methods run on the event loop; ``now`` is gateway time in ms."""

    def __init__(
        self, router: Router, bridge: Bridge, store: Store | ReadOnlyStore, pump: StoreDriver, log: Log,
        listeners: Callable[[], list[str]], uplinks: Callable[[int], list[dict[str, Any]]],
        engine: Callable[[int], dict[str, Any]],
        wear: Callable[[int], dict[str, Any]], safe_mode: Callable[[], dict[str, Any] | None],
        certificates: Callable[[], list[dict[str, Any]]], board: str,
        frozen: str, now: int, replays: Callable[[], list[dict[str, Any]]] = list,
        decoded: Callable[[], dict[str, Any] | None] = lambda: None, faults: Callable[[], dict[str, Any]] = dict,
    ) -> None:  # fmt: skip
        self._router = router
        self._bridge = bridge
        self._store = store
        self._pump = pump
        self._log = log
        self._listeners = listeners
        self._uplinks: Callable[[int], list[dict[str, Any]]] = lambda now: mask_urls_in(uplinks(now))
        self._replays: Callable[[], list[dict[str, Any]]] = lambda: mask_urls_in(replays())
        self._decoded = decoded
        self._faults = faults
        self._wear = wear
        self._safe_mode = safe_mode
        self._certificates = certificates
        self._board = board
        self._frozen = frozen
        self._engine = engine
        self._started_ms = now
        loaded = router.status(now)
        self._before = {"counters": loaded["counters"], "drops": loaded["drops"], "sparkplug": bridge.totals()}

    def status(self, now: int) -> dict[str, Any]:
        """Return the data of ``forebay status``."""
        return self._status(now, self._store.stats())

    def brief(self, now: int) -> dict[str, Any]:
        """Return the status without the totals over all sessions, for the periodic alarm check."""
        return self._status(now, self._store.stats(), True)

    def report(self, now: int, sessions: int, log_after: int) -> dict[str, Any]:
        """Return the extended status, which is polled every second.

        ``before`` has the counters at process start, so that differences stay correct after a crash lost counts.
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

    def uplinks(self, now: int) -> list[dict[str, Any]]:
        """Return the rows of ``forebay uplink list``, each with the status of its Sparkplug replay or None."""
        replays = {row["uplink"]: row for row in self._replays()}
        return [{**row, "sparkplug": replays.get(row["name"])} for row in self._uplinks(now)]

    def _status(self, now: int, stats: StoreStats, brief: bool = False) -> dict[str, Any]:
        status = self._router.status(now, brief)
        store = status["store"]
        assert isinstance(store, dict)
        store["free_bytes"] = stats.free_bytes
        store["file_bytes"] = stats.file_bytes
        store["old_copies"] = [{"name": name, "bytes": size} for name, size in stats.old_copies.items()]
        store["start_damage"] = stats.start_damage
        store["commits"] = stats.commits
        store["failed_commits"] = stats.failed_commits
        store["bytes_written"] = stats.bytes_written
        store["damaged"] = stats.damaged
        store["commit_ms_p50"] = stats.p50_commit_ms
        store["commit_ms_p99"] = stats.p99_commit_ms
        store["commit_ms_max"] = stats.max_commit_ms
        store["pacing"] = self._pump.pacer.report(now)
        store["error"] = store["error"] or stats.last_error or None
        return {
            **status,
            **self._faults(),
            "uplinks": self._uplinks(now),
            "replays": self._replays(),
            "board": self._board,
            "wear": self._wear(now),
            "safe_mode": self._safe_mode(),
            "certificates": self._certificates(),
            "read_only": self._frozen or None,
            "engine": mask_urls_in(self._engine(now)),
            "decoded": self._decoded(),
            "version": __version__,
            "compiled": compiled(),
            "uptime_s": (now - self._started_ms) // 1000,
            "listeners": self._listeners(),
            "exact": self._pump.exact,
            "clock": {"gateway_ms": now, "synchronised": ntp_synchronised()},
        }


def compiled() -> bool:
    """Return whether the core is compiled; a failed build silently leaves it interpreted."""
    return not (gateway.core.router.__file__ or "").endswith(".py")
