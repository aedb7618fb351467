"""The live values of the web UI and the API. Times are in UTC ms."""

from typing import NotRequired, TypedDict


class LiveValue(TypedDict):
    has_parts: NotRequired[bool]  # it is an array, a data set or a template, whose parts are stored one by one
    remark: NotRequired[str]  # why it is not good, or why its name has a prefix
    source: str  # a topic, or GROUP/NODE[/DEVICE]
    name: str
    value: str
    rounded: str  # ``value`` for display
    points: list[float]  # for its trend: its numbers since the previous answer, at most one per second
    unit: str
    quality: str  # good, uncertain, bad, stale, or unreadable; then ``value`` has the reason
    time: int | None  # the device's, or that of its arrival; None if neither is known
    stored: bool  # from before the watch began, so there may have been a later one


class LiveValues(TypedDict):
    values: list[LiveValue]
    labels: dict[str, str]  # of the machines that have one, by the ``source`` of these values
    more: bool  # there are other tags, which are not followed
    now: int
