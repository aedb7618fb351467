"""Encoding and decoding of Kafka records."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.broker.services.engine.base.protocol import EngineRecord
from gateway.broker.services.engine.kafka.record import HEADER, pack, unpack

TOPICS = st.text(st.characters(exclude_characters="+#\0", exclude_categories=["Cs"]), min_size=1)


@given(
    st.builds(
        EngineRecord,
        TOPICS,
        st.binary(),
        st.integers(0, 2),
        st.booleans(),
        st.binary(),
        st.just(0) | st.integers(1, 2**63),
    )
)
def test_record_survives_packing_and_unpacking(record: EngineRecord) -> None:
    key, value, headers = pack(record)
    assert unpack(key, value, headers) == record


def test_kafka_key_and_value_are_the_unchanged_mqtt_topic_and_payload() -> None:
    key, value, headers = pack(EngineRecord("line/ü", b"\x00payload", 1, False, b"", 0))
    assert (key, value) == ("line/ü".encode(), b"\x00payload")
    assert headers == [(HEADER, b"\x01")]


def test_null_kafka_value_is_read_as_an_empty_payload() -> None:
    found = unpack(b"a", None, [(HEADER, b"\x01")])
    assert found is not None
    assert found.payload == b""


def test_unknown_kafka_headers_are_ignored() -> None:
    assert unpack(b"a", b"", [("x", b"y"), (HEADER, b"\x01"), ("z", b"")]) is not None


@pytest.mark.parametrize(
    ("key", "headers"),
    [
        (b"a", []),
        (b"a", [("other", b"\x01")]),
        (b"a", [(HEADER, b"")]),
        (b"a", [(HEADER, b"\x03")]),
        (b"a", [(HEADER, b"\x11")]),
        (b"a", [(HEADER, b"\x09\0\0\0")]),
        (None, [(HEADER, b"\x01")]),
        (b"", [(HEADER, b"\x01")]),
        (b"\xff", [(HEADER, b"\x01")]),
        (b"a/+", [(HEADER, b"\x01")]),
        (b"#", [(HEADER, b"\x01")]),
        (b"a\0", [(HEADER, b"\x01")]),
    ],
)
def test_records_from_other_producers_unpack_to_none(key: bytes | None, headers: list[tuple[str, bytes]]) -> None:
    assert unpack(key, b"", headers) is None


@given(
    st.none() | st.binary(), st.none() | st.binary(), st.lists(st.tuples(st.sampled_from([HEADER, "x"]), st.binary()))
)
def test_unpacking_arbitrary_input_never_raises(
    key: bytes | None, value: bytes | None, headers: list[tuple[str, bytes]]
) -> None:
    found = unpack(key, value, headers)
    assert found is None or 0 <= found.qos <= 2
