"""What the gateway has learnt about each source: its clients, their topics, and which of those nobody collects.

Each source has one row in the store's state table. Times are UTC ms.
"""

import contextlib
import json
from collections.abc import Iterable
from dataclasses import astuple, dataclass, field
from typing import Final

SOURCE_PREFIX: Final = "source "  # and the login
RETIRED_PREFIX: Final = "$retired "  # with its name, in place of the login of a retired source that had none
CLIENT_PREFIX: Final = "$client "  # with its first client id, in place of the login of a client that was not added
MACHINE_PREFIX: Final = "$machine "  # likewise with the filter of a node, or of topics whose client is not known
NO_LOGIN: Final = ""  # stands for the clients that were not added, on the topics of the declared sources
UNKNOWN_CLIENT: Final = 0  # as the number of a topic's client
OVERLAP_MS: Final = 7500  # times are those of the checks, so successive topics or clients can seem to overlap by one
# The standing of a topic; see ``machine_watch/topic_owners.py``
OPEN: Final = 0
OWN: Final = 1  # it belongs to this source's login
SHARED: Final = 2  # an operator has said that it belongs to no single login


def machine_in(login: str) -> str:
    """Return the filter by which a machine that was not added is known, or "" for any other source."""
    return login.removeprefix(MACHINE_PREFIX) if login.startswith(MACHINE_PREFIX) else ""


def is_not_added(login: str) -> bool:
    return login.startswith((CLIENT_PREFIX, MACHINE_PREFIX))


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
    unread: int = 0  # the latest missed messages that were no commands,
    unread_ms: int = 0  # and the time from the first of them to the last
    is_beside: bool = False  # it is lost beside the machine's collected topics, and has replaced none of them
    client: int = UNKNOWN_CLIENT  # the key in ``KnownSource.clients``
    is_alone: bool = False  # it is lost because nothing of its machine is collected
    occasions: int = 0  # the checks that have found unread messages
    rhythm_ms: int = 0  # the last long pause between those,
    beats: int = 0  # and how many in a row were as long
    has_numbers: bool = False  # in a sampled payload
    sampled: int = 0  # when that was last read
    standing: int = OPEN
    visitors: dict[str, int] = field(default_factory=dict)  # when other logins have last sent on it

    def has_given_way_to(self, other: KnownTopic) -> bool:
        return self.standing != SHARED and self.last <= other.first + OVERLAP_MS and self.last < other.last

    def forget_missed(self) -> None:
        self.missed = self.unread = 0
        self.forget_loss()

    def forget_loss(self) -> None:
        self.is_lost = self.is_beside = self.is_alone = False


@dataclass(slots=True)
class KnownClient:
    """A client, across the ids that it has used."""

    name: str  # its id, or its first topic if its ids keep changing
    login: str
    client_id: str  # the latest,
    since: int  # which it has used since then
    heard: int  # when it has last published, or was found connected
    changes: int = 0  # of its id, since one has lasted
    shared: list[str] = field(default_factory=list)  # some of its topics that are stored for other machines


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
    clients: dict[int, KnownClient] = field(default_factory=dict)

    def pack(self) -> str:
        topics = {name: [getattr(topic, key) for key in KnownTopic.__slots__] for name, topic in self.topics.items()}
        moves = [
            [name, destination, *astuple(move)] for name, own in self.moves.items() for destination, move in own.items()
        ]
        clients = [[number, *astuple(client)] for number, client in self.clients.items()]
        return json.dumps([self.name, self.host, self.retired, topics, moves, clients], separators=(",", ":"))


def source_in_use(known: dict[str, KnownSource], login: str) -> KnownSource:
    """Return the source of a login. A new login, or a retired one that was added again, begins with nothing."""
    if login not in known or known[login].retired:
        known[login] = KnownSource()
    return known[login]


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
            for number, *fields in more[1] if len(more) > 1 else ():
                source.clients[number] = KnownClient(*fields[: len(KnownClient.__slots__)])
            found[key.removeprefix(SOURCE_PREFIX)] = source
    return found
