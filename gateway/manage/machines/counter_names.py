"""Tell a counter by its name."""

import re
from typing import Final

_WORDS: Final = r"total|count|kwh|\b[mg]?wh\b|consum|volume|m3|m³|parts|cycles"
_COUNTS: Final = re.compile(_WORDS + "|energy$", re.IGNORECASE)  # not ENERGY/Voltage
_IN_A_MESSAGE: Final = re.compile(f"{_WORDS}|energy".encode(), re.IGNORECASE)
_OF_A_PERIOD: Final = re.compile(r"day|daily|shift|batch|job|hour|week|month|year|session|period", re.IGNORECASE)
_OF_A_RATE: Final = re.compile(r"power|\brate\b|_rate|flow_?rate", re.IGNORECASE)
_OF_A_RUN: Final = re.compile(r"time|seq|mqtt|link|boot|err|msg|message|packet|retr", re.IGNORECASE)


def is_named_like_counter(name: str, address: str, unit: str) -> bool:
    return any(_COUNTS.search(text) for text in (name, address, unit)) and not _OF_A_RATE.search(name)


def may_have_counter(topic: bytes, payload: bytes) -> bool:
    """Tell without reading a message whether one of its values may be named like a counter."""
    return any(_IN_A_MESSAGE.search(text) for text in (topic, payload))


def is_named_like_meter(name: str, address: str, unit: str) -> bool:
    """Tell a count of a device's whole life from one that begins again with each shift or each start."""
    begins_again = any(words.search(name) for words in (_OF_A_PERIOD, _OF_A_RUN))
    return is_named_like_counter(name, address, unit) and not begins_again
