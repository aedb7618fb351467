"""What a destination takes, and which of its topics are new."""

from typing import NamedTuple

from gateway.common.base.topics import matches


class NewTopics(NamedTuple):
    """The topics that match ``filters``, but none of the ``former`` filters."""

    filters: list[str]
    former: list[str]

    def first_filter_for(self, *topics: str) -> str | None:
        """Return None unless the destination takes one of these topics now, and took none of them before."""
        if _first_match(self.former, topics) is not None:
            return None
        return _first_match(self.filters, topics)


class Intake(NamedTuple):
    filters: list[str]
    place: str  # where an output stores its rows

    def new_since(self, former: Intake) -> NewTopics:
        """In another place, every topic is new."""
        return NewTopics(self.filters, former.filters if former.place == self.place else [])


def _first_match(filters: list[str], topics: tuple[str, ...]) -> str | None:
    for filter in filters:
        if any(matches(filter, topic) for topic in topics):
            return filter
    return None
