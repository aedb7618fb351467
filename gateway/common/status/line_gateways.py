"""The admitted lines of a central gateway, and the summary that each one sends with its heartbeat."""

from typing import Final, NotRequired, TypedDict

CONNECTED: Final = "connected"
SILENT: Final = "silent"
AWAITED: Final = "not seen yet"

# Why a line's "complete up to" stands still
FACTS_MISSING: Final = "missing"
FACTS_TOO_LARGE: Final = "too large"


class Summary(TypedDict):
    name: str  # the line's own setting
    version: str
    health: str
    problems: list[str]  # the worst few, in short
    problem_count: int
    queued: int  # messages that wait for the central gateway


class LineRow(TypedDict):
    name: str  # as it was admitted
    state: str
    silent_s: int  # at most the time since the central gateway's start; 0 while the line is connected
    last_seen_s: int | None  # how long ago, also before that start; None if that is unknown
    summary: Summary | None  # the latest; None if the line sends none
    facts_fault: NotRequired[str]  # while it is connected, and its machines and gaps do not all arrive
    shared_by: NotRequired[list[str]]  # some client ids, while several uplinks are connected with this login
