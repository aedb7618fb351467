"""The births of one edge node and its devices by the time from which they hold: an alias means what the birth in force
said when the message was sent, and may mean something else after the next one.
"""

from bisect import bisect_right, insort
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Final, NamedTuple, final

from sparkplug.birth import Birth as Dictionary
from sparkplug.datatypes import DataType
from sparkplug.model import Metric
from sparkplug.reading import parse
from sparkplug.sequence import SEQ_COUNT
from sparkplug.source import Source

EPOCHS_MAX: Final = 4
"""Births kept of each source."""

_JITTER_MS: Final = 1000  # a smaller step back of a node's clock may be a delay
_OPEN: Final = 2**64  # later than any timestamp


@final
@dataclass(slots=True)
class Span:
    """The timestamps from ``low`` up to ``high`` that a birth's data may have. They overlap once a clock was set back.

    ``skew``: the node's clock minus the gateway's at the birth. ``broken_at``: the timestamp from which the backlog of
    an NBIRTH has a new sequence, as after a birth that never arrived. ``seq`` is that of its newest message.
    """

    low: int = 0
    high: int = 0
    skew: int | None = None
    broken_at: int = _OPEN
    seq: int = -1
    seq_at: int = 0


class Birth(NamedTuple):
    """A birth: ``at`` is its timestamp, UTC in ms; ``data`` its bytes. ``templates`` is set if it has any."""

    at: int
    topic: str
    data: bytes
    source: Source
    templates: Dictionary | None = None
    late: bool = False
    span: Span | None = None  # None if it arrived late


@final
class Epochs:
    """Of one edge node (device None) and its devices."""

    def __init__(self) -> None:
        self._births: dict[str | None, list[Birth]] = {}
        self._current: dict[str | None, Birth] = {}
        self._earlier: dict[str | None, Birth] = {}  # that name the data while the stream is read again
        self._backlog_seq = -1  # the next one, if the last message was of a backlog

    def add(
        self, device: str | None, at: int, topic: str, data: bytes, metrics: Iterable[Metric], *, current: bool,
        span: Span | None = None,
    ) -> Source:  # fmt: skip
        """A birth; ``current``: in force from now on, whatever its time."""
        births = self._births.setdefault(device, [])
        if not current and (known := next((one for one in births if one.data == data), None)):
            return known.source
        source = Source(device)
        source.replace(metric for metric in metrics if metric.name)
        has_templates = DataType.Template in source.types.values()
        templates = Dictionary(parse(data), 0, False) if has_templates else None
        birth = Birth(at, topic, data, source, templates, not current, span)
        births[:] = [one for one in births if one.data != data]
        insort(births, birth, key=_at)
        if current:
            if before := self._current.get(device):
                _close(before, birth)
            self._current[device] = birth
        if len(births) > EPOCHS_MAX:
            kept = (self._current.get(device), self._earlier.get(device), birth if not current else None)
            births.remove(next(one for one in births if all(one is not other for other in kept)))
        return source

    def current(self, device: str | None) -> Birth | None:
        """The birth in force."""
        return self._current.get(device)

    def then(self, device: str | None, at: int | None) -> Source | None:
        """What was in force at that time (None: now); None when no birth of that time is known for certain."""
        births = self._births.get(device, [])
        if at is None:
            birth = self._current.get(device) or (births[-1] if births else None)
            return None if birth is None else birth.source
        index = bisect_right(births, at, key=_at)
        if not index:
            return None
        then, current = births[index - 1], self._current.get(device)
        set_back = current is not None and not then.late and current.at < then.at  # so the time is that of both
        return None if set_back and current and _aliases(current) != _aliases(then) else then.source

    def follow(self, device: str | None, data: bytes) -> None:
        """Let this known birth name the data that follows it, even if a later one is in force."""
        birth = next((one for one in self._births.get(device, []) if one.data == data), None)
        if birth is None or birth is self._current.get(device):
            self._earlier.pop(device, None)
        else:
            self._earlier[device] = birth

    def earlier(self, device: str | None) -> Source | None:
        """Return what ``follow`` chose, unless that is the birth in force."""
        birth = self._earlier.get(device)
        return None if birth is None else birth.source

    def continues(self, seq: int) -> bool:
        """Tell whether a seq is the next one of the current NBIRTH, and not that of a backlog too."""
        span = birth.span if (birth := self._current.get(None)) else None
        return span is not None and span.seq >= 0 and (span.seq + 1) % SEQ_COUNT == seq != self._backlog_seq

    def heard(self, device: str | None, seq: int, at: int, live: bool) -> None:
        """Note a message of the current sequence; -1 stands for a missing seq or timestamp."""
        self._backlog_seq = -1
        node, birth = self._current.get(None), self._current.get(device)
        if node is not None and node.span is not None:
            node.span.seq, node.span.seq_at = seq, at if live else node.span.seq_at
        if live and at > 0 and birth is not None and birth.span is not None:
            birth.span.low, birth.span.high = min(birth.span.low, at), max(birth.span.high, at)

    def heard_late(self, seq: int, at: int) -> bool:
        """Note a message of a backlog; return True if its sequence has started again without a birth."""
        self._backlog_seq = -1 if seq < 0 else (seq + 1) % SEQ_COUNT
        span = self._node_span(at)
        if span is None or seq < 0 or at < span.seq_at:
            return False
        restarts = span.seq_at < at < span.broken_at and seq <= span.seq and seq != (span.seq + 1) % SEQ_COUNT
        span.seq, span.seq_at = seq, at
        if restarts:
            span.broken_at = at
        return restarts

    def rivals(self, device: str | None, at: int | None, historical: bool) -> list[Source]:
        """Return the births that may name late data of this time. A node's own history may use its current aliases."""
        births, current = self._births.get(device, []), self._current.get(device)
        if at is None:
            return [one.source for one in births]
        span = self._node_span(at)
        unseen = span is not None and at >= span.broken_at
        return [
            one.source
            for one in births
            if (one.span is not None and one.span.low <= at < (_OPEN if one is current else one.span.high))
            or (unseen and one.at > at)
            or (historical and one is current)
        ]

    def _node_span(self, at: int) -> Span | None:
        return next((one.span for one in reversed(self._births.get(None, [])) if one.at <= at), None)

    def completed(self, source: Source, data: bytes) -> bytes:
        """Return a source's data with the datatypes of template members, which decoding needs. Raises PayloadError."""
        templates = next((one.templates for one in self._births[source.device] if one.source is source), None)
        if templates is None:
            return data
        message = parse(data)
        for metric in message.metrics:
            templates.complete(metric)
        return message.SerializeToString()

    def __iter__(self) -> Iterator[Birth]:
        """All that are kept, those in force last of their source."""
        for device, births in self._births.items():
            current = self._current.get(device)
            yield from (birth for birth in births if birth is not current)
            if current is not None:
                yield current


def _close(birth: Birth, following: Birth) -> None:
    """End a birth's span. If the clock went back, it is not known when, so both of its readings count."""
    span, skew = birth.span, following.span and following.span.skew
    if span is None:
        return
    span.high = max(span.high, following.at)
    if span.skew is None or skew is None:
        if following.at < birth.at:
            span.high = _OPEN
    elif (back := span.skew - skew) > _JITTER_MS or following.at < birth.at:
        span.low, span.high = min(span.low, birth.at - back), max(span.high, following.at + back)


def _aliases(birth: Birth) -> dict[int, str | None]:
    return {alias: metric.name for alias, metric in birth.source.by_alias.items()}


def _at(birth: Birth) -> int:
    return birth.at
