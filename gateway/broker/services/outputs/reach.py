"""What the gateway has written to each database, beyond what the present outputs have got from their queues.

An output's ``Reach`` has its backfills and the rows of the outputs before it. A ``Former`` is what an output expected
of a database that it has left, because it was removed or pointed elsewhere. The next output that writes to that
database inherits it. Times are UTC ms.
"""

import json
from collections.abc import Iterable, Mapping
from dataclasses import asdict, dataclass, field
from typing import Final, final

from gateway.common.status.outputs import FormerWriter
from gateway.common.util.periods import Period, joined

ROW_PREFIX: Final = "database "  # in the state table
REACH_PREFIX: Final = ROW_PREFIX + "reach "  # with an output's name
FORMER_PREFIX: Final = ROW_PREFIX + "former "  # with the id of its progress mark
FORMERS_MAX: Final = 16  # beyond it, the one that has left first is forgotten
TOPICS_MAX: Final = 256  # beyond it, the filters that ended first are forgotten
PERIODS_MAX: Final = 256  # beyond it, the closest periods are joined


@final
@dataclass
class Reach:
    database: str  # see ``OutputRow.database_id``
    series: str  # the name and tags under which the rows are stored
    filters: list[str]  # that the output takes
    since: int = 0  # when the output began to write to this database
    oldest: int = 0  # the earliest arrival of a message that a resend or a former output has written; 0 = none
    former_filters: dict[str, int] = field(default_factory=dict)  # those of former outputs, with their ends
    current_values: list[Period] = field(default_factory=list)  # the arrivals of the values that it began with

    def reach_back(self, arrived: int) -> bool:
        """Return whether the reach has grown."""
        is_older = arrived > 0 and not 0 < self.oldest <= arrived
        if is_older:
            self.oldest = arrived
        return is_older

    def add_current_values(self, periods: Iterable[Period]) -> None:
        self.current_values = joined([*self.current_values, *periods], most=PERIODS_MAX)

    def add_former_filters(self, filters: Iterable[tuple[str, int]]) -> None:
        ends = sorted([*self.former_filters.items(), *filters], key=lambda entry: entry[1])
        self.former_filters = dict(ends[-TOPICS_MAX:])

    def take_in(self, other: Reach) -> None:
        self.reach_back(other.oldest)
        self.add_former_filters(other.former_filters.items())
        self.add_current_values(other.current_values)

    def pack(self) -> bytes:
        return _packed(asdict(self))


@final
@dataclass
class Former:
    writer: FormerWriter
    reach: Reach
    left_at: int
    stored_offset: int  # the database had all messages before this place in the log,
    stored_until: int  # and before this time
    removed_as: str = ""  # the name under which the report has the time since then as the gap `removed`

    @property
    def key(self) -> str:
        return FORMER_PREFIX + self.writer["id"]

    def pack(self) -> bytes:
        return _packed(asdict(self))


def unpack_reach(data: bytes) -> Reach | None:
    try:
        return _reach_of(json.loads(data))
    except ValueError, TypeError, LookupError:
        return None


def unpack_formers(rows: Mapping[str, bytes]) -> dict[str, Former]:
    """Return them by id, and leave out damaged ones."""
    formers = {}
    for key, data in rows.items():
        try:
            if key.startswith(FORMER_PREFIX):
                document = json.loads(data)
                former = Former(**document | {"reach": _reach_of(document["reach"])})
                formers[former.writer["id"]] = former
        except ValueError, TypeError, LookupError:
            continue
    return formers


def _reach_of(document: Mapping[str, object]) -> Reach:
    reach = Reach(**document)  # type: ignore[arg-type]
    reach.current_values = [(first, last) for first, last in reach.current_values]
    return reach


def _packed(document: object) -> bytes:
    return json.dumps(document, separators=(",", ":")).encode()
