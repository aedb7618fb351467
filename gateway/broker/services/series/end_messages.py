"""Decide which series have ended, and make the messages that give each a last row: null, and of bad quality."""

import json
from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import batched
from typing import Final, NamedTuple

from gateway.broker.features.conversion.rules_in_force import BY_TIME, Place
from gateway.broker.machines.sources import data_topic
from gateway.broker.services.series.last_rows import LastRow, LastRows, Series
from gateway.common.base.carried_decisions import encode_ends, with_definitions
from gateway.common.base.series_ends import metric_for, pack_ends
from gateway.common.base.source_tags import SPARKPLUG, TopicTags
from gateway.common.base.value_options import SourceOptions
from gateway.values.model import BAD
from sparkplug.datatypes import DataType
from sparkplug.sparkplug_b_pb2 import Payload

NAMES_CHARS_MAX: Final = 4000  # in one message, so that its mark fits into a property however they are escaped
_TAGS_MAX: Final = 500  # of an input, in one message


class End(NamedTuple):
    series: Series
    last: LastRow
    time: int  # UTC ms


class EndMessage(NamedTuple):
    topic: str
    payload: bytes
    props: bytes


def ends_after_change(rows: LastRows, time_of_change: Callable[[str], int], today: SourceOptions) -> list[End]:
    """Return the series that had values until a change of tags, and to which today's tags give none.

    ``time_of_change`` takes a topic, and returns 0 if its tags have not changed.
    """
    ends = []
    for series, last in rows.found.items():
        if not (changed_at := time_of_change(last.topic)):
            continue
        before = rows.rules_of(last.topic, Place(BY_TIME, BY_TIME, changed_at - 1)).tags
        if last.has_ended or (
            last.arrived < changed_at and not is_given(before, series, last.topic, last.address, last.prefix)
        ):
            continue  # an earlier change has ended it
        if is_given(today.tags_for(last.topic), series, last.topic, last.address, last.prefix):
            continue
        if not is_continued(today, series, last.address):
            ends.append(_end_of(rows, series, changed_at))
    return ends


def ends_after_retirement(rows: LastRows, retired_at: int, today: SourceOptions) -> list[End]:
    """Leave out the topics that go on, and the series that another device continues."""
    going_on = {last.topic for last in rows.found.values() if last.arrived > retired_at and not last.has_ended}
    return [
        _end_of(rows, series, retired_at)
        for series, last in rows.found.items()
        if not last.has_ended and last.topic not in going_on and not is_continued(today, series, last.address)
    ]


def is_continued(today: SourceOptions, series: Series, address: str) -> bool:
    """Tell whether a source that has replaced a device can give one of its series."""
    successors = (tag_set.for_series(series.topic) for tag_set in today.tag_sets)
    return any(tags is not None and tags.can_give(series.name, address) for tags in successors)


def is_given(tags: TopicTags | None, series: Series, topic: str, address: str, prefix: str = "") -> bool:
    """Tell whether a topic with these tags can give a series, which this address has had."""
    if tags is None:
        return series == Series(topic, address)
    name, level = series.name, f"{prefix}/"
    if prefix and name.startswith(level) and tags.rule_of(address) is None:  # a row without the prefix applies
        name, address = name.removeprefix(level), address.removeprefix(level)
    return data_topic(tags.topic) == series.topic and tags.can_give(name, address)


def _end_of(rows: LastRows, series: Series, ended_at: int) -> End:
    last = rows.found[series]
    return End(series, last, time_after(rows, last.topic, last.time, ended_at))


def time_after(rows: LastRows, topic: str, last_time: int, changed_at: int) -> int:
    """Date a row of the gateway by the device's clock, so that it follows the last row and precedes any later one."""
    return max(last_time, changed_at + rows.lead_ms.get(topic, 0)) + 1


def messages_for_ends(ends: Iterable[End]) -> Iterator[EndMessage]:
    """Each message has the ends of one topic and one stored topic, and no address twice."""
    batches: dict[tuple[str, str], list[End]] = {}
    for end in ends:
        batches.setdefault((end.last.topic, end.series.topic), []).append(end)
    for (topic, stored_topic), own in batches.items():
        for batch in _split(own):
            props = encode_ends(pack_ends(stored_topic, {end.last.address: end.series.name for end in batch}))
            if topic.startswith(SPARKPLUG):
                yield _sparkplug_message(topic, batch, props)
            else:
                yield EndMessage(topic, _json({"metrics": [_decoded_metric(end) for end in batch]}), props)


def _split(ends: list[End]) -> Iterator[list[End]]:
    batch: dict[str, End] = {}  # by address
    chars = 0
    for end in ends:
        if end.last.address in batch or chars > NAMES_CHARS_MAX:
            yield list(batch.values())
            batch, chars = {}, 0
        batch[end.last.address] = end
        chars += len(end.last.address) + len(end.series.name) + 1
    yield list(batch.values())


def _decoded_metric(end: End) -> dict[str, object]:
    """The payload reader knows these fields in this order, whatever the reading options are."""
    return {
        "name": end.last.address,
        "datatype": "Unknown",
        "value": None,
        "timestamp": end.time,
        "quality": BAD,
        "unit": end.last.unit or None,
        "historical": False,
    }


def _sparkplug_message(topic: str, ends: list[End], props: bytes) -> EndMessage:
    """It carries its own definitions, so it needs no birth."""
    data, definitions = Payload(), Payload()
    data.timestamp = max(end.time for end in ends)
    for end in ends:
        datatype = DataType.__members__.get(end.last.datatype, DataType.Double)
        name = metric_for(end.last.address, end.last.whole)
        defined = definitions.metrics.add(name=name, datatype=datatype, is_null=True)
        if end.last.unit:
            defined.properties.keys.append("engUnit")
            defined.properties.values.add(type=DataType.String, string_value=end.last.unit)
        metric = data.metrics.add(name=name, timestamp=end.time, is_null=True)
        metric.properties.keys.append("Quality")
        metric.properties.values.add(type=DataType.Int32, int_value=BAD)
    return EndMessage(topic, data.SerializeToString(), with_definitions(props, definitions.SerializeToString()))


def input_payloads(rows: LastRows, former: Mapping[str, str], present: Mapping[str, str], now: int) -> Iterator[bytes]:
    """Return what an input would publish if it could not read its removed tags. Both tables have units by name."""
    units = {name: unit for name, unit in former.items() if name not in present}
    lasts = {last.address: last for last in rows.found.values()}
    for address, last in lasts.items():
        if address not in former and address not in present and address.rpartition("/")[0] in units:
            units[address] = last.unit  # an element of an array
    metrics = []
    for name, unit in units.items():
        known = lasts.get(name)
        if known is None or not known.has_ended:
            time = now if known is None else max(now, known.time + 1)
            metric: dict[str, object] = {"name": name, "value": None, "timestamp": time, "quality": BAD}
            metrics.append(metric | {"unit": unit} if unit else metric)
    for some in batched(metrics, _TAGS_MAX, strict=False):
        yield _json({"metrics": some})


def _json(document: object) -> bytes:
    return json.dumps(document, separators=(",", ":")).encode()
