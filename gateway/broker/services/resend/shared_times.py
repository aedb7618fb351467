"""Find out from their messages whether a folder and its twin have different values of one series and device time.

Each side numbers such values without knowing the other's, so their rows can replace each other in a database.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Final, NamedTuple

from gateway.broker.core.model.history_record import has_original
from gateway.broker.history.own_times import OwnTimes
from gateway.broker.history.stored_message import StoredMessage
from gateway.broker.services.nodes.interpreter import Interpreter
from gateway.common.base.commands import is_command
from gateway.values.checksum_ties import STOPPED_MS
from sparkplug.sparkplug_b_pb2 import Payload
from sparkplug.topic import node_topic

ENTRIES_MAX: Final = 50_000  # of series, and of compared times; beyond it, a collision is assumed


class Sample(NamedTuple):
    series: int  # a hash
    time: int  # the device's
    content: int  # a hash
    arrived: int


@dataclass(slots=True)
class _Series:
    earliest: int
    latest: int
    present: Sample  # the first under the time that its clock showed last
    has_stopped: bool = False

    def add(self, sample: Sample) -> None:
        self.earliest = min(self.earliest, sample.time)
        self.latest = max(self.latest, sample.time)
        if sample.time != self.present.time:
            self.present, self.has_stopped = sample, False
        elif sample.content != self.present.content and sample.arrived - self.present.arrived > STOPPED_MS:
            self.has_stopped = True


def times_collide(read_own: Callable[[], Iterable[Sample]], read_twin: Callable[[], Iterable[Sample]]) -> bool:
    """Each side gives the samples that only it has. To bound the memory, the twin's may be read twice."""
    twin_series: dict[int, _Series] = {}
    for sample in read_twin():
        twin_series.setdefault(sample.series, _Series(sample.time, sample.time, sample)).add(sample)
        if len(twin_series) > ENTRIES_MAX:
            return True
    if not twin_series:
        return False
    if any(series.has_stopped for series in twin_series.values()):
        return True  # the device can still send here under that time, before the copies are delivered
    return _overlap_differs(read_own(), read_twin, twin_series)


def _overlap_differs(
    own: Iterable[Sample], read_twin: Callable[[], Iterable[Sample]], twin_series: dict[int, _Series]
) -> bool:
    """Compare the values within the period that the twin has of each series."""
    own_contents: dict[tuple[int, int], int | None] = {}  # by series and time; None = several
    for sample in own:
        series = twin_series.get(sample.series)
        if series is not None and series.earliest <= sample.time <= series.latest:
            key = (sample.series, sample.time)
            if own_contents.setdefault(key, sample.content) != sample.content:
                own_contents[key] = None
            if len(own_contents) > ENTRIES_MAX:
                return True
    if not own_contents:
        return False
    for sample in read_twin():
        key = (sample.series, sample.time)
        if key in own_contents and own_contents[key] != sample.content:
            return True
    return False


def samples_in(messages: Iterable[StoredMessage], own_times: OwnTimes) -> Iterator[Sample]:
    """Leaves out copies, commands, and the plain values that their arrival dates."""
    interpreter = Interpreter()
    for stored in messages:
        message = stored.message
        if has_original(message) or is_command(message.topic):
            continue
        if node_topic(message.topic.decode(errors="replace")) is not None:
            yield from _sparkplug_samples(stored, interpreter)
            continue
        for value in own_times.plain_values(message):
            if value.from_device:
                content = hash((repr(value.value), value.quality, value.unit))
                yield Sample(hash((message.topic, value.name)), value.time - value.shift, content, stored.arrived)


def _sparkplug_samples(stored: StoredMessage, interpreter: Interpreter) -> Iterator[Sample]:
    topic, payload, _unnamed = interpreter.historical(stored.unnamed())
    data = Payload.FromString(payload)
    for metric in data.metrics:
        if time := metric.timestamp or data.timestamp:
            field = metric.WhichOneof("value")
            value = None if field is None else getattr(metric, field)
            yield Sample(hash((topic, metric.name)), time, hash(repr(value)), stored.arrived)
