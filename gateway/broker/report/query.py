"""What a report is asked for, and what it is built from."""

from collections.abc import Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import Final, NamedTuple

from gateway.broker.core.model.traffic import at_most
from gateway.broker.machines import sources
from gateway.broker.report.state import NEVER, Previous, QueuedRanges
from gateway.common.util.working_hours import WorkingHours

NO_END: Final = NEVER
_NAMES_MAX: Final = 50  # a source with more topics gets the gaps of the filters that stand for them


class UnknownDestinationError(LookupError):
    """No destination has that name."""


class Declared(NamedTuple):
    """A collector in the settings that needs a persistent session."""

    user: str
    client_id: str  # a pattern
    topics: list[str]


@dataclass(frozen=True)
class Query:
    """What a report is asked for: a period in UTC ms, and optionally one destination or source."""

    first: int
    last: int = NO_END
    destination: str = ""
    source: str = ""
    strict: bool = False  # an interruption makes the verdict incomplete
    hours: bool = False  # list the totals of each hour
    host_id: str = ""  # another name for the destination of the local Sparkplug host
    collectors: tuple[Declared, ...] = ()
    decoded_prefix: str = ""
    remote_hosts: tuple[tuple[str, str], ...] = ()  # the id of each uplink's primary host, and the uplink's name
    clip: bool = False  # leave out the time before this gateway first recorded
    fixed_start: bool = False  # ``first`` was given as a time, so all time from then on needs records
    working_hours: tuple[tuple[str, WorkingHours], ...] = ()  # of the inputs that are off at times, by topic
    topics: tuple[str, ...] = ()  # of the source, if ``source`` is only its name

    @cached_property
    def source_names(self) -> list[str]:
        """The topics, nodes or prefixes that select the source; none for all sources."""
        topics = at_most(list(self.topics), _NAMES_MAX) or [self.source]
        return [sources.node_of(topic) or topic for topic in topics if topic]


class StoredReport(NamedTuple):
    """The rows of the report. A running broker adds its ``queues``; of a stopped one, ``previous`` is known."""

    rows: Mapping[str, bytes]
    now: int
    queues: list[QueuedRanges] | None = None
    previous: Previous | None = None
