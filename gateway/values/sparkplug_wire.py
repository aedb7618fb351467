"""Walk the protobuf encoding of a Sparkplug payload, without making an object for each metric.

It reads what most nodes send: scalar values in their specified fields, with a quality and a unit. It marks anything
else as unusual and leaves it to the full decoder, which also explains what is wrong with a payload.
"""

from struct import Struct
from typing import Final, final

from mypy_extensions import i64

from gateway.values.model import GOOD

ABSENT: Final = -1

# A tag is a field's number times 8, plus its wire type.
_PAYLOAD_TIMESTAMP: Final = 0x08
_PAYLOAD_METRIC: Final = 0x12
_PAYLOAD_SEQ: Final = 0x18
_NAME: Final = 0x0A
_ALIAS: Final = 0x10
_TIMESTAMP: Final = 0x18
_DATATYPE: Final = 0x20
_IS_HISTORICAL: Final = 0x28
_IS_TRANSIENT: Final = 0x30
_IS_NULL: Final = 0x38
_METADATA: Final = 0x42
_PROPERTIES: Final = 0x4A
INT_VALUE: Final = 0x50
LONG_VALUE: Final = 0x58
FLOAT_VALUE: Final = 0x65
DOUBLE_VALUE: Final = 0x69
BOOLEAN_VALUE: Final = 0x70
STRING_VALUE: Final = 0x7A
_TEMPLATE_VALUE: Final = 0x92
_PROPERTY_KEY: Final = 0x0A
_PROPERTY_VALUE: Final = 0x12

_VARINT: Final = 0
_FIXED64: Final = 1
_BYTES: Final = 2
_FIXED32: Final = 5

# How a property's value begins: its type, an explicit is_null = false or none, and the tag of the value.
_INT32_PROPERTY: Final = [b"\x08\x03\x18", b"\x08\x03\x10\x00\x18"]
_STRING_PROPERTY: Final = [b"\x08\x0c\x42", b"\x08\x0c\x10\x00\x42"]

_SINGLE: Final = Struct("<f")
_DOUBLE: Final = Struct("<d")
_SCALE_MAX: Final = 100_000_000_000  # its product with a mantissa of 24 bits fits an i64


@final
class UnusualError(Exception):
    """The payload needs the full decoder."""


def _shortest_decimal(exponent: i64, fraction: i64) -> float:
    """Return the decimal with the fewest places that rounds to the single-precision number with these fields.

    This is many times faster than formatting, but only for the usual sizes, from about 0.001 to 8 million. It may
    return 0.0 for others.
    """
    shift: i64 = 150 - exponent  # the number is mantissa / 2 ** shift
    if shift < 1 or shift > 33:
        return 0.0
    mantissa: i64 = fraction + 0x80_0000
    divisor: i64 = 1
    divisor <<= shift
    scale: i64 = 1
    while scale <= _SCALE_MAX:
        digits: i64 = (mantissa * scale) >> shift
        error: i64 = mantissa * scale - digits * divisor
        if 2 * error > divisor or (2 * error == divisor and digits & 1 != 0):  # round half to even
            digits += 1
            error = divisor - error
        if 2 * error < scale:  # less than half a step of the mantissa
            return float(digits) / float(scale)
        scale *= 10
    return 0.0


