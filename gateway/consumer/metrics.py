"""Export the consumer's statistics to Prometheus. They are read at each scrape, at no cost per delivery."""

from collections.abc import Callable, Iterable
from typing import Final, final

lazy from prometheus_client import REGISTRY, CollectorRegistry
lazy from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily
lazy from prometheus_client.metrics_core import Metric

from gateway.consumer.stats import HandlerStats, Stats

_COUNTERS: Final = {
    "received": ("deliveries", "Deliveries, including retry copies and duplicates."),
    "decode_errors": ("decode_errors", "Payloads that could not be decoded."),
    "handler_errors": ("handler_errors", "Exceptions that a handler did not catch."),
    "unsupported": ("ack_errors", "Outcomes that MQTT does not support."),
    "copies_refused": ("copies_refused", "Copies that the broker rejected."),
    "overflowed": ("overflowed", "QoS 0 deliveries dropped because the handler is too slow."),
}
_SETTLED: Final = ("acked", "dropped", "retried", "delayed", "dead_lettered", "given_up", "left", "expired")
_GAUGES: Final = {
    "connected": "1 while a connection is open.",
    "receive_maximum": "Receive Maximum: the limit on unacknowledged QoS 1 and 2 deliveries.",
    "slots": "Receive Maximum slots in use.",
    "unsettled": "Slots held by deliveries that will not be acknowledged on this connection.",
    "waiting": "Deliveries waiting for their handler.",
    "running": "Deliveries and batches being handled.",
    "copies": "Copies being published.",
    "journal": "Copies waiting in the local journal.",
}


@final
class StatsCollector:
    """A custom collector for prometheus_client."""

    def __init__(self, stats: Callable[[], Stats]) -> None:
        self._stats = stats

    def collect(self) -> Iterable[Metric]:
        """Yield all metric families, named ``forebay_consumer_...``."""
        stats = self._stats()
        for name, help in _GAUGES.items():
            yield GaugeMetricFamily(f"forebay_consumer_{name}", help, float(getattr(stats, name)))
        yield CounterMetricFamily("forebay_consumer_connections", "Connections since the start.", stats.connections)
        yield CounterMetricFamily("forebay_consumer_unrouted", "Deliveries that match no handler.", stats.unrouted)
        yield CounterMetricFamily(
            "forebay_consumer_journal_expired", "Copies that expired in the journal.", stats.journal_expired
        )
        for name, (shown, help) in _COUNTERS.items():
            family = CounterMetricFamily(f"forebay_consumer_{shown}", help, labels=["handler"])
            for handler, numbers in stats.handlers.items():
                family.add_metric([handler], float(getattr(numbers, name)))
            yield family
        yield self._settled(stats.handlers)
        seconds = CounterMetricFamily("forebay_consumer_handler_seconds", "Time spent in handlers.", labels=["handler"])
        for handler, numbers in stats.handlers.items():
            seconds.add_metric([handler], numbers.handler_s)
        yield seconds

    def _settled(self, handlers: dict[str, HandlerStats]) -> Metric:
        family = CounterMetricFamily(
            "forebay_consumer_settled", "Deliveries by outcome.", labels=["handler", "outcome"]
        )
        for handler, numbers in handlers.items():
            for outcome in _SETTLED:
                family.add_metric([handler, outcome], float(getattr(numbers, outcome)))
        return family


def register(stats: Callable[[], Stats], registry: CollectorRegistry | None = None) -> None:
    """Register the metrics in a registry, by default the global one. Needs prometheus_client."""
    (REGISTRY if registry is None else registry).register(StatsCollector(stats))
