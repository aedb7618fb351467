"""The last-value cache of one republished device: ``last_values.Values``, read and written as decoded metrics."""

import sys
from collections.abc import Iterable
from dataclasses import replace
from typing import final

from sparkplug._cache.last_values import Budget, Values
from sparkplug._codec.decoder import Reader
from sparkplug._codec.encoder import Writer
from sparkplug._metrics.birth import Birth
from sparkplug._metrics.merge import PbMetric
from sparkplug.model import Metric, PayloadError
from sparkplug.sparkplug_b_pb2 import Payload as Pb


@final
class DeviceValues:
    """The last values of one device. ``datatypes`` and ``times`` are by name. ``outdated`` names the values that a
    birth must mark as historical, and ``updated`` those that are no longer the first ones.
    """

    __slots__ = ("_budget", "_values", "datatypes", "outdated", "times", "updated")

    def __init__(self, metrics: Iterable[Metric], budget: Budget) -> None:
        """Start from the metrics of a birth. They must be encodable, and have distinct names and no aliases."""
        self._budget = budget
        self.datatypes: dict[str, int] = {}
        self.times: dict[str, int] = {}
        self.outdated: set[str] = set()
        self.updated: set[str] = set()
        self._define(Pb(), metrics)

    def add(self, metrics: Iterable[Metric]) -> None:
        """Add those metrics whose names are new."""
        new = [metric for metric in metrics if metric.name not in self.datatypes]
        if new:
            self._define(self._values.message(), new)

    def update(self, metrics: Iterable[Metric]) -> None:
        """Record live values of known metrics, except those that cannot be encoded."""
        message, indexes = Pb(), []
        for metric in metrics:
            encoded = try_encode(metric) or try_encode(replace(metric, properties=None, metadata=None))
            if encoded is not None:
                message.metrics.append(encoded)
                indexes.append(self._values.birth.by_name[encoded.name])
                self.outdated.discard(encoded.name)
                self.updated.add(encoded.name)
        self._values.update(message, indexes)

    def metrics(self) -> dict[str, Metric]:
        """Return the birth's metrics with their current values, by name."""
        found = {}
        for encoded in self._values.message().metrics:
            metric = found[encoded.name] = _decoded(encoded)
            metric.is_historical = encoded.name in self.outdated
        return found

    def _define(self, message: Pb, metrics: Iterable[Metric]) -> None:
        for metric in metrics:
            Writer(False).metric(message.metrics.add(), metric)
            self.datatypes[metric.name or ""] = metric.datatype
            self.times[metric.name or ""] = metric.timestamp or 0
        self._values = Values(Birth(message, 0, False), self._budget)


def try_encode(metric: Metric) -> PbMetric | None:
    """Return the metric as a protobuf message, or None if it is invalid."""
    encoded = PbMetric()
    try:
        Writer(False).metric(encoded, metric)
    except PayloadError:
        return None
    return encoded


def _decoded(encoded: PbMetric) -> Metric:
    """Decode a cached metric. Its value is null if a data message gave a template member a value that contradicts the
    birth.
    """
    try:
        (metric,) = Reader(None, sys.maxsize, True).metrics([encoded], {})
        Writer(False).metric(PbMetric(), metric)
    except PayloadError:
        return Metric(encoded.name, timestamp=encoded.timestamp, datatype=encoded.datatype, is_null=True)
    return metric
