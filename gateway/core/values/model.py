"""The options and the results of reading a payload."""

from collections.abc import Callable
from typing import Final, TypeAlias, final

Scalar: TypeAlias = bool | int | float | str | None

# qualities, as in OPC DA and Sparkplug
GOOD: Final = 192
UNCERTAIN: Final = 64
BAD: Final = 0

PAYLOAD_BYTES_MAX: Final = 4_194_304
DEPTH_MAX: Final = 16
VALUES_MAX: Final = 50_000
NAME_CHARS_MAX: Final = 1024
ALL_NAMES_CHARS_MAX: Final = 8_388_608  # a long folder is repeated in every name below it


class UnreadableError(Exception):
    """A payload has no values that could be trusted. The text gives the reason, and quotes no value."""


@final
class Options:
    """What a user can say about a topic's payloads. Each field name replaces the usual spellings of its role."""

    def __init__(self) -> None:
        self.arrival_time: bool = False  # ignore the device's times
        # Converts a local time, in ms since 1970, to UTC. It returns None for a time that is repeated or skipped.
        self.zone: Callable[[int], int | None] | None = None
        self.decimal_comma: bool = False
        self.name_field: str = ""
        self.value_field: str = ""
        self.time_field: str = ""  # may also be a path from the top, such as "header/sent" or "0/bt"
        self.quality_field: str = ""
        self.unit_field: str = ""
        self.good_quality: str = ""  # the one spelling of a good quality; any other is then bad


@final
class Value:
    def __init__(self, name: str, value: Scalar, time: int, quality: int, unit: str, origin: int = 0) -> None:
        self.name = name
        self.value = value  # None for null, NaN and infinity
        self.time = time  # UTC ms; while the payload is being read, 0 stands for the arrival time
        self.quality = quality
        self.unit = unit  # "" = none
        self.from_device: bool = time != 0  # the time is the device's
        self.origin = origin  # identifies its place in the payload's structure
        self.variant: int = 0  # identifies its tag's further names, such as an id beside the name


@final
class Result:
    """The values of one message, or the ``error`` that says why it has none."""

    def __init__(self) -> None:
        self.values: list[Value] = []
        self.shape: str = ""  # the structure that was recognized
        self.error: str = ""
        self.rejected_times: int = 0  # device times that gave way to the arrival time
        self.notes: dict[str, bool] = {}  # explanations for the user, in order
        self._chars: int = 0

    def add(self, value: Value) -> None:
        self._chars += len(value.name)
        if len(self.values) == VALUES_MAX or self._chars > ALL_NAMES_CHARS_MAX:
            raise UnreadableError(f"it has more than {VALUES_MAX} values, or their names are too long")
        self.values.append(value)


def joined(folder: str, name: str) -> str:
    if len(folder) + len(name) >= NAME_CHARS_MAX:
        raise UnreadableError(f"a name is longer than {NAME_CHARS_MAX} characters")
    return folder + "/" + name if folder else name
