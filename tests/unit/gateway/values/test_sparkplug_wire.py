"""A Float is read as the shortest decimal that is the same single-precision number."""

import random
import struct

from gateway.values.model import GOOD
from gateway.values.sparkplug_wire import ABSENT, INT_VALUE, Cursor, timestamps_in
from tests.support.sparkplug import spb_bytes as spb


def read(encoded):
    cursor = Cursor(spb.payload(b"\x65" + encoded, time=1, seq=0))
    assert cursor.next_metric()
    return cursor.float_value()


def by_formatting(encoded):
    (single,) = struct.unpack("<f", encoded)
    candidates = (float(f"{single:.{digits}g}") for digits in (6, 7, 8, 9))
    return next(short for short in candidates if struct.pack("<f", short) == encoded)


def test_arithmetic_gives_the_same_decimal_as_formatting():
    chance = random.Random(1)
    cases = [struct.pack("<f", number) for number in (0.0, -0.0, 2097152.25, 2097152.75, 999999.94, 1e6, 0.001)]
    for exponent in range(105, 160):
        fractions = [0, 1, 2**22, 2**23 - 1, *(chance.getrandbits(23) for _ in range(100))]
        cases += [struct.pack("<I", chance.getrandbits(1) << 31 | exponent << 23 | bits) for bits in fractions]
    cases += [struct.pack("<f", round(chance.uniform(-5000, 5000), chance.randrange(6))) for _ in range(2000)]
    assert [repr(read(encoded)) for encoded in cases] == [repr(by_formatting(encoded)) for encoded in cases]


def test_no_field_passes_to_the_next_metric():
    def fields():
        assert cursor.next_metric()
        return (
            cursor.name(),
            cursor.alias,
            cursor.timestamp,
            cursor.datatype,
            cursor.historical,
            cursor.is_null,
            cursor.quality,
            cursor.unit,
            cursor.value_tag,
            cursor.unusual,
        )

    properties = b"\x0a\x07Quality\x0a\x07engUnit" + bytes.fromhex("1208 080318 8080808008 1205 080c42 014b")
    metric = bytes.fromhex("0a0161 1002 1803 2004 2801 3801 5005 820100 3001 4a23") + properties
    cursor = Cursor(spb.payload(metric, b"", time=1, seq=0))
    assert fields() == ("a", 2, 3, 4, True, True, -(2**31), "K", INT_VALUE, True)
    assert fields() == ("", ABSENT, 0, 0, False, False, GOOD, None, ABSENT, False)


def test_the_payloads_time_stands_in_for_that_of_a_metric():
    assert timestamps_in(spb.payload(b"\x18\x05", b"\x18\x05", b"", b"\x18\x05", time=9, seq=0)) == [5, 9, 5]
