"""Handler outcomes: ``ack()``, ``drop()``, ``retry()``, ``retry_after(d)`` and ``let_go()``."""

from datetime import timedelta
from enum import StrEnum
from typing import Final, Literal, final


@final
class Kind(StrEnum):
    ACK = "ack"
    DROP = "drop"
    RETRY = "retry"
    RETRY_AFTER = "retry_after"
    LET_GO = "let_go"


@final
class Outcome(Exception):
    """A result that a handler returns or raises. ``delay_s`` applies only to ``retry_after``."""

    kind: Kind
    delay_s: float

    def __init__(self, kind: Kind, delay_s: float = 0.0) -> None:
        super().__init__(kind, delay_s)
        self.kind = kind
        self.delay_s = delay_s

    def __str__(self) -> str:
        return f"{self.kind.value}({self.delay_s:g} s)" if self.kind is Kind.RETRY_AFTER else self.kind.value


def ack() -> Outcome:
    """Acknowledge the message. Returning None does the same."""
    return Outcome(Kind.ACK)


def drop() -> Outcome:
    """Discard the message. It is acknowledged, because MQTT has no other way to remove it."""
    return Outcome(Kind.DROP)


def retry() -> Outcome:
    """Retry the message.

    With ``max_attempts`` or ``dead_letter``, a retry copy is published at once. With neither, the message stays
    unacknowledged, holds a slot of the Receive Maximum and is redelivered when the session resumes.
    """
    return Outcome(Kind.RETRY)


def retry_after(delay: float | timedelta) -> Outcome:
    """Retry by publishing a copy of the message after ``delay`` seconds (0 or more). Raises ValueError."""
    seconds = delay.total_seconds() if isinstance(delay, timedelta) else float(delay)
    if not 0 <= seconds < float("inf"):
        raise ValueError(f"retry_after({delay!r}): expected 0 seconds or more")
    return Outcome(Kind.RETRY_AFTER, seconds)


def let_go() -> Outcome:
    """Leave the message or batch unacknowledged, to be redelivered when the session resumes."""
    return Outcome(Kind.LET_GO)


ACK: Final = Outcome(Kind.ACK)
DROP: Final = Outcome(Kind.DROP)
LET_GO: Final = Outcome(Kind.LET_GO)
RETRY: Final = Outcome(Kind.RETRY)

type OnError = Outcome | Literal["drop", "retry", "stop"]
"""The policy for an uncaught handler exception; "stop" ends the consumer and leaves the message unsettled."""

type OnDecodeError = Outcome | Literal["dead_letter", "drop", "retry", "stop"]
"""The policy for an undecodable payload; "dead_letter" drops it if no dead-letter topic is set."""
