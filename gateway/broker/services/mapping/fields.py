"""Parse the payloads of a mapping without ``values``, which names each JSON field by its path."""

import json
import math
import re
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from gateway.values.model import Scalar

PAYLOAD_BYTES_MAX: Final = 131_072
DEPTH_MAX: Final = 8
METRICS_MAX: Final = 1000  # of one node or device, and so of one message
NAME_BYTES_MAX: Final = 256  # of a metric name or an id
_TIMES_MS: Final = range(946_684_800_000, 4_102_444_800_000)  # the years 2000 to 2099
_NAN: Final = re.compile(r"[+-]?nan", re.IGNORECASE)
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_decode: Final = json.JSONDecoder(object_pairs_hook=tuple).decode  # pairs, so that a repeated key is noticed


class UnfitError(Exception):
    """A message cannot be mapped. The text is the reason for its dead letter; the status shows it, so it quotes no
    value.
    """


def parsed(payload: bytes) -> Any:
    if len(payload) > PAYLOAD_BYTES_MAX:
        raise UnfitError(f"the payload is larger than {PAYLOAD_BYTES_MAX} bytes")
    try:
        text = payload.rstrip(b"\0").decode().removeprefix("\ufeff").strip(" \t\r\n")  # PLCs pad their strings
    except UnicodeDecodeError:
        raise UnfitError("the payload is not UTF-8 text") from None
    if not text:
        raise UnfitError("the payload is empty")
    try:
        return _decode(text)
    except RecursionError:
        raise UnfitError(f"the JSON is nested deeper than {DEPTH_MAX} levels") from None
    except ValueError as error:
        if text[0] in "{[":
            raise UnfitError(f"the payload is not valid JSON: {error}") from None
    if not "".join(text.split()).isprintable():
        raise UnfitError("the payload is binary")
    return math.nan if _NAN.fullmatch(text) else text


def flatten(pairs: Any, folder: str, values: dict[str, Scalar], depth: int) -> None:
    if depth > DEPTH_MAX:
        raise UnfitError(f"the JSON is nested deeper than {DEPTH_MAX} levels")
    if len(folder) > NAME_BYTES_MAX:
        raise UnfitError(f"the name {folder!r:.80} is longer than {NAME_BYTES_MAX} bytes")
    for key, value in pairs:
        name, kind = f"{folder}{key}", type(value)
        if kind is tuple or kind is list:
            flatten(value if kind is tuple else enumerate(value), name + "/", values, depth + 1)
        elif name in values:
            raise UnfitError(f"two of its fields have the name {name!r:.80}")
        elif len(values) == METRICS_MAX:
            raise UnfitError(f"it has more than {METRICS_MAX} values")
        else:
            values[name] = value


def time_of(field: str, value: Scalar) -> int:
    """Read ISO 8601 with a time zone, or Unix time. Only one of s, ms, µs and ns puts a number into this century."""
    if isinstance(value, str):
        try:
            value = float(value)
        except ValueError:
            value = _iso_time(field, str(value))
    if isinstance(value, int | float) and 0 < value < 1e19:
        for ms in (round(value * 1000), round(value), int(value // 1000), int(value // 1_000_000)):
            if ms in _TIMES_MS:
                return ms
    raise UnfitError(f"the time field {field!r} is not a time between the years 2000 and 2099")


def _iso_time(field: str, text: str) -> int | None:
    try:
        moment = datetime.fromisoformat(text)
    except ValueError:
        raise UnfitError(f"the time field {field!r} is neither Unix time nor ISO 8601") from None
    if moment.tzinfo is None:
        raise UnfitError(f"the time field {field!r} has no time zone")
    ms = (moment - _EPOCH) // timedelta(milliseconds=1)
    return ms if ms in _TIMES_MS else None
