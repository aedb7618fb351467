"""Lay out the records of a few topics so that they compress well.

A chunk is a series of runs, each with records of one topic. Most Sparkplug nodes send the same metrics each time, so
their records have one length and differ in few places. Such a run is stored byte column by byte column.
"""

from collections import Counter
from collections.abc import Collection, Iterator
from itertools import accumulate, pairwise
from struct import Struct, pack, unpack
from typing import Final

from gateway.broker.history.frames import DamageError

type Numbered = tuple[int, bytes]  # a log offset and its record

RECORDS_MAX: Final = 16_384  # in a block
_RUN: Final = Struct(">IIIQ")  # index of the topic, records, their width or 0, first offset
_COLUMN_RECORDS_MIN: Final = 8


def pack_topic(topic_index: int, records: list[Numbered], is_binary: bool) -> bytes:
    """Return the runs of one topic, whose records are in the order of their offsets."""
    if len(records) == 1:  # the usual case in a plant with many topics
        offset, content = records[0]
        return _RUN.pack(topic_index, 1, 0, offset) + len(content).to_bytes(8, "big") + content
    runs = []
    if is_binary:
        enough = max(_COLUMN_RECORDS_MIN, len(records) // 4)
        for width, count in Counter(len(data) for _, data in records).items():
            if count >= enough:
                runs.append(_pack_run(topic_index, [record for record in records if len(record[1]) == width], width))
                records = [record for record in records if len(record[1]) != width]
    if records:
        runs.append(_pack_run(topic_index, records, 0))
    return b"".join(runs)


def _pack_run(topic_index: int, records: list[Numbered], width: int) -> bytes:
    offsets, contents = zip(*records, strict=True)
    steps = [later - earlier for earlier, later in pairwise(offsets)]
    head = _RUN.pack(topic_index, len(records), width, offsets[0]) + _pack_numbers(steps)
    if width:
        return head + _transposed(b"".join(contents), width)
    return b"".join([head, _pack_numbers(list(map(len, contents))), *contents])


def _pack_numbers(numbers: list[int]) -> bytes:
    return _transposed(pack(f">{len(numbers)}Q", *numbers), 8)


def _unpack_numbers(packed: bytes) -> tuple[int, ...]:
    count = len(packed) // 8
    return unpack(f">{count}Q", _transposed(packed, count))


def _sum_of_packed(packed: bytes) -> int:
    if len(packed) == 8:  # in a plant with many topics, most runs have one record
        return int.from_bytes(packed, "big")
    return sum(_unpack_numbers(packed))


def _transposed(rows: bytes, width: int) -> bytes:
    """Each slice costs far more than its bytes, so this goes by rows or by columns, whichever are fewer."""
    count = len(rows) // width if rows else 0
    if count >= width:
        return b"".join([rows[column::width] for column in range(width)])
    columns = bytearray(len(rows))
    for row in range(count):
        columns[row::count] = rows[row * width : (row + 1) * width]
    return bytes(columns)


def unpack_topics(chunk: bytes, topic_indexes: Collection[int]) -> Iterator[Numbered]:
    """Yield the records of these topics, run by run. Raises DamageError."""
    position, last_index = 0, max(topic_indexes, default=-1)

    def take(length: int) -> bytes:
        nonlocal position
        if position + length > len(chunk):
            raise DamageError("a chunk ends within a run")
        position += length
        return chunk[position - length : position]

    while position < len(chunk):
        topic_index, count, width, first = _RUN.unpack(take(_RUN.size))
        if topic_index > last_index:  # the runs are in the order of their topics
            return
        if not 0 < count <= RECORDS_MAX:
            raise DamageError("a run has a wrong length")
        packed_steps = take(8 * (count - 1))  # only a wanted run needs its offsets
        packed_lengths = b"" if width else take(8 * count)
        if topic_index not in topic_indexes:
            take(count * width or _sum_of_packed(packed_lengths))
            continue
        ends = list(accumulate(_unpack_numbers(packed_lengths), initial=0))
        data = take(count * width or ends[-1])
        offsets = accumulate(_unpack_numbers(packed_steps), initial=first)
        if width:
            yield from zip(offsets, [data[row::count] for row in range(count)], strict=True)
        else:
            yield from zip(offsets, [data[start:end] for start, end in pairwise(ends)], strict=True)
