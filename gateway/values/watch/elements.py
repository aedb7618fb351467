"""End the series of an element that has vanished from its list, such as an alarm that was cleared."""

from typing import Final

from gateway.values.watch.contents import NAMES_MAX
from gateway.values.watch.memory import Memory
from gateway.values.watch.view import View

_ENDED_MAX: Final = 64  # series that are kept, so that the memory is not saved whenever an element returns


def vanished_elements(memory: Memory, view: View) -> list[str]:
    """Call this once the memory has the message's series. The next messages end those that do not fit into one hint."""
    shape = hash((view.shape(), *view.outline.lists))
    if shape == memory.listed_shape:
        return []
    present, lists = _with_folders(view.names()), tuple(view.outline.lists)
    ended: list[str] = []
    vanished: list[str] = []
    for name, series in memory.series.items():
        if series.element_at and name.startswith(lists):
            if name in present:
                series.is_ended = False
            elif series.is_ended:
                ended.append(name)
            elif name[: series.element_at] not in present and len(vanished) < NAMES_MAX:
                series.is_ended = True
                vanished.append(name)
    memory.forget_series(ended[:-_ENDED_MAX])
    memory.listed_shape = shape if len(vanished) < NAMES_MAX else 0
    return vanished


def _with_folders(names: list[str]) -> set[str]:
    found: set[str] = set()
    for name in names:
        while name and name not in found:
            found.add(name)
            name = name.rpartition("/")[0]
    return found
