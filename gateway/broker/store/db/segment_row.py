"""A row of the message log as it is stored in the table ``segment``.

Its ``records`` are the messages, and its ``targets`` count them for each queue. A damaged SQLite leaf page loses every
row that begins in it. Rows that compress well are therefore padded, so that one page never stands for much data.
"""

from collections.abc import Iterable
from contextlib import suppress
from functools import lru_cache
from typing import Final, NamedTuple
from zlib import crc32

from gateway.broker.core.log.checksums import record_checksums
from gateway.broker.core.model.record_format import Corrupt, unpack_target_sets
from gateway.broker.store.db.compression import Compressor
from gateway.broker.store.db.connection import PAGE_BYTES
from gateway.broker.store.db.parity import parity_of

NO_CRC: Final = -1  # no CRC-32 equals it, so that reading the row reports the loss
BLOCK_LOSS_BYTES: Final = 256 * 1024  # the most uncompressed message bytes that one bad page may destroy
_TARGETS_HEAD: Final = 24  # bytes of the header: the first offset and two times
_CACHED_BYTES: Final = 64  # the result of ``deliveries`` is cached for target lists up to this size

# How SQLite splits a row between its leaf and overflow pages: https://sqlite.org/fileformat2.html#b_tree_pages
_LOCAL_MAX: Final = PAGE_BYTES - 35
_LOCAL_MIN: Final = (PAGE_BYTES - 12) * 32 // 255 - 23
_OVERFLOW: Final = PAGE_BYTES - 4


class SegmentRow(NamedTuple):
    id: int
    last: int
    targets_crc: int
    records_crc: int
    targets: bytes
    records: bytes
    checksums: bytes | None  # the parity of compressed records, or a checksum for each plain one
    padding: int | None = None  # bytes; None in a row of an older format, which the log's total leaves out

    def packed_time(self) -> bytes:
        """Return the time of its commit, which follows the first offset in ``targets``."""
        return self.targets[8:16]

    def stored_bytes(self) -> int:
        return len(self.targets) + len(self.records) + len(self.checksums or b"") + (self.padding or 0)


def segment_row(id: int, last: int, targets: bytes, records: bytes, compressor: Compressor) -> SegmentRow:
    packed = compressor.compress(records)
    if packed is None:
        packed, checksums = records, record_checksums(records)
    else:  # with a single message, corruption costs no more than it does in a plain row
        checksums = None if int.from_bytes(records[:8], "big") == last else parity_of(packed)
    row = SegmentRow(id, last, crc32(targets), crc32(packed), targets, packed, checksums, 0)
    return _padded(row, len(records))


def deliveries(targets: bytes) -> int:
    """Return the messages of a row, counted once for each queue; 0 if its target list is invalid."""
    sets = targets[_TARGETS_HEAD:]
    return _cached_deliveries(sets) if len(sets) <= _CACHED_BYTES else _deliveries(sets)


def _deliveries(sets: bytes) -> int:
    with suppress(Corrupt):
        target_sets = unpack_target_sets(bytes(_TARGETS_HEAD) + sets)
        return sum([target_set.messages * len(target_set.targets) for target_set in target_sets])
    return 0


_cached_deliveries: Final = lru_cache(maxsize=1024)(_deliveries)  # small commits repeat a few target lists


def _padded(row: SegmentRow, uncompressed: int) -> SegmentRow:
    if _share(uncompressed) <= min(len(row.targets) + len(row.records), _LOCAL_MIN):
        return row
    values = (0, row.last, row.targets_crc, row.records_crc, row.targets, row.records, row.checksums or b"")
    return row._replace(padding=padding_for(values, uncompressed))  # the id, stored as NULL, is as long as a 0


def _share(uncompressed: int) -> int:
    """Return how many bytes of its leaf page a row must fill, for the page to stay within BLOCK_LOSS_BYTES."""
    return min(-(-uncompressed * PAGE_BYTES // BLOCK_LOSS_BYTES), _LOCAL_MAX)


def padding_for(values: Iterable[int | str | bytes], uncompressed: int) -> int:
    """Size a padding column to limit the rows per leaf page, since a lost leaf page loses every row that
    begins in it.
    """
    wanted, rest, padding = _share(uncompressed), 1 + sum(map(_value_bytes, values)), 0
    while (local := _local_bytes(rest + _blob_bytes(padding))) < wanted:
        # Just above a multiple of the overflow size only the minimum stays in the leaf, so approach it from below.
        padding += max(1, (wanted - local) // 2 if local > _LOCAL_MIN else 16)
    return padding


def _local_bytes(payload: int) -> int:
    """Return how many bytes of a row SQLite keeps in the leaf page."""
    if payload <= _LOCAL_MAX:
        return payload
    local = _LOCAL_MIN + (payload - _LOCAL_MIN) % _OVERFLOW
    return local if local <= _LOCAL_MAX else _LOCAL_MIN


def _value_bytes(value: int | str | bytes) -> int:
    """Return the size of a column and its type."""
    if not isinstance(value, int):
        return _blob_bytes(len(value.encode() if isinstance(value, str) else value))
    return 1 if value in (0, 1) else 1 + next(size for size in (1, 2, 3, 4, 6, 8) if value.bit_length() < 8 * size)


def _blob_bytes(length: int) -> int:
    """Return the size of a blob and its type, which SQLite writes as the varint ``2 * length + 12``."""
    return length + -(-(2 * length + 12).bit_length() // 7)
