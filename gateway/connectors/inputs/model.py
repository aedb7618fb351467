"""What the process of an input needs from a protocol, and what it offers to one."""

import math
import os
import socket
import struct
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple, Protocol

from gateway.common.settings.plc.tag_choice import Choice
from gateway.common.status.inputs import Cover, Node, PollFigures
from gateway.common.util.times import utc_ms
from gateway.connectors.inputs.delivery import DeliveryMeter
from gateway.values.model import BAD

NO_VALUE: Final = "the device has no value"
BUSY: Final = "the device is busy"  # in a sample's error; it says nothing about the tag


class InputError(Exception):
    """The PLC cannot be read; the message names the cause."""

    waited_ms = 0  # the duration of the poll that has failed


class UntrustedError(InputError):
    """The user has not accepted the PLC's certificate, which has this fingerprint."""

    def __init__(self, text: str, fingerprint: str) -> None:
        super().__init__(text)
        self.fingerprint = fingerprint


class UnreadableError(Exception):
    """The PLC has answered, but one tag's bytes are no value; the message says why."""


class NoValueError(UnreadableError):
    """The device itself says that it has no value, as an inverter does at night. That is no failure."""


class Sample(NamedTuple):
    name: str
    value: object  # a JSON value; None if the quality is bad
    time: int  # UTC ms
    quality: int
    unit: str
    error: str = ""
    is_repeat: bool = False  # of an unchanged value, and dated when it was repeated
    has_no_value: bool = False  # it is bad only because the device says so


def sample(name: str, value: object, time: int, quality: int, unit: str) -> Sample:
    """Make a sample. JSON has no NaN or infinity, so they are bad."""
    if isinstance(value, float) and not math.isfinite(value):
        return Sample(name, None, time, BAD, unit, f"the value is {value}", has_no_value=True)
    return Sample(name, value, time, quality, unit)


def failed_sample(name: str, unit: str, error: str) -> Sample:
    return Sample(name, None, utc_ms(), BAD, unit, error)


def unreadable_sample(name: str, unit: str, error: UnreadableError) -> Sample:
    return failed_sample(name, unit, str(error))._replace(has_no_value=isinstance(error, NoValueError))


def bcd_number(data: bytes) -> int:
    """Read a number with one decimal digit in each half of a byte. Raises UnreadableError."""
    if not data.hex().isdigit():
        raise UnreadableError(f"0x{data.hex()} is no BCD number")
    return int(data.hex())


def text_of(data: bytes, encoding: str = "") -> str:
    """Decode a PLC's text, which is often not in UTF-8. Raises UnreadableError if it is not in a given encoding."""
    if encoding:
        try:
            return data.decode(encoding)
        except UnicodeError:
            raise UnreadableError(f"the text is not in {encoding}") from None
    try:
        return data.decode()
    except UnicodeDecodeError:
        return data.decode("latin-1")


def shortest_single(value: float) -> float:
    """Return the shortest decimal that gives the same 32-bit float: 21.3 in place of 21.299999237060547."""
    for digits in (6, 7, 8):
        short = float(f"{value:.{digits}g}")
        if abs(short) < 3.4e38 and struct.pack("f", short) == struct.pack("f", value):
            return short
    return float(f"{value:.9g}")


class MeasuredRead(NamedTuple):
    samples: list[Sample]
    poll: PollFigures | None  # None if the PLC is not polled


class Sink(Protocol):
    """Both methods return when the gateway has stored what they were given.

    Only a polled PLC's sink returns at once, since such a PLC keeps nothing (``poll_buffer``).
    """

    async def publish(self, samples: Sequence[Sample]) -> None: ...

    async def missed(self, cause: str, first: int, last: int) -> None: ...  # a gap, in UTC ms


class Device(Protocol):
    """A PLC. The methods raise InputError. After an error, ``disconnect`` and ``connect`` follow."""

    failures: dict[str, str]  # why a tag cannot be read, by its name
    meter: DeliveryMeter
    cover: Cover | None  # how long a downtime the PLC's own queues bridge; None if it has none, or it is unknown
    certificate_end: int | None  # of the PLC's trusted certificate, in UTC seconds

    async def connect(self) -> None: ...

    async def run(self, sink: Sink, on_progress: Callable[[bool], None]) -> None:
        """Publish values until an error occurs.

        Call ``on_progress`` whenever the PLC has answered, from the moment at which each tag's value is published.
        Tell it whether the PLC has kept and supplied all values since the last call, also that of an earlier process.
        """

    async def read(self) -> list[Sample]:
        """Return the current value of each tag."""

    async def test(self) -> MeasuredRead:
        """Like ``read``, but also measure what that takes."""

    def repeat(self) -> None:
        """Publish each tag's value soon, even if it has not changed."""

    def now(self) -> int:
        """Return the present time by the clock that dates the values."""

    def clock_offset(self) -> tuple[int, bool]:
        """Return the ms that are added to the PLC's times, and whether they are only disputed, and so not added."""

    def is_caught_up(self) -> bool:
        """Tell whether the last published values are the PLC's present ones, with no newer ones waiting in it."""

    def is_current(self, name: str) -> bool:
        """Tell whether the PLC's last answer holds for a tag, which it does not for one that the poll has left out."""

    async def mark_lost(self, sink: Sink) -> None:
        """Turn the values bad at the destinations, since the PLC has failed again after a new attempt."""

    async def browse(self, node: str, recursive: bool, choice: Choice) -> list[Node]: ...

    async def disconnect(self, for_good: bool) -> None:
        """Close the connection. Unless it is ``for_good``, the PLC goes on queueing values."""


def unreachable(error: OSError) -> str:
    """Describe a failed or lost connection."""
    if isinstance(error, TimeoutError):
        return "no answer: check the address, the cable and the firewall"
    if isinstance(error, socket.gaierror):
        return f"the host name cannot be resolved: {error.strerror}"
    return os.strerror(error.errno).lower() if error.errno else str(error).lower() or "the connection was lost"
