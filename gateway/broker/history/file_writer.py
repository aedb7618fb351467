"""Append blocks to one file of the history. No byte is written twice.

A block is the births that the file still lacks, an index, and chunks of records. A finished file ends with a table of
its blocks and a summary. Everything here blocks, and raises OSError.
"""

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple, final

from gateway.broker.core.model.backlog import PRIORITY_SID_STEP
from gateway.broker.core.model.history_record import BirthRecord, HistoryRecord
from gateway.broker.core.model.record_format import RecordReader, field, number, read_message
from gateway.broker.history import frames, index
from gateway.broker.history.chunks import pack_topic
from gateway.broker.history.frames import Content, compressed
from gateway.broker.history.index import BlockEntry, BlockIndex, ChunkEntry, Extent, Moment, TimeSpan
from gateway.broker.history.own_times import OwnTimes
from gateway.common.base.value_options import DEFAULTS
from gateway.common.util.files import sync_folder

CHUNK_BYTES: Final = 32_768  # topics share a chunk until it has this size
BIRTH_DISTANCE: Final = 8192  # a birth is written once more after so many bytes, so that one bad sector spares a copy
SLOW_MS: Final = 15_000  # a block that took so long to fill leaves time for thorough compression
BIRTHS_MAX: Final = 20_000  # whose positions are remembered


class Block(NamedTuple):
    """All the history's messages from the offset ``first`` up to, but without, ``end``."""

    first: int
    end: int
    records: list[HistoryRecord]

    def bounds(self) -> list[Moment]:
        by_time = sorted(self.records, key=lambda record: record.arrived_utc)
        extremes = (self.records[0], self.records[-1], by_time[0], by_time[-1])
        return sorted({Moment(record.offset, record.arrived_utc, record.clock_state) for record in extremes})

    def common_queues(self) -> list[int]:
        """Return the stored ids of the sessions and groups that every message was for."""
        return sorted(set.intersection(*map(_addressed_in, {record.queues for record in self.records})))


def _addressed_in(queues: bytes) -> set[int]:
    reader, sids = RecordReader(RecordReader(queues).field()), set()
    while reader.more():
        sids.add(int(reader.number()) % PRIORITY_SID_STEP)
    return sids


class _Topic(NamedTuple):
    name: bytes
    records: list[HistoryRecord]
    own_times: list[TimeSpan]


class _WrittenBirth(NamedTuple):
    first: int  # the positions of its frames; they are equal if there is only one
    second: int
    end: int  # of the first frame


@final
class Appendix:
    """Frames that one write adds to a file."""

    def __init__(self, first_offset: int, position: int) -> None:
        self.end = position
        self._start = position
        self._first_offset = first_offset
        self._frames: list[bytes] = []

    def add(self, content: Content) -> int:
        """Return the frame's position."""
        position = self.end
        self._frames.append(content.framed(self._first_offset, position))
        self.end += content.frame_bytes
        return position

    def write(self, descriptor: int) -> None:
        """Write and sync. After a failure, try to leave the file as it was."""
        rest = memoryview(b"".join(self._frames))
        try:
            while rest:
                rest = rest[os.pwrite(descriptor, rest, self.end - len(rest)) :]
            os.fdatasync(descriptor)
        except OSError:
            with suppress(OSError):
                os.ftruncate(descriptor, self._start)
            raise


