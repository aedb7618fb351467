"""Recognise the values that an export already has, as when a device has sent its buffer twice.

A moment is one tag at one time of its device. A message repeats a moment only if it has the same values for it as the
last message with that moment. So a device with a stopped clock that sends 1, 0 and 1 keeps all three.
mypyc compiles this module, since it handles each value.
"""

import marshal
from typing import Any, Final, final

from gateway.broker.core.model.message import Message
from gateway.broker.features.conversion.tied_series import tie_source
from gateway.common.base.carried_decisions import line_in, ties_in
from gateway.connectors.collect.value_table import Entry, Values

REMEMBERED: Final = 200_000  # at least so many of the latest moments, and at most twice as many
_WITHOUT_REFERENCES: Final = 2  # the version of marshal in which equal values give equal bytes


@final
class ExportedValues:
    def __init__(self) -> None:
        # The hash of each moment's values, by the hash of the moment
        self._latest: dict[int, int] = {}
        self._earlier: dict[int, int] = {}

    def is_repeat(self, message: Message, arrived: int) -> bool:
        """Tell whether the gateway has taken the next message for an earlier one, as it takes a retransmission."""
        original = message.original()
        if not original.offset:
            return False
        key = hash((line_in(message.props), message.topic, arrived, message.serial(), ties_in(message.props)))
        content = hash(message.payload)
        is_known = self._last_hash(key) == content
        self._remember({key: content})
        return is_known

    def new_among(self, values: list[Values], entry: Entry, ties: bytes) -> list[Values]:
        """Return the values of the next message that are no repeats.

        The message's ``ties`` differ if the gateway took equal values with one time for separate events.
        """
        message = hash((entry.place.line, tie_source(entry.topic), ties))  # a resend delivers a birth as data
        moments = [_moment_of(value, entry, message) for value in values]
        readings: dict[int, list[Any]] = {}
        for moment, value in zip(moments, values, strict=True):
            if moment is not None:
                readings.setdefault(moment, []).append((value.get("value"), value.get("quality")))
        # Python's own hash is equal for 1 and true, and for -1 and -2.
        hashes = {moment: hash(marshal.dumps(own, _WITHOUT_REFERENCES)) for moment, own in readings.items()}
        repeated = {moment for moment, own in hashes.items() if own == self._last_hash(moment)}
        self._remember(hashes)
        if not repeated:
            return values
        return [value for moment, value in zip(moments, values, strict=True) if moment not in repeated]

    def _remember(self, hashes: dict[int, int]) -> None:
        if len(self._latest) >= REMEMBERED:
            self._earlier, self._latest = self._latest, {}
        self._latest.update(hashes)

    def _last_hash(self, moment: int) -> int | None:
        latest = self._latest.get(moment)
        return self._earlier.get(moment) if latest is None else latest


def _moment_of(value: Values, entry: Entry, message: int) -> int | None:
    """Return None for a value that is dated by its arrival, which only its whole message can repeat."""
    time = value.get("timestamp")
    is_dated_by_arrival = time is None or time == entry.time
    return None if is_dated_by_arrival else hash((message, value.get("name"), time))
