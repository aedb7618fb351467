"""Per-record checksums of a segment, so that a corrupt record does not affect its neighbours. Called by the store.

Format: length and CRC-32 of the header, then for each record ``2 * length + flag``, the step of its log offset if the
flag is set (otherwise 1), and its CRC-32. A record's CRC starts from its log offset, so it covers that too.

The format is stored. The store calls these functions without the core, so they use only their arguments.
"""

from typing import Final
from zlib import crc32

from mypy_extensions import i64

from gateway.broker.core.model.record_format import (
    Corrupt,
    RecordReader,
    TargetSet,
    field,
    number,
    pack_segment_targets,
    put_number,
    read_message,
    skip_fields,
    skip_message,
)

CRC_CHUNK: Final = 5120  # zlib releases the interpreter lock above this, and getting it back takes milliseconds


def checksum(data: bytes, start: i64, end: i64, offset: i64) -> i64:
    crc: int = offset & 0xFFFFFFFF
    while start < end:
        stop: i64 = min(end, start + CRC_CHUNK)
        crc = crc32(data[start:stop], crc)
        start = stop
    return crc


def put_crc(out: bytearray, crc: int) -> None:
    out.extend(crc.to_bytes(4, "big"))


def read_crc(reader: RecordReader) -> i64:
    return int.from_bytes(reader.take(4), "big")


def record_checksums(records: bytes) -> bytes | None:
    """Compute the checksums of a records blob; None unless it holds at least two messages."""
    if len(records) < 8 or records[0] >= 128:
        return None
    reader = RecordReader(records)
    out = bytearray()
    first = True
    try:
        offset = reader.u64()
        skip_fields(reader, reader.number())
        put_number(out, reader.at)
        put_crc(out, checksum(records, 0, reader.at, 0))
        while first or reader.more():
            step = reader.number()
            offset += step
            start = reader.at
            reader.number()  # the index of its target set
            skip_message(reader)
            if first and not reader.more():
                return None
            first = False
            if step == 1:
                put_number(out, 2 * (reader.at - start))
            else:
                put_number(out, 2 * (reader.at - start) + 1)
                put_number(out, step)
            put_crc(out, checksum(records, start, reader.at, offset))
    except Corrupt:
        return None
    return bytes(out)


def intact_records(records: bytes, checksums: bytes, targets: bytes) -> tuple[bytes, bool]:
    """Return a records blob of the messages that match their checksums (b"" if none), and whether all of them do."""
    reader = RecordReader(checksums)
    out: list[bytes] = []
    complete = True
    try:
        at = reader.number()
        header_crc = read_crc(reader)
        header = records[:at]
        if crc32(header) != header_crc:
            header = header_from(targets)
            if crc32(header) != header_crc:
                return b"", False
        out.append(header)
        offset = RecordReader(header).u64()
        previous = offset
        while at < len(records):
            entry = reader.number()
            step: i64 = 1
            if entry & 1:
                step = reader.number()
            offset += step
            start: i64 = at + len(number(step))
            at = start + (entry >> 1)
            if at > len(records) or at == start:
                raise Corrupt("impossible length")
            if checksum(records, start, at, offset) == read_crc(reader):
                out.append(number(offset - previous) + records[start:at])
                previous = offset
            else:
                complete = False
    except Corrupt:
        complete = False
    if len(out) < 2:
        return b"", False
    return b"".join(out), complete and not reader.more()


def header_from(targets: bytes) -> bytes:
    """Rebuild the header of a records blob from the segment's target list. Raises Corrupt."""
    reader = RecordReader(targets)
    out = [reader.take(8)]  # the first offset
    reader.take(16)  # the times of the commit and the expiry
    count = reader.number()
    out.append(number(count))
    while count > 0:
        reader.number()  # messages
        reader.number()  # bytes
        out.append(field(reader.field()))
        count -= 1
    return b"".join(out)


def targets_from(records: bytes, time: int) -> tuple[int, bytes]:
    """Rebuild a segment's last log offset and target list from its records. Raises Corrupt."""
    reader = RecordReader(records)
    first = reader.u64()
    sets: list[TargetSet] = []
    count = reader.number()
    while len(sets) < count:
        sets.append(TargetSet(len(sets), reader.field(), []))
    last = first
    while reader.more():
        last += reader.number()
        index = reader.number()
        if index >= count:
            raise Corrupt("unknown target set")
        sets[index].messages += 1
        sets[index].bytes += read_message(reader).size
    return last, pack_segment_targets(sets, first, time, 0)
