"""Put a message's arrival time into its payload or its user properties."""

import json
from typing import Final, NamedTuple

from mypy_extensions import i64

from gateway.common.base.value_options import Options
from gateway.mqtt.user_properties import encode_pair, without_prefix

# where a receiver gets the time
OFF: Final = "off"
PAYLOAD: Final = "payload"
PROPERTY: Final = "property"
JSON_VALUES: Final = "json values"  # the payload is replaced by its dated values
LINE_VALUES: Final = "line values"  # likewise, in InfluxDB line protocol

UNIX_MS: Final = "unix_ms"
ISO8601: Final = "iso8601"

REQUEST: Final = ("forebay-timestamp", PROPERTY)  # a user property of CONNECT or CONNACK that asks for the time
RECEIVED_KEY: Final = b"forebay-received"
CLOCK_KEY: Final = b"forebay-clock"

PARSED_BYTES_MAX: Final = 1_048_576  # a larger payload is not parsed
_BOM: Final = b"\xef\xbb\xbf"
_SPACE: Final = b" \t\r\n"
TEXT_BYTES: Final = bytes([byte for byte in range(256) if byte >= 32 or byte in _SPACE])
DAY_MS: Final = 86_400_000


class Stamp(NamedTuple):
    """How a receiver gets the arrival time. ``field`` and ``format`` apply to the payload."""

    place: str
    field: str = "timestamp"
    format: str = UNIX_MS
    values: Options | None = None  # for JSON_VALUES and LINE_VALUES
    sparkplug: bool = False  # Sparkplug messages are converted to values too
    exact_times: bool = False  # for LINE_VALUES: new readings get no checksum within their millisecond
    receiver: str = ""  # of values: the name under which its revisions and changes of ``exact_times`` are stored
    as_fields: bool = False  # for LINE_VALUES: one point for each message and time, with a field for each value


NO_STAMP: Final = Stamp(OFF)


def _refuse(name: str) -> None:
    raise ValueError(name)


# Only the structure matters, so numbers are not converted: that takes quadratic time for a long integer.
_STRICT: Final = json.JSONDecoder(parse_int=len, parse_float=len, parse_constant=_refuse)
_LENIENT: Final = json.JSONDecoder(parse_int=len, parse_float=len, strict=False)  # an object may hold NaN


def with_values(
    stamp: Stamp, values: Options | None, place: str = JSON_VALUES, sparkplug: bool = False, receiver: str = ""
) -> Stamp:
    """Return the form for a receiver that may get values. They have their times, so they replace its ``stamp``.

    A receiver of JSON may expect Sparkplug as it is, unless it is declared with ``sparkplug``.
    """
    if values is None:
        return stamp
    return Stamp(place, NO_STAMP.field, UNIX_MS, values, sparkplug or place == LINE_VALUES, False, receiver)


def line_values(values: Options, receiver: str, exact_times: bool, as_fields: bool = False) -> Stamp:
    """Return the form for an output, or for Telegraf."""
    return Stamp(LINE_VALUES, NO_STAMP.field, UNIX_MS, values, True, exact_times, receiver, as_fields)


def is_sparkplug(topic: bytes) -> bool:
    """Tell whether a topic belongs to Sparkplug, also behind a prefix, or is the STATE topic of Sparkplug 2.2."""
    # ``in`` on bytes is slower than ``find``: it raises and catches a TypeError inside CPython.
    return topic.startswith(b"spBv1.0/") or topic.find(b"/spBv1.0/") >= 0 or topic.startswith(b"STATE/")


def sparkplug_prefix(topic: str) -> str:
    """Return the levels before a Sparkplug topic, such as "line-1/". Any other topic has none."""
    return "" if topic.startswith("spBv1.0/") else topic[: topic.find("/spBv1.0/") + 1]


def with_time(payload: bytes, stamp: Stamp, utc_ms: i64) -> bytes | None:
    """Return the payload with the time. An empty or binary one, and an object that has the field, stay as they are.

    JSON may end with NULs or be in ISO 8859-1. Return None if it is too large or too deeply nested to be parsed.
    """
    if len(payload) > PARSED_BYTES_MAX:
        return None
    content = payload.rstrip(b"\0")
    if not content or content.translate(None, TEXT_BYTES):
        return payload
    body = content.removeprefix(_BOM).strip(_SPACE)
    maybe_binary = len(content) < len(payload)
    try:
        text = body.decode()
    except UnicodeDecodeError:
        text = body.decode("latin-1")
        maybe_binary = True
    value = f'"{iso8601(utc_ms)}"' if stamp.format == ISO8601 else str(utc_ms)
    member = f"{json.dumps(stamp.field)}:{value}".encode()
    try:
        parsed: object = (_LENIENT if body.startswith(b"{") else _STRICT).decode(text)
    except RecursionError:
        return None
    except ValueError:
        if maybe_binary:
            return payload
        parsed = None
        body = json.dumps(payload.decode(), ensure_ascii=False).encode()
    if not isinstance(parsed, dict):
        if maybe_binary and len(body) <= 2:  # such as the 16-bit number 49, which is "1" and a NUL
            return payload
        return b'{"value":' + body + b"," + member + b"}"
    if stamp.field in parsed:
        return payload
    end = payload.rfind(b"}")
    return payload[:end] + (b"," if parsed else b"") + member + payload[end:]


def time_properties(props: bytes, utc_ms: i64, clock: str) -> bytes:
    """Replace the time in encoded properties. With an empty ``clock``, only remove it."""
    rest = without_prefix(without_prefix(props, RECEIVED_KEY), CLOCK_KEY)
    if not clock:
        return rest
    return rest + encode_pair(RECEIVED_KEY, str(utc_ms).encode()) + encode_pair(CLOCK_KEY, clock.encode())


def iso8601(utc_ms: int) -> str:
    """Format a time as in 2026-01-31T12:00:00.000Z. The core cannot import ``datetime``, which has a clock."""
    days, ms = divmod(utc_ms, DAY_MS)
    cycle, day = divmod(days + 719_468, 146_097)  # 400-year cycles since 1 March of the year 0
    year = (day - day // 1460 + day // 36_524 - day // 146_096) // 365
    day -= 365 * year + year // 4 - year // 100
    month = (5 * day + 2) // 153  # 0 = March
    day -= (153 * month + 2) // 5
    date = f"{cycle * 400 + year + month // 10:04d}-{(month + 2) % 12 + 1:02d}-{day + 1:02d}"
    return f"{date}T{ms // 3_600_000:02d}:{ms // 60_000 % 60:02d}:{ms // 1000 % 60:02d}.{ms % 1000:03d}Z"
