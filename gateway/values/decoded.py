"""Read the gateway's own JSON: that of decoded topics, and of messages that another gateway has converted.

Decoded topics are those on which the gateway publishes Sparkplug metrics as JSON.
"""

from typing import Any, Final

from gateway.values.model import BAD, GOOD, Result, joined
from gateway.values.scalars import value_of
from gateway.values.times import Clock

_KEYS: Final = ["name", "datatype", "value", "timestamp", "quality", "unit", "historical"]


def metrics_of(document: Any) -> list[dict[str, object]]:
    """Return the metrics of a document, or none if it is something else."""
    if not isinstance(document, tuple) or len(document) == 0:
        return []
    items = document[-1][1] if document[-1][0] == "metrics" else [document]
    if isinstance(items, list) and all(_is_metric(item) for item in items):
        return [dict(item) for item in items]
    return []


def _is_metric(item: Any) -> bool:
    return (
        isinstance(item, tuple) and len(item) >= 7 and item[0][0] == "name" and [pair[0] for pair in item[:7]] == _KEYS
    )


def read_metrics(metrics: list[dict[str, object]], clock: Clock, result: Result) -> None:
    """Add the metrics to ``result``. One without a believable timestamp gets the time 0, which means its arrival."""
    for metric in metrics:
        given = metric["timestamp"]
        time = clock.time_for(clock.checked(given)) if type(given) is int else 0
        # ``joined`` checks the name's length
        _add(joined("", str(metric["name"]) or "_"), metric["value"], metric, time, result)


def _add(name: str, given: Any, metric: dict[str, object], time: int, result: Result) -> None:
    """Add a value, or each element of an array or a DataSet."""
    if isinstance(given, list):
        given = tuple([(str(at), item) for at, item in enumerate(given)])
    elif isinstance(given, dict):
        given = tuple(given.items())
    if isinstance(given, tuple):
        for key, item in given:
            _add(joined(name, key), item, metric, time, result)
        return
    if given in ("NaN", "Infinity", "-Infinity") and str(metric["datatype"]).startswith(("Float", "Double")):
        given = float("nan")  # ``value_of`` takes all three for a missing reading
    code, unit = metric["quality"], metric["unit"]
    quality: int = code if type(code) is int and abs(code) < 1 << 32 else GOOD if str(code).lower() == "good" else BAD
    result.add(value_of(name, given, time, quality, unit if isinstance(unit, str) else ""))
