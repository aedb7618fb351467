"""The values that may have doubled a row, from their arrival until the report takes them."""

from typing import Final, NamedTuple, final

TOPICS_MAX: Final = 200  # between two collections; further ones count under ANY_TOPIC
ANY_TOPIC: Final = "#"


class Doubles(NamedTuple):
    """So many values arrived from ``first`` to ``last``, in UTC ms."""

    first: int
    last: int
    values: int


@final
class PossibleDoubles:
    def __init__(self) -> None:
        self._by_topic: dict[str, Doubles] = {}

    def add(self, topic: str, arrived: int, values: int) -> None:
        if topic not in self._by_topic and len(self._by_topic) >= TOPICS_MAX:
            topic = ANY_TOPIC
        known = self._by_topic.get(topic, Doubles(arrived, arrived, 0))
        self._by_topic[topic] = Doubles(min(known.first, arrived), max(known.last, arrived), known.values + values)

    def take(self) -> dict[str, Doubles]:
        taken = self._by_topic
        self._by_topic = {}
        return taken
