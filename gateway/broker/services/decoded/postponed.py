"""Remember which messages of the stream were passed over because they wait for their node's birth.

They stay in the stream, which is read again from ``PostponedSpan.after`` once the birth has come. From the first such
message of a topic on, all its messages with the origin UNSEEN are postponed, so two offsets describe them.
"""

import json
from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple, final

from sparkplug._cache.stored_message import Origin, Record


@dataclass(slots=True)
class PostponedSpan:
    after: int
    last: int
    first: Record | None = None  # without its payload, if it was found to wait


class Position(NamedTuple):
    """All messages up to ``published_to`` are published, except those in ``spans``: ``after`` and ``last`` by topic."""

    published_to: int
    spans: dict[str, tuple[int, int]]

    @property
    def complete_to(self) -> int:
        """A start without the spans continues from this offset, so it repeats messages but skips none."""
        return min([self.published_to, *(after for after, _ in self.spans.values())])

    def packed(self) -> bytes | None:
        return json.dumps(self).encode() if self.spans else None


def stored_position(complete_to: int, packed: bytes) -> Position:
    """Ignore a ``packed`` position that is damaged, or outdated."""
    try:
        published_to, spans = json.loads(packed)
        found = Position(int(published_to), {topic: (int(after), int(last)) for topic, (after, last) in spans.items()})
    except ValueError, TypeError, AttributeError:
        return Position(complete_to, {})
    return found if found.complete_to == complete_to else Position(complete_to, {})


@final
class Postponed:
    """It has at most one span for each topic that the bridge tracks."""

    def __init__(self, position: Position) -> None:
        self._spans = {topic: PostponedSpan(after, last) for topic, (after, last) in position.spans.items()}

    def position(self, published_to: int) -> Position:
        return Position(published_to, {topic: (span.after, span.last) for topic, span in self._spans.items()})

    def is_behind_others(self, record: Record) -> bool:
        """Tell whether a new message must be postponed because earlier ones are."""
        return record.origin is Origin.UNSEEN and record.topic in self._spans

    def add(self, record: Record) -> None:
        self._spans.setdefault(record.topic, PostponedSpan(record.offset - 1, 0)).last = record.offset

    def has(self, record: Record) -> bool:
        return record.origin is Origin.UNSEEN and self.may_have(record.topic, record.offset)

    def may_have(self, topic: str, offset: int) -> bool:
        span = self._spans.get(topic)
        return span is not None and span.after < offset <= span.last

    def ready(self, waits: Callable[[Record], bool]) -> dict[str, int]:
        """Return the topics that are worth reading again, each with the offset after which to read."""
        return {topic: span.after for topic, span in self._spans.items() if span.first is None or not waits(span.first)}

    def still_waits(self, record: Record) -> None:
        self._spans[record.topic].first = record._replace(payload=b"")

    def advance(self, topic: str, offset: int) -> None:
        """Note that a topic's messages up to an offset are published, or no longer in the stream."""
        span = self._spans.get(topic)
        if span is not None and offset >= span.last:
            del self._spans[topic]
        elif span is not None and offset > span.after:
            span.after, span.first = offset, None
