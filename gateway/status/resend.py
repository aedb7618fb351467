"""The progress and result of a resend. Times are in UTC ms; see docs/how-to/resend.md."""

from typing import TypedDict

Period = TypedDict("Period", {"from": int, "to": int})


class Resend(Period):
    id: int
    queues: list[str]
    done: bool
    percent: int  # of the log that was read
    messages: int  # copies that were queued
    pending: int  # originals that the destination has yet to acknowledge, which were not copied
    own: int  # messages that the destination may have published itself
    commands: int
    expired: int
    unnamed: int  # Sparkplug messages with values that no stored birth names; those values were left out
    not_stored: list[Period]
    error: str
    stopped_at: int | None  # the arrival time of the message at which an error ended it
