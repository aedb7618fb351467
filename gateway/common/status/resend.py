"""The progress and result of a resend. Times are in UTC ms; see docs/fix/resend.md."""

from collections.abc import Collection
from typing import Final, NotRequired, TypedDict

from gateway.common.status.report import GapRow

ALL_SOURCES: Final = "*"  # in ``reread``

Period = TypedDict("Period", {"from": int, "to": int})


class UnnamedRun(TypedDict):
    """Copies from one source that become gaps themselves, since no stored birth names their values."""

    queue: str
    source: str
    first: int  # the earliest arrival time
    last: int
    messages: int


class Difference(Period):
    """What today's rules would do to a source's rows of a period. The names are those in some of its messages."""

    source: str  # "" = all, since the destination's own options differ
    overwritten: list[str]  # their rows get other values, qualities or units
    left: list[str]  # their rows stay, although today's rules do not give them
    left_under: NotRequired[list[str]]  # the topics, or GROUP/NODE for Sparkplug, under which these rows are stored
    added: list[str]
    has_more: bool  # some list is cut short
    doubled: NotRequired[list[str]]  # those of ``left`` whose readings also get new rows, with other names or times


class CountPeriod(TypedDict):
    """A period whose rows of a counter need another count than today's table gives."""

    topic: str
    field: str
    add: str  # a number, before the scale
    first: tuple[int, int]  # a log offset and its time
    end: tuple[int, int]


class Resend(Period):
    id: int
    queues: list[str]
    done: bool
    percent: int  # of the period that was read
    messages: int  # copies that were queued
    pending: int  # originals that the destination has yet to acknowledge, which were not copied
    own: int  # messages that the destination may have published itself
    commands: int
    expired: int
    unnamed: int  # Sparkplug messages with values that no stored birth names; those values were left out
    unnamed_as_gaps: NotRequired[int]  # those of them that are sent as values, so that each copy is a new gap
    not_stored: list[Period]
    kept_since: NotRequired[int]  # if it is after the period's start: when the history began to take all its topics
    gaps: list[GapRow]  # of the report, whose messages may never have entered the log
    unlogged: int  # messages that were sent at QoS 0 in the hours of the period, which the log does not take
    fills: int  # gaps that close once the destination has acknowledged the copies
    former_filters: NotRequired[
        dict[str, int]
    ]  # of a repair: those of earlier outputs to the database, with their ends
    earlier_periods: NotRequired[
        list[tuple[int, int]]
    ]  # of a repair: sorted arrivals before ``from`` that it takes too
    first_offset: NotRequired[int]  # of an output's repair: unless it is 0, it selects in place of the period
    error: str
    stopped_at: int | None  # after an error: the earliest arrival time that may not have been queued
    original: NotRequired[bool]  # each message is read by the reading options of its arrival, not by today's
    reread: NotRequired[list[str]]  # the sources that it resends, with today's reading options and tags
    answered_topic: NotRequired[str]  # it corrects the rows of this topic by today's ``device_field``, and no more
    takeovers: NotRequired[dict[str, tuple[int, int]]]  # by a new device's filter: the offset and time of its takeover
    count_periods: NotRequired[list[CountPeriod]]
    only_topics: NotRequired[list[str]]  # the present and former topic filters of these sources, unless it is for all
    folder: NotRequired[str]  # the data folder of another gateway, which it reads in place of the history
    covered: NotRequired[Period]  # of which that folder has all that its gateway has not delivered


def names_sources(reread: Collection[str]) -> bool:
    """Tell whether a resend with this ``reread`` is limited to some sources."""
    return bool(reread) and ALL_SOURCES not in reread
