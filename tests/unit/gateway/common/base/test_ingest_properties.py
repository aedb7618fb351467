"""The ingest id and time as user properties."""

import itertools

import pytest

from gateway.broker.core.model.message import Message
from gateway.broker.core.model.record_format import INGESTED, Corrupt, RecordReader, pack_message, read_message
from gateway.common.base.ingest_properties import (
    TAILS,
    as_late,
    encode_ingest_properties,
    had_exact_clock,
    ingest_flags,
    is_late,
    with_clock,
)
from gateway.mqtt.packets import PUBLISH
from gateway.mqtt.properties import decode_properties


@pytest.mark.parametrize(("qos", "late", "exact"), list(itertools.product((0, 1, 2), (0, 1), (False, True))))
def test_ingest_user_properties_include_every_ingest_field(qos: int, late: int, exact: bool) -> None:
    tail = ingest_flags(qos, late, exact)
    assert 0 <= tail < TAILS
    made = encode_ingest_properties(2**40 + 7, 1_700_000_000_123, tail)
    assert decode_properties(made, 0, len(made), PUBLISH).user_properties == [
        ("forebay-id", str(2**40 + 7)),
        ("forebay-received", "1700000000123"),
        ("forebay-clock", "synchronised" if exact else "unsynchronised"),
        ("forebay-late", str(late)),
        ("forebay-qos", str(qos)),
    ]


def test_every_combination_of_ingest_flags_has_a_distinct_precomputed_suffix() -> None:
    assert len({ingest_flags(*one) for one in itertools.product((0, 1, 2), (0, 1), (False, True))}) == TAILS


def test_record_keeps_the_ingest_fields() -> None:
    m = Message(b"t", b"p", 1, True, b"\x01\x00", 99)
    m.ingested_utc, m.ingest_flags = 1_700_000_000_123, 5
    back = read_message(RecordReader(pack_message(m)))
    assert (back.ingested_utc, back.ingest_flags, back.expires_at, back.props, back.payload) == (
        1_700_000_000_123,
        5,
        99,
        b"\x01\x00",
        b"p",
    )
    m.ingested_utc = 0
    assert read_message(RecordReader(pack_message(m))).ingested_utc == 0


def test_record_with_invalid_ingest_fields_is_corrupt() -> None:
    m = Message(b"t", b"p", 1, False)
    m.ingested_utc, m.ingest_flags = 5, TAILS + 2
    packed = pack_message(m)
    assert packed[0] & INGESTED
    with pytest.raises(Corrupt):
        read_message(RecordReader(packed))


def test_changing_one_flag_keeps_the_others():
    for qos, late, exact in itertools.product((0, 1, 2), (0, 1), (False, True)):
        flags = ingest_flags(qos, late, exact)
        assert (is_late(flags), had_exact_clock(flags)) == (late, exact)
        assert as_late(flags) == ingest_flags(qos, 1, exact)
        assert with_clock(flags, not exact) == ingest_flags(qos, late, not exact)
