"""Write line protocol in the layout "fields": one point for each message and time, with a field for each value.

InfluxDB refuses a field that changes its type. So only a number has the value's plain name, and everything else has a
suffix, such as ``running:bool`` or ``speed:quality``. docs/reference/outputs.md describes the layout.
"""

from collections.abc import Iterator
from typing import Final, final

from gateway.common.base.line_protocol import (
    BOOLEAN_SUFFIX,
    DIGITS_SUFFIX,
    GOOD_QUALITY,
    NUMBER,
    NUMBER_SUFFIX,
    QUALITY_SUFFIX,
    SUFFIXES,
    TEXT,
    TEXT_SUFFIX,
    UNIT_SUFFIX,
    escaped,
    quoted,
)
from gateway.values.forms import PART_CHARS, Points, fields_of, head_of, prepare_points, text_lines
from gateway.values.line_writer import Frame, LineWriter
from gateway.values.model import GOOD, Value

# InfluxDB's own columns, the tags, and the fields of an unreadable payload
_RESERVED: Final = frozenset(
    "time _time _start _stop _value _field _measurement topic gateway part payload payload_base64 error".split()
)
_USUAL_START: Final = NUMBER + "="
_USUAL_NOTES: Final = "," + GOOD_QUALITY


@final
class FieldPoints(Points):
    """``times`` gives each value its timestamp. ``source`` is the topic, or the decoded topic of a node or device."""

    def __init__(self, times: Points, source: str) -> None:
        self._times = times
        self._source = source

    def begin(self, topic: str, values: list[Value]) -> Iterator[None] | None:
        return self._times.begin(topic, values)

    def writer_for_plan(self) -> LineWriter | None:
        return None if self._times.writer_for_plan() is None else LineWriter(as_fields=True)

    def lines(self, topic: str, values: list[Value]) -> bytes:
        prepare_points(topic, values)
        head = head_of(self._source)
        lines: list[str] = []
        fields: list[str] = []  # of the open point
        open_time = ""
        for value in values:
            time = self._times.timestamp(value)
            if fields and time != open_time:
                lines.append(f"{head} {','.join(fields)}{open_time}\n")
                fields = []
            open_time = time
            reading = value.value
            if isinstance(reading, str) and len(reading) > PART_CHARS:
                key = _key_of(value.name)
                lines += text_lines(head, key + TEXT_SUFFIX, reading, _quality(key, value) + _unit(key, value), time)
            else:
                fields.append(_fields(value))
        if fields:
            lines.append(f"{head} {','.join(fields)}{open_time}\n")
        return "".join(lines).encode()


def number_frame(value: Value, source: str, as_fields: bool) -> Frame:
    """Return the frame for the numbers, or the booleans, that are like this value. It must have its ``series``."""
    if value.number:
        return _quoted_frame(value, source, as_fields)
    if as_fields:
        key = _key_of(value.name)
        return Frame(head_of(source), _number_key(key, value) + "=", _notes(key, value))
    field, _, rest = fields_of(value).partition("=")
    notes = rest[rest.index(",") :]
    # Thousands of frames share the usual texts.
    start = _USUAL_START if field == NUMBER else field + "="
    return Frame(value.series, start, _USUAL_NOTES if notes == _USUAL_NOTES else notes)


def _quoted_frame(value: Value, source: str, as_fields: bool) -> Frame:
    if as_fields:
        key = _key_of(value.name)
        return Frame(head_of(source), f'{key}{TEXT_SUFFIX}="', _notes(key, value), f'",{_number_key(key, value)}=')
    fields = fields_of(value)
    return Frame(value.series, f'{TEXT}="', fields[fields.index(",") :], f'",{NUMBER}=')


def whole_frame(value: Value, source: str, as_fields: bool) -> Frame:
    """Return a frame that has the whole value, and needs no number. A text may have at most PART_CHARS."""
    if as_fields:
        return Frame(head_of(source), _fields(value), "")
    reading = value.value
    text = f"{TEXT}={quoted(reading)}," if isinstance(reading, str) else ""
    return Frame(value.series, text + fields_of(value), "")


def _fields(value: Value) -> str:
    key, reading = _key_of(value.name), value.value
    if reading is None:
        return _quality(key, value) + _unit(key, value)
    if isinstance(reading, str):
        twin = f",{_number_key(key, value)}={value.number}" if value.number else ""
        return f"{key}{TEXT_SUFFIX}={quoted(reading)}{twin}{_notes(key, value)}"
    number = "true" if reading is True else "false" if reading is False else repr(reading)
    digits = "" if value.datatype in ("Double", "Boolean") else f',{key}{DIGITS_SUFFIX}="{number}"'
    return f"{_number_key(key, value)}={number}{digits}{_notes(key, value)}"


def _key_of(name: str) -> str:
    """Escape a name as a tag is escaped. A quote would begin a text, and a suffix would pass for another field."""
    key = escaped(name).replace('"', "%22")
    if key.endswith(SUFFIXES):
        start, _, suffix = key.rpartition(":")
        return f"{start}%3A{suffix}"
    return key


def _number_key(key: str, value: Value) -> str:
    if isinstance(value.value, bool):
        return key + BOOLEAN_SUFFIX
    return key + NUMBER_SUFFIX if key in _RESERVED else key


def _notes(key: str, value: Value) -> str:
    """Return the fields that follow a reading, each after a comma."""
    quality = "" if value.quality == GOOD else "," + _quality(key, value)
    return quality + _unit(key, value)


def _quality(key: str, value: Value) -> str:
    return f"{key}{QUALITY_SUFFIX}={value.quality}i"


def _unit(key: str, value: Value) -> str:
    return f",{key}{UNIT_SUFFIX}={quoted(value.unit[:PART_CHARS])}" if value.unit else ""
