"""Decide which tags share a set, from the first messages in which they arrive. Until then, they get narrow rows.

A set pays only if its rows have several cells. A tag that is rare in those rows stays narrow, since a query for it
would read all of them.
"""

import math
from collections import Counter
from typing import Final, final

from gateway.connectors.outputs.postgresql.cells import SET_SIZE, Tag

TAGS_MIN: Final = 4  # of a set
CELLS_MIN: Final = 2.0  # in its mean row
ALIKE_TIMES: Final = 4  # so many times with the same tags decide at once; fewer could be repeated births
SAMPLED_TIMES: Final = 48  # otherwise so many decide
SEEN_MIN: Final = 3  # among those, for a tag of a set
SAMPLES_MAX: Final = 3  # after which a machine's other tags stay narrow


@final
class TagSample:
    """The tags of one machine that have no set, and which of them have had a value at each of some times."""

    def __init__(self) -> None:
        self.tags: list[Tag] = []
        self._times: dict[bytes, list[Tag]] = {}
        self._samples = 0

    def add_tag(self, tag: Tag) -> None:
        self.tags.append(tag)
        if len(self.tags) >= TAGS_MIN:
            self._samples = 0
            for candidate in self.tags if len(self.tags) == TAGS_MIN else [tag]:
                candidate.is_candidate = True

    def note(self, tag: Tag, ns: bytes) -> None:
        if ns in self._times or len(self._times) < SAMPLED_TIMES:
            self._times.setdefault(ns, []).append(tag)

    def take_sets(self) -> list[list[Tag]]:
        """Return the tags of each set that is worth making. They are not offered again."""
        if len(self._times) < ALIKE_TIMES:
            return []
        times = [dict.fromkeys(tags) for tags in self._times.values()]
        is_alike = len(times[0]) >= TAGS_MIN and all(tags.keys() == times[0].keys() for tags in times)
        if not is_alike and len(times) < SAMPLED_TIMES:
            return []
        sets = _sets_for(sorted(times, key=len)[:-1])  # the largest may be a birth
        self._times, self._samples = {}, self._samples + 1
        chosen = {tag for tags in sets for tag in tags}
        left = [tag for tag in self.tags if tag not in chosen]
        is_over = len(left) < TAGS_MIN or self._samples >= SAMPLES_MAX
        for tag in self.tags if is_over else chosen:
            tag.is_candidate = False
        self.tags = [] if self._samples >= SAMPLES_MAX else left
        return sets


def _sets_for(times: list[dict[Tag, None]]) -> list[list[Tag]]:
    """Tags that are sent together share a set, such as those of a fast poll and those of a slow one."""
    seen = Counter(tag for tags in times for tag in tags)
    frequent = [tag for tag, count in seen.most_common() if count >= SEEN_MIN]
    if len(frequent) < TAGS_MIN:
        return []
    size = math.ceil(len(frequent) / math.ceil(len(frequent) / SET_SIZE))
    if size < len(frequent):
        frequent.sort(key=lambda tag: (-seen[tag], [tag in tags for tags in times]))
    sets = [frequent[start : start + size] for start in range(0, len(frequent), size)]
    return [tags for tags in sets if len(tags) >= TAGS_MIN and _mean_cells(tags, times) >= CELLS_MIN]


def _mean_cells(tags: list[Tag], times: list[dict[Tag, None]]) -> float:
    cells = [count for sent in times if (count := sum(tag in sent for tag in tags))]
    return sum(cells) / len(cells)
