"""Serialized values survive a round trip, and truncated ones raise Corrupt."""

from collections.abc import Callable

import pytest

from gateway.broker.core.model.message import Message
from gateway.broker.core.model.record_format import (
    Corrupt,
    RecordReader,
    SessionState,
    TargetSet,
    delayed_publisher,
    merge_segment_targets,
    number,
    pack_delayed,
    pack_message,
    pack_segment_targets,
    pack_state,
    pack_target,
    pack_will,
    read_message,
    u64,
    unpack_delayed,
    unpack_segment_targets,
    unpack_state,
    unpack_targets,
    unpack_will,
    will_publisher,
)
from gateway.common.base.identity import CERTIFICATE, Identity
from gateway.mqtt.packets import Will
from tests.unit.gateway.broker.core.known_state import assert_fields, dated_message, with_fields


def message() -> bytes:
    return pack_message(Message(b"a/b", b"payload", 2, True, b"\x26\x00\x01k\x00\x01v", 1 << 40))


def state() -> bytes:
    s = SessionState()
    s.cursor, s.settled_ahead, s.id_end = 1 << 33, [(1 << 33) + 9, (1 << 33) + 2, (1 << 33) + 70_000], 2048
    s.sent, s.released, s.awaiting_pubrel = [(7, 300, 1 << 34)], [9, 65_535], [1]
    return pack_state(s)


def targets() -> bytes:
    wide = TargetSet(0, pack_target(1, 1, True, None) + pack_target(1 << 30, 2, False, [1, 268_435_455]), [])
    wide.messages, wide.bytes = 3, 1 << 40
    return pack_segment_targets([wide], 10, 20, 30)


def will() -> bytes:
    return pack_will(Will(b"w", b"gone", 1, True, b"", 60, 5), 1 << 41)


def delayed() -> bytes:
    return pack_delayed(1 << 41, "p", Message(b"w", b"late", 1, True, b"", 1 << 40))


@pytest.mark.parametrize("n", [0, 127, 128, 16_383, 16_384, 1 << 35, (1 << 56) - 1])
def test_numbers_of_any_size_survive_a_round_trip(n: int) -> None:
    assert RecordReader(number(n)).number() == n


def test_unterminated_number_is_corrupt() -> None:
    with pytest.raises(Corrupt):
        RecordReader(b"\xff" * 12).number()


def test_fixed_width_numbers_are_read_correctly() -> None:
    r = RecordReader(u64(1 << 50) + b"\x01\x02")
    assert r.u64() == 1 << 50
    assert r.u16() == 258
    assert not r.more()


def test_message_survives_a_round_trip() -> None:
    m = read_message(RecordReader(message()))
    assert (m.topic, m.payload, m.qos, m.retain, m.props, m.expires_at) == (
        b"a/b",
        b"payload",
        2,
        True,
        b"\x26\x00\x01k\x00\x01v",
        1 << 40,
    )


def test_a_message_that_never_expires_has_no_deadline() -> None:
    assert read_message(RecordReader(pack_message(Message(b"t", b"", 0, False)))).expires_at == 0


def test_session_state_survives_a_round_trip() -> None:
    s = unpack_state(state())
    assert (s.cursor, s.id_end) == (1 << 33, 2048)
    assert s.settled_ahead == [(1 << 33) + 2, (1 << 33) + 9, (1 << 33) + 70_000]
    assert (s.sent, s.released, s.awaiting_pubrel) == ([(7, 300, 1 << 34)], [9, 65_535], [1])


def test_segment_targets_survive_a_round_trip() -> None:
    first, time, expires, sets = unpack_segment_targets(targets())
    assert (first, time, expires) == (10, 20, 30)
    assert [(s.messages, s.bytes) for s in sets] == [(3, 1 << 40)]
    found = [(t.sid, t.qos, t.retain_as_published, t.identifiers) for t in sets[0].targets]
    assert found == [(1, 1, True, None), (1 << 30, 2, False, [1, 268_435_455])]


