"""Scale down the limits of what fills up with age, and count how often each has wrapped."""

import contextlib
import importlib
import inspect
import sys
from typing import Final, NamedTuple, final
from unittest import mock

QUOTA_BYTES: Final = 1 << 20
DAY_MS: Final = 86_400_000
WRAPS_MIN: Final = 3


class Limit(NamedTuple):
    constant: str  # below ``gateway``
    size: int
    hits_per_wrap: int = 1  # if reaching it frees only a part, such as the oldest entry


def _entries(constant: str, size: int) -> Limit:
    return Limit(constant, size, size)


LIMITS: Final = (
    Limit("broker.core.client.declared_queue.CACHED_TOPICS_MAX", 6),
    _entries("broker.core.model.client_history.CLIENTS_MAX", 16),
    _entries("broker.core.model.client_history.NAMES_MAX", 16),
    _entries("broker.core.model.refusals.ENTRIES_MAX", 3),
    _entries("broker.core.model.presence.SOURCES_MAX", 200),
    _entries("broker.net.throttle.KEYS_MAX", 4),
    Limit("broker.features.conversion.metric_naming.DEFINITIONS_BYTES_MAX", 8000, 3),
    Limit("broker.features.conversion.metric_naming.METRIC_KEYS_BYTES_MAX", 3000, 3),
    Limit("broker.features.conversion.metric_naming.PASSED_BYTES_MAX", 8000, 4),
    Limit("broker.core.log.segments.ROW_CACHE_BYTES", 2000, 4),
    Limit("broker.core.sparkplug.births.SUPERSEDED_BYTES_MAX", 400),
    Limit("broker.history.file_reader.BIRTH_CACHE_BYTES", 600),
    _entries("broker.history.file_writer.BIRTHS_MAX", 2),
    _entries("broker.net.admission.KNOWN_MAX", 4),
    _entries("broker.services.machine_watch.known_topics.TOPICS_MAX", 10),
    Limit("broker.services.machine_watch.known_topics.FORGET_MS", 56 * DAY_MS, 10),
    Limit("broker.services.machine_watch.takers.ANSWERS_MAX", 16),
    Limit("broker.report.closures.BYTES_MAX", 1500, 4),
    Limit("broker.store.db.journal.FILE_BYTES", 128 << 10),
    Limit("common.installation.audit_log.FILE_BYTES_MAX", 1500, 5),
    Limit("values.forms.CACHED_CHARS_MAX", 1000),
    Limit("values.recent.ALL_BYTES_MAX", 8000, 32),
    Limit("values.recent.EARLIER_BYTES_MAX", 1000, 4),
    Limit("values.roles.CACHED_KEYS_MAX", 24),
    _entries("values.samples.SAMPLES_MAX", 16),
    Limit("values.shared_readings.WORK_MAX", 100),
    _entries("values.ties.memory.SERIES_MAX", 100),
    Limit("values.ties.memory.READINGS_MAX", 120, 4),
    _entries("connectors.outputs.expected.SAMPLES_MAX", 10),
    _entries("connectors.outputs.expected.RESENDS_MAX", 3),
)
# The gateway calculates with these or cuts lists at them, or a year with restarts seldom reaches them.
UNCOUNTED: Final = {
    "broker.core.model.arrival_clock.ENTRIES_MAX": 2,
    "broker.core.model.recent_publishes.BYTES_MAX": 8000,
    "broker.core.model.recent_publishes.CLIENTS_MAX": 16,
    "broker.core.model.sparkplug_nodes.NODES_MAX": 10,
    "broker.core.routing.route_cache.CACHE_BYTES_MAX": 12_000,
    "broker.server.load_watch.DAY_MINUTES": 120,
    "broker.services.machine_watch.clients.IDS_MAX": 32,
    "broker.services.machine_watch.known_topics.RETIRED_MAX": 3,
    "broker.services.alarms.value_marks.SAVED_MAX": 100,
    "broker.services.backlog.backlog_log.EVENTS_MAX": 2,
    "broker.services.backlog.service.GROWTH_BYTES": 1000,
    "broker.services.nodes.facts.LOSS_WINDOWS_MAX": 5,
    "broker.services.outputs.repair.MOMENTS_MAX": 64,
    "broker.report.archive.MERGED_ENTRIES_MAX": 100,
    "broker.report.destinations.FORMER_MAX": 2,
    "broker.report.ledger_writer.KEEP_MS": 35 * DAY_MS,
    "broker.report.state.ERRORS_MAX": 2,
    "broker.services.resend.service.RESULTS_MAX": 3,
    "broker.store.committer._SPAN_ROWS": 16,
    "common.changes.records.RECORDS_MAX": 5,
    "common.installation.audit_log.DELETED_MAX": 3,
    "values.plans.cache.SWEEP_MESSAGES": 200,
    "values.samples.SAMPLE_BYTES_MAX": 2048,
    "values.ties.undecided.REMEMBERED_MAX": 40,
    "values.ties.undecided.SERIES_MAX": 100,
    "values.watch.topics.BYTES_MAX": 60_000,
    "common.util.log.RECENT_LINES": 50,
}


@final
class _Counting(int):
    """A limit that counts the comparisons in which a size has reached it. Python asks it first, also on the right."""

    hits = 0

    def _note(self, is_reached: bool) -> bool:
        self.hits += is_reached
        return is_reached

    def __lt__(self, size: int) -> bool:
        return self._note(size > int(self))

    def __le__(self, size: int) -> bool:
        return self._note(size >= int(self))

    def __gt__(self, size: int) -> bool:
        return not self <= size

    def __ge__(self, size: int) -> bool:
        return not self < size


@final
class ScaledLimits(contextlib.ExitStack):
    def __enter__(self) -> ScaledLimits:
        self._sizes = {limit: _Counting(limit.size) for limit in LIMITS}
        for limit, size in self._sizes.items():
            self._replace(limit.constant, size)
        for constant, size in UNCOUNTED.items():
            self._replace(constant, size)
        return self

    def wraps(self) -> dict[str, int]:
        return {limit.constant: size.hits // limit.hits_per_wrap for limit, size in self._sizes.items()}

    def _replace(self, constant: str, size: int) -> None:
        """Also replace it where it was imported, and where it is a constructor's default."""
        path, _, name = f"gateway.{constant}".rpartition(".")
        home = importlib.import_module(path)
        assert home.__file__.endswith(".py"), "the limits of a compiled gateway cannot be scaled"
        original = getattr(home, name)
        for module_name, module in list(sys.modules.items()):
            if module_name.startswith("gateway.") and vars(module).get(name) is original:
                self.enter_context(mock.patch.object(module, name, size))
                for _, kind in inspect.getmembers(module, inspect.isclass):
                    defaults = getattr(kind.__init__, "__defaults__", None) or ()
                    if any(default is original for default in defaults):
                        self.callback(setattr, kind.__init__, "__defaults__", defaults)
                        kind.__init__.__defaults__ = tuple(size if one is original else one for one in defaults)
