"""Map a handler's outcome to an ordered list of actions, without I/O.

A retry copy is made before the original message is acknowledged, so a crash between the two can duplicate a message but
not lose it.
"""

from typing import Final, NamedTuple, final

from gateway.consumer.outcome import Kind, Outcome

RETRY_COUNT: Final = "x-ruststream-retry-count"
"""The user property in which copies carry how often the message was tried before."""
RETRY_FILTER: Final = "x-forebay-retry-filter"
"""The user property in which copies on a shared retry topic carry their handler's filter."""

_COUNT_MAX: Final = 2**64 - 1


@final
class AckError(Exception):
    """An outcome that MQTT cannot express (``kind`` is "unsupported"). Logged and counted, never raised."""

    kind: str

    def __init__(self, text: str, kind: str = "unsupported") -> None:
        super().__init__(text)
        self.kind = kind


@final
class Declared(NamedTuple):
    """The retry settings of a registration. ``copy_to`` is the retry topic, or None."""

    max_attempts: int | None = None
    dead_letter: str | None = None
    copy_to: str | None = None

    @property
    def cap(self) -> int | None:
        """The maximum number of attempts per message. With only a dead-letter topic, it is one."""
        if self.max_attempts is not None:
            return self.max_attempts
        return None if self.dead_letter is None else 1


@final
class Copy(NamedTuple):
    """Publish a copy of the message, and continue once the broker has acknowledged it or the journal has stored it.

    ``tries`` is the copy's retry count; None leaves the message's properties unchanged.
    """

    topic: str
    tries: int | None
    delay_s: float = 0.0


@final
class Acknowledge(NamedTuple):
    """Send PUBACK or PUBREC for the original message."""


@final
class Leave(NamedTuple):
    """Leave the original message unacknowledged, so that it keeps its Receive Maximum slot."""


@final
class Report(NamedTuple):
    """Report that the outcome cannot be carried out."""

    error: AckError


@final
class GiveUp(NamedTuple):
    """Report that the message failed its last attempt and has no dead-letter topic."""


type Action = Copy | Acknowledge | Leave | Report | GiveUp

_ACKNOWLEDGE: Final = (Acknowledge(),)
_LEAVE: Final = (Leave(),)
_NO_ACK: Final = Report(AckError("a QoS 0 delivery has nothing to acknowledge"))
_NO_RETRY: Final = Report(
    AckError("MQTT does not redeliver on a live connection, and neither max_attempts nor dead_letter is set")
)
_NO_TOPIC: Final = Report(AckError("there is no topic for the copy: the filter has no retry_to"))


def settle(qos: int, count: int, outcome: Outcome, declared: Declared) -> tuple[Action, ...]:
    """Return the actions for a delivery of this QoS and retry count. Each must complete before the next."""
    kind = outcome.kind
    if kind is Kind.ACK or kind is Kind.DROP:
        return _ACKNOWLEDGE if qos else (_NO_ACK,)
    if kind is Kind.LET_GO:
        return _leave(qos)
    cap = declared.cap
    if cap is None and kind is Kind.RETRY:
        return (_NO_RETRY, *_leave(qos))
    if cap is not None and count + 1 >= cap:
        last: Action = GiveUp() if declared.dead_letter is None else Copy(declared.dead_letter, None)
        return (last, *_acknowledge(qos))
    if declared.copy_to is None:
        return (_NO_TOPIC, *_leave(qos))
    return (Copy(declared.copy_to, count + 1, outcome.delay_s), *_acknowledge(qos))


def _acknowledge(qos: int) -> tuple[Action, ...]:
    return _ACKNOWLEDGE if qos else ()


def _leave(qos: int) -> tuple[Action, ...]:
    return _LEAVE if qos else ()


def undecoded(qos: int, declared: Declared) -> tuple[Action, ...]:
    """Return the default actions for an undecodable payload: dead-letter it, if a topic is set."""
    if declared.dead_letter is None:
        return _acknowledge(qos)
    return (Copy(declared.dead_letter, None), *_acknowledge(qos))


def count_of(user_properties: list[tuple[str, str]], name: str = RETRY_COUNT) -> int:
    """Return the message's retry count, or 0 if it is absent or malformed."""
    for key, value in user_properties:
        if key == name:
            plain = value.isascii() and value.isdigit() and len(value) <= 20
            return int(value) if plain and int(value) <= _COUNT_MAX else 0
    return 0


def counted(user_properties: list[tuple[str, str]], count: int, name: str = RETRY_COUNT) -> list[tuple[str, str]]:
    """Return the properties in their order, with the retry count replaced."""
    return [pair for pair in user_properties if pair[0] != name] + [(name, str(count))]
