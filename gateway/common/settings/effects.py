"""What a change of a setting does to the data. A key declares its ``effect``, and a person is then asked beforehand."""

from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple

from gateway.common.base.acl import covers

type Cells = dict[str, str]  # those of one tag that are not empty, by column


class Edited(NamedTuple):
    """The parsed values of a key, and its row as the file has it. For a whole row, both values are None."""

    before: Any
    after: Any
    row: Mapping[str, Any]


class Effect(NamedTuple):
    """``text`` is a sentence without a subject's name, since several things may share it."""

    text: str
    applies: Callable[[Edited], object] = lambda edited: True

    def when(self, applies: Callable[[Edited], object]) -> Effect:
        return self._replace(applies=applies)


class TagTable:
    """Mixed into the kind of a key whose text is a table of tags, so that its changes are told cell by cell."""

    identity = "name"  # the column that tells its tags apart
    removal: Effect | None = None  # of a tag
    addition: Effect | None = None
    effects: Mapping[str, Effect] = {}  # by column

    def name_of(self, tag: Cells) -> str:
        """No two tags have the same."""
        return tag[self.identity]

    def cells(self, text: str) -> list[Cells]:
        """Raises ValueError."""
        raise NotImplementedError

    def text(self, tags: list[Cells]) -> str:
        raise NotImplementedError


def loses_topics(edited: Edited) -> bool:
    """For a list of topic filters."""
    return any(not any(covers(new, old) for new in edited.after) for old in edited.before)


def loses_entries(edited: Edited) -> bool:
    return any(old not in edited.after for old in edited.before)


def is_switched_off(edited: Edited) -> bool:
    return not edited.after


def is_set(edited: Edited) -> bool:
    return bool(edited.after)


RENAMES: Final = Effect("New values are stored under other names. Stored rows keep their names.")
ALTERS: Final = Effect("New values are stored with other numbers. Stored rows keep their numbers.")
REDATES: Final = Effect("New values are stored with other times. Stored rows keep their times.")
REREADS: Final = Effect("New and queued messages are read differently, which can change their names, numbers or times.")
MOVES: Final = Effect("Values go to another place, which also gets the earlier values that it lacks.")
DELETES_ROWS: Final = Effect("Older rows are deleted from the database.")
THINS: Final = Effect("Some readings are no longer stored.", is_set)
STOPS_READING: Final = Effect("Removed tags are no longer read, and what is not read cannot be recovered later.")
STOPS_DELIVERY: Final = Effect("Messages are no longer delivered to it.")
RETURNS_LOGIN: Final = Effect("The former login is not tested. If the database refuses it, deliveries stop.")
NARROWS: Final = Effect("Some topics are no longer delivered to it.", loses_topics)
CLOSES: Final = Effect("Machines that connect there can no longer send.", loses_entries)
