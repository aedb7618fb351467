"""Compressed blobs: a marker byte, then one zstd frame with its size and checksum."""

from compression import zstd
from typing import Final, final
from zlib import crc32

from gateway.broker.store.db.parity import parity_of, repair

Dictionary = zstd.ZstdDict

BYTES_MAX: Final = 32 * 1024 * 1024  # nothing larger is compressed, so nothing decompresses to more
_BYTES_MIN: Final = 128  # smaller data is not compressed
_SAMPLED_BYTES_MIN: Final = 1 << 20  # larger data is compressed only if a sample of it shrinks
_SAMPLE_PIECES: Final = 16
_PIECE_BYTES: Final = 8192
_MAGIC: Final = b"\x28\xb5\x2f\xfd"
# An uncompressed blob starts with a byte below 0x80.
_PLAIN: Final = b"\xf1"
_WITH_DICTIONARY: Final = b"\xf2"
_OPTIONS: Final[dict[int, int]] = {
    zstd.CompressionParameter.compression_level: 1,
    zstd.CompressionParameter.checksum_flag: 1,
}


@final
class Compressor:
    def __init__(self, dictionary: Dictionary | None = None) -> None:
        self._marker = _PLAIN if dictionary is None else _WITH_DICTIONARY
        self._zstd = zstd.ZstdCompressor(options=_OPTIONS, zstd_dict=dictionary and dictionary.as_digested_dict)

    def compress(self, data: bytes) -> bytes | None:
        """Compress the data. Return None unless that saves an eighth, which offsets the size of the parity."""
        if not _BYTES_MIN <= len(data) <= BYTES_MAX:
            return None
        if len(data) > _SAMPLED_BYTES_MIN and self.compress(_sample_of(data)) is None:  # such as an image
            return None
        frame = self._zstd.compress(data, zstd.ZstdCompressor.FLUSH_FRAME)
        return self._marker + frame if 8 * len(frame) <= 7 * len(data) else None

    def seal(self, data: bytes) -> tuple[int, bytes, bytes]:
        """Return the columns (crc, data, parity) that ``unseal`` reads."""
        data = self.compress(data) or data
        return crc32(data), data, parity_of(data)


def _sample_of(data: bytes) -> bytes:
    step = len(data) // _SAMPLE_PIECES
    return b"".join([data[start : start + _PIECE_BYTES] for start in range(0, len(data), step)])


def dictionary_of(content: bytes) -> Dictionary:
    return zstd.ZstdDict(content, is_raw=True)


def is_compressed(data: bytes) -> bool:
    return data.startswith((_PLAIN + _MAGIC, _WITH_DICTIONARY + _MAGIC))


def needs_dictionary(data: bytes) -> bool:
    return data.startswith(_WITH_DICTIONARY + _MAGIC)


def decompress(data: bytes, dictionary: Dictionary | None = None) -> bytes | None:
    """Decompress the data, or return it unchanged if it is uncompressed. None if the frame is corrupt, too large or for
    another dictionary.
    """
    if not is_compressed(data):
        return data
    decompressor = zstd.ZstdDecompressor(dictionary)
    try:
        content = decompressor.decompress(memoryview(data)[1:], BYTES_MAX + 1)
    except zstd.ZstdError:
        return None
    return content if decompressor.eof and len(content) <= BYTES_MAX else None


def unseal(crc: object, data: bytes | None, parity: bytes | None) -> bytes | None:
    """Check, repair and decompress a row; None if it is lost."""
    if data is not None and crc32(data) != crc:
        data = repair(data, parity or b"", crc)
    return None if data is None else decompress(data)
