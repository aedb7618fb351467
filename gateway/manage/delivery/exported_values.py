"""Recognise the values that an export already has, as when a device has sent its buffer twice."""

from typing import Final, final

from gateway.connectors.collect.value_table import Entry, Values

REMEMBERED: Final = 200_000  # at least so many of the latest values, and at most twice as many


@final
class ExportedValues:
    def __init__(self) -> None:
        self._latest: set[int] = set()
        self._earlier: set[int] = set()

    def new_among(self, values: list[Values], entry: Entry, ties: bytes) -> list[Values]:
        """Return the values of the next message that no earlier message had.

        The message's ``ties`` differ if the gateway took equal values with one time for separate events.
        """
        new: list[Values] = []
        keys: list[int] = []
        for value in values:
            is_dated_by_device = value.get("timestamp") not in (None, entry.time)
            if is_dated_by_device:
                key = _key_of(value, entry.topic, ties)
                if key in self._latest or key in self._earlier:
                    continue
                keys.append(key)
            new.append(value)
        if len(self._latest) >= REMEMBERED:
            self._earlier, self._latest = self._latest, set()
        self._latest.update(keys)
        return new


def _key_of(value: Values, topic: str, ties: bytes) -> int:
    reading = repr(value.get("value")), value.get("quality")
    return hash((topic, value.get("name"), value["timestamp"], reading, ties))
