"""End the series of an element that has vanished from its list, such as an alarm that was cleared."""

from gateway.values.watch.contents import NAMES_MAX
from gateway.values.watch.memory import Memory
from gateway.values.watch.view import View


def vanished_elements(memory: Memory, view: View) -> list[str]:
    """Call this once the memory has the message's series. The next messages end those that do not fit into one hint."""
    shape = hash((view.shape(), *view.outline.lists))
    if shape == memory.listed_shape:
        return []
    present = _with_folders(view.names())
    lists = tuple(view.outline.lists)
    vanished: list[str] = []
    for name, series in memory.series.items():
        if series.element_at and name.startswith(lists):
            is_gone = name[: series.element_at] not in present
            if is_gone and not series.is_ended:
                if len(vanished) == NAMES_MAX:
                    return vanished
                vanished.append(name)
            series.is_ended = is_gone or (series.is_ended and name not in present)
    memory.listed_shape = shape
    return vanished


def _with_folders(names: list[str]) -> set[str]:
    found: set[str] = set()
    for name in names:
        while name and name not in found:
            found.add(name)
            name = name.rpartition("/")[0]
    return found