@pytest.mark.parametrize("expiry", [-1, 0, 60])
def test_will_survives_a_round_trip(expiry: int) -> None:
    w, at = unpack_will(pack_will(Will(b"w", b"gone", 1, True, b"", expiry, 5), 99))
    assert (w.topic, w.payload, w.qos, w.retain, w.expiry, w.delay, at) == (b"w", b"gone", 1, True, expiry, 5, 99)


def test_delayed_message_survives_a_round_trip() -> None:
    at, client_id, m = unpack_delayed(delayed())
    assert (at, client_id, m.topic, m.payload, m.qos, m.retain, m.expires_at) == (
        1 << 41,
        "p",
        b"w",
        b"late",
        1,
        True,
        1 << 40,
    )


@pytest.mark.parametrize(
    ("data", "unpack"),
    [
        (message(), lambda data: read_message(RecordReader(data))),
        (state(), unpack_state),
        (targets(), unpack_segment_targets),
        (will(), unpack_will),
        (delayed(), unpack_delayed),
    ],
    ids=["message", "state", "targets", "will", "delayed"],
)
def test_truncated_records_are_corrupt(data: bytes, unpack: Callable[[bytes], object]) -> None:
    unpack(data)
    for end in range(len(data)):
        with pytest.raises(Corrupt):
            unpack(data[:end])


def test_run_length_encoded_targets_expand_to_consecutive_session_ids() -> None:
    key = pack_target(126, 1, True, None, 3) + pack_target(7, 0, False, None)
    found = [(t.sid, t.qos, t.retain_as_published, t.identifiers) for t in unpack_targets(key)]
    assert found == [(sid, 1, True, None) for sid in (126, 127, 128, 129)] + [(7, 0, False, None)]


@pytest.mark.parametrize(
    "key", [pack_target(1 << 30, 2, False, [1, 268_435_455]), pack_target(1 << 30, 2, True, None, 300)]
)
def test_a_target_set_cut_short_is_corrupt(key: bytes) -> None:
    for end in range(1, len(key)):
        with pytest.raises(Corrupt):
            unpack_targets(key[:end])


def test_a_number_beyond_63_bits_is_corrupt() -> None:
    rest = pack_state(SessionState())[8:]
    assert unpack_state((2**63 - 1).to_bytes(8) + rest).cursor == 2**63 - 1
    with pytest.raises(Corrupt):
        unpack_state((2**63).to_bytes(8) + rest)


@pytest.mark.parametrize(("expiries", "expected"), [((50, 90), 90), ((90, 50), 90), ((0, 90), 0), ((90, 0), 0)])
def test_merged_rows_expire_with_their_last_message(expiries, expected):
    sets = [with_fields(TargetSet(0, pack_target(1, 1, False, None), []), messages=2, bytes=30)]
    rows = [pack_segment_targets(sets, 9, 100, expiries[0]), pack_segment_targets(sets, 7, 200, expiries[1])]
    first, time, expires, (merged,) = unpack_segment_targets(merge_segment_targets(rows))
    assert (first, time, expires, merged.messages, merged.bytes) == (7, 200, expected, 4, 60)


@pytest.mark.parametrize("realm", [0, 300])
def test_wills_and_delayed_messages_keep_their_publisher(realm):
    publisher = Identity("jörg", CERTIFICATE, realm)
    for found in (
        will_publisher(pack_will(Will(b"w", b"", 1, False), 5, publisher)),
        delayed_publisher(pack_delayed(5, "p", dated_message(), publisher)),
    ):
        assert_fields(found, user="jörg", proof=CERTIFICATE, realm=realm)


@pytest.mark.parametrize(
    "fields",
    [
        {"prior_messages_end": 0},
        {"user": "ö" * 70, "auth_method": CERTIFICATE, "prior_messages_end": 9, "filters": [("t", 1, 7)]},
    ],
)
def test_optional_fields_of_a_session_survive_a_round_trip(fields):
    assert_fields(unpack_state(pack_state(with_fields(SessionState(), **fields))), **fields)