@final
class Cursor:
    """The fields of one metric at a time. Every method raises UnusualError for bytes that it cannot walk."""

    def __init__(self, data: bytes) -> None:
        self._data = data
        self._at: i64 = 0
        self._end: i64 = len(data)  # of the message that is being read
        self._next_metric: i64 = 0
        self._top_bit: bool = False  # the last number has a 64th bit, which an i64 cannot hold
        self.payload_timestamp: i64 = 0
        self.metrics: i64 = 0
        self.has_body: bool = False  # ``next_metric`` has passed another field, such as a compressed payload
        # the present metric
        self.unusual: bool = False  # it has a field that only the full decoder reads
        self.alias: i64 = ABSENT
        self.timestamp: i64 = 0
        self.datatype: i64 = 0
        self.historical: bool = False
        self.is_null: bool = False
        self.quality: i64 = GOOD
        self.unit: str | None = None
        self.value_tag: i64 = ABSENT
        self.number: i64 = 0  # the low 63 bits of an integer or boolean value
        self.number_top_bit: bool = False
        self._name_at: i64 = 0
        self._name_end: i64 = 0
        self._value_at: i64 = 0
        self._value_end: i64 = 0
        self._template_at: i64 = 0
        self._template_end: i64 = 0

    def read_header(self) -> None:
        """Count the metrics, and find the payload's timestamp, which may follow them."""
        while self._at < self._end:
            tag = self._varint()
            if tag == _PAYLOAD_METRIC:
                self._skip(_BYTES)
                self.metrics += 1
            elif tag == _PAYLOAD_TIMESTAMP:
                self.payload_timestamp = self._small()
            elif tag == _PAYLOAD_SEQ:
                self._varint()
            else:
                raise UnusualError()

    def next_metric(self) -> bool:
        """Read the next metric; return False after the last."""
        self._at = self._next_metric
        self._end = len(self._data)
        while self._at < self._end:
            tag = self._varint()
            if tag == _PAYLOAD_METRIC:
                size = self._size()
                self._end = self._at + size
                self._next_metric = self._end
                self._read_metric()
                return True
            if tag == _PAYLOAD_TIMESTAMP:
                self.payload_timestamp = self._varint()
            else:
                self._skip(tag & 7)
                self.has_body = self.has_body or tag != _PAYLOAD_SEQ
        return False

    def has_name(self) -> bool:
        return self._name_end > self._name_at

    def name(self) -> str:
        return self._text(self._name_at, self._name_end)

    def members(self) -> Cursor | None:
        """Return a cursor for the members of a template, which have the same field as a payload's metrics."""
        if self._template_end == 0:
            return None
        return Cursor(self._data[self._template_at : self._template_end])

    def string_value(self) -> str:
        return self._text(self._value_at, self._value_end)

    def double_value(self) -> float:
        value: float = _DOUBLE.unpack_from(self._data, self._value_at)[0]
        return value

    def float_value(self) -> float:
        """Return the shortest decimal that is the same single-precision number: 0.1, not 0.10000000149."""
        bits: i64 = 0
        at: i64 = self._value_end
        while at > self._value_at:
            at -= 1
            byte: i64 = self._data[at]
            bits = bits * 256 + byte
        magnitude = _shortest_decimal((bits >> 23) & 0xFF, bits & 0x7F_FFFF)
        if magnitude > 0.0:
            return -magnitude if bits >> 31 != 0 else magnitude
        single: float = _SINGLE.unpack_from(self._data, self._value_at)[0]
        encoded = self._data[self._value_at : self._value_end]
        for pattern in ("%.6g", "%.7g", "%.8g", "%.9g"):
            short = float(pattern % single)
            try:
                if _SINGLE.pack(short) == encoded:
                    return short
            except OverflowError:
                break
        return single

    def _read_metric(self) -> None:
        self.unusual = False
        self.alias = ABSENT
        self.timestamp = 0
        self.datatype = 0
        self.historical = False
        self.is_null = False
        self.quality = GOOD
        self.unit = None
        self.value_tag = ABSENT
        self._name_at = 0
        self._name_end = 0
        self._template_end = 0
        has_properties = False
        while self._at < self._end:
            tag = self._varint()
            if tag == _ALIAS:
                self.alias = self._small()
            elif tag == _TIMESTAMP:
                self.timestamp = self._small()
            elif tag == _DATATYPE:
                self.datatype = self._small()
            elif tag == INT_VALUE or tag == LONG_VALUE or tag == BOOLEAN_VALUE:
                self.value_tag = tag
                self.number = self._varint()
                self.number_top_bit = self._top_bit
            elif tag == DOUBLE_VALUE or tag == FLOAT_VALUE or tag == STRING_VALUE:
                self.value_tag = tag
                self._value_at = self._skip(tag & 7)
                self._value_end = self._at
            elif tag == _NAME:
                self._name_at = self._skip(_BYTES)
                self._name_end = self._at
            elif tag == _IS_HISTORICAL:
                self.historical = self._small() != 0
            elif tag == _IS_NULL:
                self.is_null = self._small() != 0
            elif tag == _PROPERTIES and not has_properties:
                has_properties = True
                self._read_properties()
            elif tag == _TEMPLATE_VALUE:
                self._template_at = self._skip(_BYTES)
                self._template_end = self._at
                self.unusual = True
            else:
                self._skip(tag & 7)
                self.unusual = self.unusual or (tag != _IS_TRANSIENT and tag != _METADATA)

    def _read_properties(self) -> None:
        """Read the quality and the unit from a property set, which lists its keys and its values separately."""
        metric_end = self._end
        size = self._size()
        properties_end = self._at + size
        self._end = properties_end
        keys: list[bytes] = []
        values: i64 = 0
        while self._at < properties_end:
            tag = self._varint()
            start = self._skip(tag & 7)
            end = self._at
            if tag == _PROPERTY_KEY:
                keys.append(self._data[start:end])
            elif tag == _PROPERTY_VALUE and values < len(keys):
                self._read_property(keys[values], start, end)
                self._at = end
                self._end = properties_end
                values += 1
            else:
                self.unusual = True
        if values != len(keys):
            self.unusual = True
        self._end = metric_end

    def _read_property(self, key: bytes, start: i64, end: i64) -> None:
        if key != b"Quality" and key != b"engUnit":
            self.unusual = self.unusual or not key.isascii()
            return
        self._at = start
        self._end = end
        if key == b"Quality" and self._passes(_INT32_PROPERTY):
            self.quality = self._varint() & 0xFFFF_FFFF
            if self.quality >= 0x8000_0000:
                self.quality -= 0x1_0000_0000
        elif key == b"engUnit" and self.unit is None and self._passes(_STRING_PROPERTY):
            text_at = self._skip(_BYTES)
            self.unit = self._text(text_at, self._at)
        if self._at != end:
            self.unusual = True

    def _passes(self, beginnings: list[bytes]) -> bool:
        """Move past one of these beginnings, if one follows."""
        for beginning in beginnings:
            after: i64 = self._at + len(beginning)
            if after <= self._end and self._data[self._at : after] == beginning:
                self._at = after
                return True
        return False

    def _text(self, start: i64, end: i64) -> str:
        try:
            return self._data[start:end].decode()
        except UnicodeDecodeError:
            raise UnusualError() from None

    def _skip(self, wire_type: i64) -> i64:
        """Move past a field's content, and return where it begins."""
        if wire_type == _VARINT:
            start = self._at
            self._varint()
            return start
        size: i64
        if wire_type == _BYTES:
            size = self._size()
        elif wire_type == _FIXED64:
            size = 8
        elif wire_type == _FIXED32:
            size = 4
        else:
            raise UnusualError()
        if size > self._end - self._at:
            raise UnusualError()
        self._at += size
        return self._at - size

    def _size(self) -> i64:
        size = self._small()
        if size > self._end - self._at:
            raise UnusualError()
        return size

    def _small(self) -> i64:
        number = self._varint()
        if self._top_bit:
            raise UnusualError()
        return number

    def _varint(self) -> i64:
        """Tags and most sizes have one byte. That case is short enough for the compiler to inline."""
        if self._at < self._end:
            byte: i64 = self._data[self._at]
            if byte < 128:
                self._at += 1
                self._top_bit = False
                return byte
        return self._long_varint()

    def _long_varint(self) -> i64:
        data = self._data
        value: i64 = 0
        shift: i64 = 0
        at = self._at
        self._top_bit = False
        while at < self._end:
            byte: i64 = data[at]
            at += 1
            if shift == 63:
                if byte > 1:
                    break
                self._top_bit = byte == 1
            else:
                value |= (byte & 127) << shift
            if byte < 128:
                self._at = at
                return value
            shift += 7
        raise UnusualError()


def timestamps_in(payload: bytes) -> list[int]:
    """Return the times of a payload's metrics, without direct repeats; 0 stands for none. Raises UnusualError."""
    cursor = Cursor(payload)
    cursor.read_header()
    times: list[int] = []
    previous: i64 = ABSENT
    while cursor.next_metric():
        time: i64 = cursor.timestamp if cursor.timestamp else cursor.payload_timestamp
        if time != previous:
            times.append(time)
            previous = time
    return times


def metric_keys_in(payload: bytes) -> list[object]:
    """Return what identifies each different metric of a payload: its alias and any name. Raises UnusualError."""
    cursor = Cursor(payload)
    keys: dict[object, bool] = {}
    while cursor.next_metric():
        if cursor.unusual:
            raise UnusualError()
        key: object = (cursor.alias, cursor.name()) if cursor.has_name() else cursor.alias
        keys[key] = True
    if cursor.has_body:
        raise UnusualError()
    return list(keys)
