"""What an output's process knows of the stored tags and their sets. The server checks it with each write."""

import threading
import time
from collections.abc import Iterable
from typing import Final, NamedTuple, final

from gateway.common.base.line_protocol import quoted
from gateway.connectors.outputs.points import series_of
from gateway.connectors.outputs.postgresql.cells import Sorted, Tag, TagSet, series_in, sort_points
from gateway.connectors.outputs.postgresql.set_choice import TagSample

TAGS_MAX: Final = 200_000  # beyond which it forgets all, and asks the server again


class StoredTag(NamedTuple):
    id: int
    unit: str | None = None
    set_id: int | None = None
    place: int | None = None
    set_size: int = 0


@final
class TagBook:
    """All connections of an output share one, each from a thread of its own."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._tags: dict[bytes, Tag] = {}  # by series
        self._series: dict[Tag, tuple[bytes, TagSample]] = {}  # of the tags that may get a set
        self._sets: dict[int, TagSet] = {}
        self._samples: dict[tuple[str, str], TagSample] = {}  # by gateway and the machine's topic

    def forget(self) -> None:
        with self._lock:
            self._tags, self._series, self._sets, self._samples = {}, {}, {}, {}

    def forget_periods(self) -> None:
        with self._lock:
            for tag_set in self._sets.values():
                tag_set.covered = {}

    def trim(self) -> None:
        if len(self._tags) > TAGS_MAX:
            self.forget()

    def sort(self, points: list[bytes]) -> Sorted:
        return sort_points(points, self._tags, b"%d" % time.time_ns())

    def learn(self, found: Iterable[tuple[bytes, StoredTag]]) -> None:
        """Take the series of some tags, each with its row. A tag that is not stored yet has only its id."""
        with self._lock:
            for series, stored in found:
                unit = quoted(stored.unit).encode() if stored.unit else b""
                if stored.set_id is not None and stored.place is not None:
                    tag_set = self._sets.setdefault(stored.set_id, TagSet(b"%d" % stored.set_id, stored.set_size))
                    tag_set.size = stored.set_size
                    self._put(series, Tag(series, unit, tag_set, stored.place))
                elif (known := self._tags.get(series)) is None or known.tag_set is not None:
                    self._add_narrow(series, Tag(series, unit, None, 0))

    def _put(self, series: bytes, tag: Tag) -> None:
        if (outdated := self._tags.get(series)) is not None:
            outdated.number_start = b"\n"  # no point begins so, and so the tag before it no longer leads there
        self._tags[series] = tag

    def _add_narrow(self, series: bytes, tag: Tag) -> None:
        """An unreadable payload and the parts of a long text never get a set."""
        self._put(series, tag)
        names = series_of(series)
        if names.metric and not names.part:
            topic = names.topic.removesuffix("/" + names.metric)  # a Sparkplug metric has a topic of its own
            sample = self._samples.setdefault((names.gateway, topic), TagSample())
            self._series[tag] = series, sample
            sample.add_tag(tag)

    def new_sets(self, points: list[bytes], candidates: list[int]) -> list[list[bytes]]:
        """Learn from these points which tags are sent together. Return the series of each set that is due."""
        with self._lock:
            noted: dict[TagSample, None] = {}
            for at in candidates:
                point = points[at]
                tag = self._tags.get(series_in(point))
                if tag is not None and tag.is_candidate:
                    sample = self._series[tag][1]
                    sample.note(tag, point[point.rfind(b" ") :])
                    noted[sample] = None
            return [[self._series.pop(tag)[0] for tag in tags] for sample in noted for tags in sample.take_sets()]
