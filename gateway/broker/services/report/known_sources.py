"""What the gateway has learnt about each added source: the topics of its login, and which of them nobody collects.

Each source has one row in the store's state table, which earlier releases ignore. Times are UTC ms.
"""

import contextlib
import json
from collections.abc import Iterable
from dataclasses import astuple, dataclass, field
from typing import Final

SOURCE_PREFIX: Final = "source "  # and the login
RETIRED_PREFIX: Final = "$retired "  # with its name, in place of the login of a retired source that had none
MACHINE_PREFIX: Final = "$machine "  # with its topic filter, in place of the login of a machine that was not added


def machine_in(login: str) -> str:
    """Return the filter of a machine that was not added, or "" for any other source."""
    return login.removeprefix(MACHINE_PREFIX) if login.startswith(MACHINE_PREFIX) else ""


@dataclass(slots=True)
class KnownTopic:
    """A topic, a Sparkplug node, or the filter for the further topics of a source that has very many."""

    first: int
    last: int
    pause: int = 0  # before its last messages
    was_collected: bool = False
    is_ignored: bool = False  # an operator has said that nobody needs it
    missed: int = 0  # messages that no destination has taken,
    missed_since: int = 0  # a time before the first of them,
    missed_by: int = 0  # and one after it
    is_lost: bool = False  # those count as missing data
    unread: int = 0  # the latest missed messages of a device that no subscriber has got either,
    unread_ms: int = 0  # and the time from the first of them to the last
    is_further_machine: bool = False  # it is lost, although it has replaced none of the device's topics

    def forget_missed(self) -> None:
        self.missed = self.unread = 0
        self.is_lost = self.is_further_machine = False


@dataclass(slots=True)
class Move:
    """A device's new topic, which a destination of its earlier topics does not take."""

    missed_since: int  # a time before its first message,
    missed_by: int  # and one after it
    missed: int = 0  # messages
    former: str = ""  # the topic that it has replaced; "" = it may be an additional one
    returned: int = 0  # when that topic was sent again


@dataclass(slots=True)
class KnownSource:
    name: str = ""  # if it is not that of its login or input
    host: str = ""  # from which it has last published
    retired: int = 0
    topics: dict[str, KnownTopic] = field(default_factory=dict)
    moves: dict[str, dict[str, Move]] = field(default_factory=dict)  # by topic and the destination's client id

    def pack(self) -> str:
        topics = {name: [getattr(topic, key) for key in KnownTopic.__slots__] for name, topic in self.topics.items()}
        moves = [
            [name, destination, *astuple(move)] for name, own in self.moves.items() for destination, move in own.items()
        ]
        return json.dumps([self.name, self.host, self.retired, topics, moves], separators=(",", ":"))


def stored_sources(rows: Iterable[tuple[str, str | bytes]]) -> dict[str, KnownSource]:
    """Return them by login. A damaged row is left out, and learnt again. A later release may add fields."""
    found = {}
    for key, data in rows:
        with contextlib.suppress(ValueError, TypeError, AttributeError):
            name, host, retired, packed, *more = json.loads(data)
            topics = {topic: KnownTopic(*fields[: len(KnownTopic.__slots__)]) for topic, fields in packed.items()}
            source = KnownSource(str(name), str(host), int(retired), topics)
            for topic, destination, *fields in more[0] if more else ():
                source.moves.setdefault(topic, {})[destination] = Move(*fields[: len(Move.__slots__)])
            found[key.removeprefix(SOURCE_PREFIX)] = source
    return found
