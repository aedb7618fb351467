"""Compressed blobs, and the parity data that repairs them."""

import random
from zlib import crc32

import pytest

from gateway.broker.store.db import compression
from gateway.broker.store.db.compression import Compressor, decompress, dictionary_of, unseal
from gateway.broker.store.db.parity import parity_of, repair
from tests.unit.gateway.broker.store.plant import reading


def test_short_or_incompressible_data_is_not_compressed() -> None:
    for data in (bytes(100), b"\0" + random.Random(1).randbytes(5000)):
        assert Compressor().compress(data) is None
        assert unseal(*Compressor().seal(data)) == data


def test_decompression_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    packed = Compressor().compress(bytes(100_001))
    assert packed is not None and decompress(packed) == bytes(100_001)
    monkeypatch.setattr(compression, "BYTES_MAX", 100_000)
    assert decompress(packed) is None
    assert Compressor().compress(bytes(100_001)) is None


def test_truncated_frame_or_wrong_dictionary_fails_to_decompress() -> None:
    right, wrong = dictionary_of(reading(1)), dictionary_of(reading(1).swapcase())
    packed = Compressor(right).compress(reading(3))
    assert packed is not None and decompress(packed, right) == reading(3)
    assert [decompress(packed, wrong), decompress(packed), decompress(packed[:-1], right)] == [None] * 3


@pytest.mark.parametrize("size", [20, 255, 256, 1001])
def test_parity_repairs_a_short_run_of_bad_bytes_at_any_offset(size: int) -> None:
    chance = random.Random(size)
    data = chance.randbytes(size)
    parity = parity_of(data)
    for length in {1, max(1, len(parity) // 2)}:
        for start in range(size - length + 1):
            bad = data[:start] + chance.randbytes(length) + data[start + length :]
            assert repair(bad, parity, crc32(data)) == data
    assert repair(bytes(size // 2) + data[size // 2 :], parity, crc32(data)) is None


def test_large_data_is_compressed_if_a_sample_of_all_its_parts_shrinks() -> None:
    noise = random.Random(1).randbytes(1 << 20)
    assert Compressor().compress(noise + noise[::-1]) is None
    assert decompress(Compressor().compress(noise + bytes(1 << 20))) == noise + bytes(1 << 20)
