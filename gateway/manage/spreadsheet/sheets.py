"""Choose the sheet of each topic, for a workbook with a sheet for each machine."""

import re
from collections.abc import Iterable, Sequence
from functools import lru_cache
from typing import Final, NotRequired, TypedDict, final

from gateway.broker.machines.sources import node_of, of_topic
from gateway.common.base.source_tags import is_of_source
from gateway.common.util.filter_index import FilterIndex

SHEETS_MAX: Final = 2000  # further machines share the sheet of the unknown topics
OTHERS: Final = ""  # in place of a machine
OTHERS_TITLE: Final = "Other sources"
NOTES_TITLE: Final = "Notes"
_TITLE_UNITS_MAX: Final = 31  # Excel's, in UTF-16
_NOT_IN_TITLE: Final = re.compile(r"[\[\]:*?/\\\x00-\x1f\ud800-\udfff\ufffe\uffff]")
_TOPICS_CACHED: Final = 65_536


class MachineFilter(TypedDict):
    filter: str
    machine: str  # as people call it
    line: NotRequired[str]  # the admitted line whose machine it is


@final
class SheetChoice:
    """The first filter that matches a topic counts. A line's values go only by that line's filters."""

    def __init__(self, filters: Sequence[MachineFilter]) -> None:
        self._filters = filters
        self._positions = FilterIndex[int]()
        for position, row in enumerate(filters):
            self._positions.add(row["filter"], position)
        self._machines: set[str] = set()
        self.machine_of = lru_cache(_TOPICS_CACHED)(self._machine_of)

    def _machine_of(self, topic: str, line: str = "") -> str:
        near = (at for at in self._positions.overlapping(topic) if self._filters[at].get("line", "") == line)
        first = min((at for at in near if is_of_source(self._filters[at]["filter"], topic)), default=None)
        machine = node_of(of_topic(topic)) if first is None else self._filters[first]["machine"]
        if line:
            machine = f"{line} {machine}".rstrip()
        if len(self._machines) < SHEETS_MAX:
            self._machines.add(machine)
        return machine if machine in self._machines else OTHERS


def titles_of(machines: Iterable[str]) -> dict[str, str]:
    """Give each machine a title that Excel allows for a sheet, and that no other sheet has."""
    taken = {OTHERS_TITLE.casefold(), NOTES_TITLE.casefold(), "history"}  # Excel reserves the last
    titles = {}
    for machine in machines:
        stem = _NOT_IN_TITLE.sub("-", machine)
        title, number = _fitted(stem, ""), 1
        while title.casefold() in taken:
            number += 1
            title = _fitted(stem, f" ({number})")
        taken.add(title.casefold())
        titles[machine] = OTHERS_TITLE if machine == OTHERS else title
    return titles


def _fitted(stem: str, ending: str) -> str:
    units = stem.encode("utf-16-le")[: 2 * (_TITLE_UNITS_MAX - len(ending))]
    return (units.decode("utf-16-le", errors="ignore").strip("' ") or "-") + ending
