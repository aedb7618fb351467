"""The row in which a source or a destination is shown, in a list."""

from collections.abc import Iterable
from typing import Final, NamedTuple
from urllib.parse import urlencode

from gateway.common.util.units import rate

GOOD: Final = "good"
WARN: Final = "warn"
BAD: Final = "bad"
OFF: Final = "off"  # as planned
IDLE: Final = "idle"  # nothing comes, and nothing is expected
PAST: Final = "past"  # a problem that has ended
_ORDER: Final = (BAD, WARN, OFF, GOOD, IDLE, "")


class Queue(NamedTuple):
    client_id: str
    title: str = ""  # if its destination has several


class Row(NamedTuple):
    name: str
    kind: str
    state: str
    level: str  # the colour of its state
    detail: str = ""  # its topics or address
    rate: str = ""
    figure: str = ""  # a source's last message, or a destination's backlog
    href: str = ""
    error: str = ""
    facts: tuple[tuple[str, str], ...] = ()
    key: str = ""  # the name by which its forms know it; "" if it has none
    is_sending: bool = False  # values get through to a destination, whatever other problems it has
    queued: int = 0  # the messages that ``figure`` names
    queues: tuple[Queue, ...] = ()  # of a destination
    label: str = ""  # of a source; it is shown in place of its name


def worst_first(rows: Iterable[Row]) -> list[Row]:
    return sorted(rows, key=lambda row: _ORDER.index(row.level))


def matching(rows: Iterable[Row], text: str) -> list[Row]:
    wanted = text.casefold()
    return worst_first(row for row in rows if wanted in f"{row.name} {row.label} {row.detail} {row.state}".casefold())


def per_second(value: float | None) -> str:
    return "" if value is None else f"{rate(value)}/s"


def link(path: str, **query: object) -> str:
    return f"{path}?{urlencode(query)}"
