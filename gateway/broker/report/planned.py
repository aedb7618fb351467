"""Tell what a planned pause explains: the parts of a source's interruptions and gaps that lie within it."""

from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from gateway.broker.report.records import Gap
from gateway.common.base.acl import covers
from gateway.common.status import report
from gateway.common.util.filter_index import FilterIndex
from gateway.common.util.periods import divided

_OF_A_MACHINE_THAT_IS_OFF: Final = frozenset(
    {
        report.CONNECTION,
        report.OFFLINE,
        report.SILENCE,
        report.UNREADABLE,
        report.FAILING_TAGS,
        report.MISSED_POLLS,
        report.INPUT_SHORTFALL,
        report.INPUT_OFFLINE,
        *report.INPUT_GAPS,
    }
)


class Divided(NamedTuple):
    planned: list[Gap]  # the pauses, and the parts within them
    unplanned: list[Gap]


def divide(gaps: Iterable[Gap], pauses: Sequence[Gap]) -> Divided:
    index = FilterIndex[Gap]()
    for pause in pauses:
        index.add(pause.source, pause)
    found = Divided([], [])
    for gap in gaps:
        if gap.cause == report.PAUSED:
            found.planned.append(gap)
        elif pauses and gap.cause in _OF_A_MACHINE_THAT_IS_OFF:
            own = [pause for pause in index.overlapping(gap.source) if covers(pause.source, gap.source)]
            inside, outside = divided((gap.first, gap.last), [(pause.first, pause.last) for pause in own])
            found.planned.extend(map(gap.within, inside))
            found.unplanned.extend(map(gap.within, outside))
        else:
            found.unplanned.append(gap)
    return found
