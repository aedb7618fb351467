"""Give a series that is new, rescaled or stored again its current value, since a steady value may not come for weeks.

A first row is dated at the change, so it is written only from a value that surely still holds. Otherwise a Sparkplug
node is asked for a rebirth, and any other series waits for the next message.
"""

import json
from collections.abc import Callable, Iterator, Sequence
from itertools import batched
from typing import Final, NamedTuple

from gateway.broker.machines.sources import data_topic
from gateway.broker.services.series.end_messages import EndMessage, time_after
from gateway.broker.services.series.last_rows import LastRows, LastValue, Series
from gateway.common.base.carried_decisions import encode_ends, with_definitions
from gateway.common.base.series_ends import FIRST_ROWS, metric_for
from gateway.common.base.source_tags import SPARKPLUG
from gateway.common.base.value_options import SourceOptions
from gateway.common.settings.groups.source_parts import FORMER
from gateway.values.model import GOOD, Value
from gateway.values.tags import Tagging
from sparkplug.datatypes import DataType
from sparkplug.sparkplug_b_pb2 import Payload

VALUES_MAX: Final = 200  # in one message
_INT64_END: Final = 1 << 63


class FirstRow(NamedTuple):
    topic: str  # of its message; for Sparkplug that of the data
    last: LastValue
    time: int  # UTC ms


class _Candidate(NamedTuple):
    topic: str
    last: LastValue
    tagged: Value


def first_rows(rows: LastRows, time_of_change: Callable[[str], int], today: SourceOptions) -> Iterator[FirstRow]:
    """Yield the last values for which today's tags give a row that their series lack."""
    for series, (topic, last, tagged) in _newest_by_series(rows, today).items():
        changed_at, known = time_of_change(topic), rows.found.get(series)
        if not changed_at or tagged.value is None or last.arrived < rows.fed_at.get(series, 0):
            continue
        if series.topic.removeprefix(SPARKPLUG).startswith(FORMER):
            continue  # that device has been taken off
        if known is not None and (known.value, known.unit) == (tagged.value, tagged.unit):
            continue
        is_moved = last.series is not None and last.series.topic != series.topic
        if is_moved and last.series is not None and any(own.for_series(last.series.topic) for own in today.tag_sets):
            continue  # it was measured for the machine whose series another device continues
        last_time = max(last.read.time or last.arrived, 0 if known is None else known.time)
        yield FirstRow(topic, last, time_after(rows, topic, last_time, changed_at))


def _newest_by_series(rows: LastRows, today: SourceOptions) -> dict[Series, _Candidate]:
    found: dict[Series, _Candidate] = {}
    for topic, by_address in rows.sent.items():
        tags = today.tags_for(topic)
        current = [last for last in by_address.values() if last.offset >= _born_at(rows, topic)]
        tagging = None if tags is None else Tagging(tags)
        for last in current:
            if last.read.prefix and tags is not None and tags.rule_of(last.read.name) is None:
                continue  # the gateway's own message would lack the prefix, by which a tag finds it
            if tagging is not None:
                tagging.begin([last.read.name] if len(current) > VALUES_MAX else _sent_with(last, current))
            if (tagged := last.read if tagging is None else tagging.tagged(last.read)) is None:
                continue
            series = Series(data_topic(topic if tags is None else tags.topic), tagged.name)
            if series not in found or last.arrived > found[series].last.arrived:
                found[series] = _Candidate(topic, last, tagged)
    return found


def _sent_with(last: LastValue, values: list[LastValue]) -> list[str]:
    """Return the addresses of a value's message, which decide who gets a name that two of them claim."""
    return [other.read.name for other in values if (other.offset, other.arrived) == (last.offset, last.arrived)]


def _born_at(rows: LastRows, topic: str) -> int:
    """Return the offset before which the values of a Sparkplug node or device no longer hold."""
    if not topic.startswith(SPARKPLUG):
        return 0
    _namespace, group, _kind, node, *_device = topic.split("/")
    return max(rows.born_at.get(topic, 0), rows.born_at.get(f"{SPARKPLUG}{group}/NDATA/{node}", 0))


def messages_for_first_rows(firsts: list[FirstRow]) -> Iterator[EndMessage]:
    by_topic: dict[str, list[FirstRow]] = {}
    for first in firsts:
        by_topic.setdefault(first.topic, []).append(first)
    for topic, own in by_topic.items():
        for some in batched(own, VALUES_MAX, strict=False):
            make = _sparkplug_message if topic.startswith(SPARKPLUG) else _plain_message
            yield make(topic, some)


def _plain_message(topic: str, firsts: Sequence[FirstRow]) -> EndMessage:
    """The payload reader knows these fields in this order, whatever the reading options are."""
    metrics = [
        {
            "name": first.last.read.name,
            "datatype": first.last.read.datatype,
            "value": first.last.read.value,
            "timestamp": first.time,
            "quality": first.last.read.quality,
            "unit": first.last.read.unit or None,
            "historical": False,
        }
        for first in firsts
    ]
    return EndMessage(topic, json.dumps({"metrics": metrics}, separators=(",", ":")).encode(), encode_ends(FIRST_ROWS))


def _sparkplug_message(topic: str, firsts: Sequence[FirstRow]) -> EndMessage:
    """It carries its own definitions, so it needs no birth. Each type is the widest of its kind."""
    data, definitions = Payload(), Payload()
    data.timestamp = max(first.time for first in firsts)
    for first in firsts:
        read = first.last.read
        name = metric_for(read.name, read.whole)
        metric = data.metrics.add(name=name, timestamp=first.time)
        if isinstance(read.value, bool):
            datatype, metric.boolean_value = DataType.Boolean, read.value
        elif isinstance(read.value, int):
            datatype = DataType.Int64 if read.value < _INT64_END else DataType.UInt64
            metric.long_value = read.value % (2 * _INT64_END)
        elif isinstance(read.value, float):
            datatype, metric.double_value = DataType.Double, read.value
        else:
            datatype, metric.string_value = DataType.String, str(read.value)
        if read.quality != GOOD:
            metric.properties.keys.append("Quality")
            metric.properties.values.add(type=DataType.Int32, int_value=read.quality % (1 << 32))
        defined = definitions.metrics.add(name=name, datatype=datatype, is_null=True)
        if read.unit:
            defined.properties.keys.append("engUnit")
            defined.properties.values.add(type=DataType.String, string_value=read.unit)
    props = with_definitions(encode_ends(FIRST_ROWS), definitions.SerializeToString())
    return EndMessage(topic, data.SerializeToString(), props)