def append_ending(path: Path, first_offset: int, size: int, blocks: list[BlockEntry]) -> int:
    """Finish a file of this size, and return its new size."""
    appendix = Appendix(first_offset, size)
    table = appendix.add(compressed(frames.TABLE, index.to_json(blocks)))
    extent = index.combined([block.extent for block in blocks])
    summary = appendix.add(compressed(frames.SUMMARY, index.to_json([BlockEntry(table, extent)])))
    appendix.add(Content(frames.END, summary.to_bytes(8, "big")))
    descriptor = os.open(path, os.O_WRONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
    try:
        appendix.write(descriptor)
    finally:
        os.close(descriptor)
    return appendix.end


@final
class FileWriter:
    """After an error, call only ``finish``."""

    def __init__(self, path: Path, first_offset: int) -> None:
        self.first = first_offset
        self.end = first_offset
        self.size = 0
        self.blocks: list[BlockEntry] = []
        self.bounds: list[Moment] = []
        self.lacks_own_times = False
        self._path = path
        self._births: dict[tuple[str, int, bool, int], _WrittenBirth] = {}
        self._descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_NOFOLLOW, 0o600)

    def is_lost(self) -> bool:
        """Tell whether somebody has deleted, replaced or shortened the file."""
        try:
            found = self._path.stat()
            return found.st_size < self.size or not os.path.samestat(found, os.fstat(self._descriptor))
        except OSError as error:
            return isinstance(error, FileNotFoundError)

    def append(self, block: Block, own_times: OwnTimes | None) -> None:
        """Without ``own_times``, which saves time, the index says that the values may have any."""
        appendix = Appendix(self.first, self.size)
        references = self._add_births(block, appendix)
        is_slow = block.records[-1].arrived_utc - block.records[0].arrived_utc >= SLOW_MS
        chunks = [_pack_chunk(topics, references, is_slow) for topics in _by_chunk(block, own_times)]
        entries = [entry for entry, _ in chunks]
        extent = Extent(
            block.first,
            block.end,
            block.bounds(),
            index.spans_of([record.arrived_utc for record in block.records]),
            index.joined(span for entry in entries for span in entry.own_times),
            block.common_queues(),
        )
        position = appendix.add(compressed(frames.INDEX, index.to_json(BlockIndex(extent, entries))))
        for _, content in chunks:
            appendix.add(content)
        appendix.write(self._descriptor)
        if not self.blocks:
            sync_folder(self._path.parent)
        self.blocks.append(BlockEntry(position, extent))
        self.bounds = index.bounds_of(self.bounds + extent.bounds)
        self.lacks_own_times |= extent.lacks_own_times()
        self.size, self.end = appendix.end, block.end

    def finish(self) -> None:
        """Close the file. It is also readable without its ending, so this raises nothing."""
        with suppress(OSError):
            if self.blocks:
                self.size = append_ending(self._path, self.first, self.size, self.blocks)
            else:
                self._path.unlink()
        with suppress(OSError):
            os.close(self._descriptor)

    def _add_births(self, block: Block, appendix: Appendix) -> dict[tuple[BirthRecord, ...], bytes]:
        """Return the field by which a record refers to its births."""
        references = {}
        for births in dict.fromkeys(record.births for record in block.records):
            written = [self._add_birth(birth, appendix) for birth in births]
            references[births] = field(b"".join(number(birth.first) + number(birth.second) for birth in written))
        return references

    def _add_birth(self, birth: BirthRecord, appendix: Appendix) -> _WrittenBirth:
        key = (birth.topic, birth.offset, birth.is_late, hash(birth.payload))
        known = self._births.get(key)
        if known is not None and (known.second != known.first or self.size < known.end + BIRTH_DISTANCE):
            return known
        head = number(birth.offset) + number(birth.ingested_utc) + number(birth.is_late) + field(birth.topic.encode())
        position = appendix.add(compressed(frames.BIRTH, head + birth.payload))
        if len(self._births) >= BIRTHS_MAX:
            del self._births[next(iter(self._births))]
        self._births[key] = _WrittenBirth(position if known is None else known.first, position, appendix.end)
        return self._births[key]


def _by_chunk(block: Block, own_times: OwnTimes | None) -> Iterator[list[_Topic]]:
    """Divide the topics among chunks. Those with late values are kept apart, since other periods read them too."""
    by_name: dict[bytes, list[HistoryRecord]] = {}
    for record in block.records:
        by_name.setdefault(record.topic, []).append(record)
    topics = [_Topic(name, by_name[name], _far_times(by_name[name], own_times)) for name in sorted(by_name)]
    for are_late in (False, True):
        chunk: list[_Topic] = []
        size = 0
        for topic in topics:
            if bool(topic.own_times) != are_late:
                continue
            chunk.append(topic)
            size += sum([len(record.message) for record in topic.records])
            if size >= CHUNK_BYTES:
                yield chunk
                chunk, size = [], 0
        if chunk:
            yield chunk


def _far_times(records: list[HistoryRecord], own_times: OwnTimes | None) -> list[TimeSpan]:
    if own_times is None:
        return [index.ANY_TIME]
    unread = [record for record in records if not record.is_timely and not record.far_time]
    known_times = [record.far_time for record in records if record.far_time]
    if len(unread) < len(records) and own_times.options_of(records[0].topic.decode(errors="replace")) != DEFAULTS:
        unread, known_times = records, []  # the arrival has read them with the default options
    read_times = own_times.far_from_arrival(read_message(RecordReader(record.message)) for record in unread)
    return index.spans_of(known_times + read_times)


def _pack_chunk(
    topics: list[_Topic], references: dict[tuple[BirthRecord, ...], bytes], is_thorough: bool
) -> tuple[ChunkEntry, Content]:
    runs = []
    for topic_index, topic in enumerate(topics):
        records = [
            (record.offset, references[record.births] + record.queues + record.message) for record in topic.records
        ]
        runs.append(pack_topic(topic_index, records, is_binary=topic.name.startswith(b"spBv1.0/")))
    content = compressed(frames.CHUNK, b"".join(runs), is_thorough)
    names = [topic.name.decode(errors="replace") for topic in topics]
    own_times = index.joined(span for topic in topics for span in topic.own_times)
    return ChunkEntry(content.frame_bytes, names, own_times), content
