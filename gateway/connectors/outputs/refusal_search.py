"""Divide a refused batch so that few writes find the refused points, if the server does not name them."""

from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple, final

from gateway.common.base.line_protocol import METRIC_TAG
from gateway.connectors.outputs.database import RefusedValuesError
from gateway.connectors.outputs.points import column_of, time_of

COLUMNS_MAX: Final = 10_000


class _Traits(NamedTuple):
    """What refused points may have in common, the most likely first."""

    was_refused: bool
    field: bytes
    source: bytes
    series: bytes


@final
class RefusalSearch:
    """Remembers the series and fields that were refused, as the first suspects of the next search."""

    def __init__(self) -> None:
        self._suspects: set[int] = set()  # hashes

    def remember(self, refused: Iterable[bytes]) -> None:
        for point in refused:
            if len(self._suspects) >= COLUMNS_MAX:
                self._suspects.clear()
            self._suspects.add(hash(column_of(point)))

    def divide(self, points: Sequence[bytes], group: Sequence[int], error: RefusedValuesError) -> list[list[int]]:
        """Return two parts of ``group``, which has two or more indexes. The first is more likely to be accepted."""
        if error.is_too_old:
            by_time = sorted(group, key=lambda index: time_of(points[index]))
            old = error.count if 0 < error.count < len(group) else len(group) // 2
            return [by_time[old:], by_time[:old]]
        traits = {index: self._traits_of(points[index]) for index in group}
        ordered = sorted(group, key=lambda index: traits[index])
        cut = _best_cut([traits[index] for index in ordered])
        return [ordered[:cut], ordered[cut:]]

    def _traits_of(self, point: bytes) -> _Traits:
        field, tags = column_of(point)
        was_refused = hash((field, tags)) in self._suspects
        return _Traits(was_refused, field, source=tags.partition(METRIC_TAG.encode())[0], series=tags)


def _best_cut(ordered: list[_Traits]) -> int:
    """Take the first trait in which the points differ, and return its change that is nearest to the middle."""
    middle = len(ordered) // 2
    for trait in zip(*ordered, strict=True):
        changes = [at for at in range(1, len(trait)) if trait[at] != trait[at - 1]]
        if changes:
            return min(changes, key=lambda at: abs(at - middle))
    return middle
