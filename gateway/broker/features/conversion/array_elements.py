"""Follow which elements each Sparkplug array and DataSet has, so that the series of those that vanish can be ended."""

from typing import Final, NamedTuple, final

from gateway.values.model import Result, Value

ELEMENTS_MAX: Final = 100_000  # of all nodes, where each metric counts as one too; beyond it, the gateway begins anew


class Vanished(NamedTuple):
    topic: str  # of the message that lacks them
    time: int  # of its array, in UTC ms
    elements: list[Value]


@final
class ArrayElements:
    def __init__(self) -> None:
        self.vanished: list[Vanished] = []  # until the service takes them
        self._by_source: dict[str, dict[str, list[Value]]] = {}  # the last elements, by the name of their metric
        self._count: int = 0

    def of(self, source: str) -> dict[str, list[Value]]:
        return dict(self._by_source.get(source, {}))

    def follow(self, source: str, topic: str, result: Result, arrived: int) -> None:
        """Take a live message of a node or device."""
        if self._count > ELEMENTS_MAX:
            self._by_source = {}
            self._count = _elements_in(self.vanished)
        present: dict[str, list[Value]] = {metric: [] for metric in result.wholes}
        for value in result.values:
            if value.whole in present:
                present[value.whole].append(value)
        known = self._by_source.setdefault(source, {})
        for metric, elements in present.items():
            if metric not in known:
                self._count += 1
            before = known.get(metric, [])
            names = {element.name for element in elements}
            gone = [element for element in before if element.name not in names]
            if gone:
                time = result.wholes[metric] if gone[0].from_device else arrived
                self.vanished.append(Vanished(topic, time, gone))
            known[metric] = elements
            self._count += len(elements) + len(gone) - len(before)

    def take_vanished(self) -> list[Vanished]:
        taken = self.vanished
        self.vanished = []
        self._count -= _elements_in(taken)
        return taken


def _elements_in(vanished: list[Vanished]) -> int:
    return sum([len(one.elements) for one in vanished])
