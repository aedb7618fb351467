"""The topic filters whose first message somebody waits for."""

from typing import final

from gateway.common.base.source_tags import SourceFilters


@final
class FirstMessages:
    def __init__(self, filters: list[str]) -> None:
        self.filters = filters
        self.heard: dict[str, bool] = {}  # the filters that have had a message
        self._index = SourceFilters(filters)

    def note(self, topic: str) -> None:
        for position in self._index.positions_for(topic):
            self.heard[self.filters[position]] = True
