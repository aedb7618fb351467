"""Read one file of the history, which needs no other. It may be damaged, or still be growing."""

import os
from collections.abc import Callable
from contextlib import suppress
from functools import cached_property
from pathlib import Path
from typing import Final, NamedTuple, final

from gateway.broker.core.model.arrival_clock import ArrivalClock
from gateway.broker.core.model.record_format import Corrupt, RecordReader, read_message, text
from gateway.broker.core.model.sparkplug_nodes import Birth, KnownBirth, parse
from gateway.broker.history import frames, index
from gateway.broker.history.chunks import RECORDS_MAX, unpack_topics
from gateway.broker.history.frames import DamageError, FrameReader
from gateway.broker.history.index import ANY_BEGINNING, BlockEntry, ChunkEntry, Extent, Moment
from gateway.broker.history.stored_message import StoredMessage, dated

FAULTS: Final = (DamageError, Corrupt, OSError)
BLOCK_BYTES_MAX: Final = 32 << 20  # by which the chunks and births of one block may exceed the file's size
BIRTH_CACHE_BYTES: Final = 8 << 20
_NUMBER_BYTES: Final = 40  # RAM of a number in a list
_BIRTH_BYTES: Final = 400  # RAM of a birth, without its payload


class BlockContent(NamedTuple):
    messages: list[StoredMessage]  # in the order of their offsets
    fault: Exception | None  # why some messages or their births are missing


@final
class FileReader:
    def __init__(self, path: Path, first_offset: int) -> None:
        """Raises OSError."""
        self._first = first_offset
        self._descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK)  # a pipe in its place must not block
        try:
            os.posix_fadvise(self._descriptor, 0, 0, os.POSIX_FADV_RANDOM)
            self._frames = FrameReader(self._descriptor, first_offset)
        except OSError:
            self.close()
            raise
        self.size = self._frames.size
        self.has_bad_end = False  # damage follows the last whole block; known once ``blocks`` was read
        self.read_error: OSError | None = None  # it may have hidden blocks
        self._births: dict[int, KnownBirth] = {}  # by position
        self._birth_bytes = 0
        self._bytes_left = 0  # for the block that is being read
        self._fault: Exception | None = None  # in that block

    def close(self) -> None:
        os.close(self._descriptor)

    @cached_property
    def summary(self) -> BlockEntry | None:
        """The position of the table and the file's extent, or None if the file has no intact ending."""
        try:
            position = int.from_bytes(self._frames.content(self.size - frames.HEADER_BYTES - 8, frames.END), "big")
            return index.from_json(self._frames.content(position, frames.SUMMARY), index.table_from)[0]
        except (*FAULTS, IndexError):
            return None

    @cached_property
    def blocks(self) -> list[BlockEntry]:
        if self.summary is not None:
            with suppress(*FAULTS):
                return index.from_json(self._frames.content(self.summary.position, frames.TABLE), index.table_from)
        return self._search_blocks()

    def _search_blocks(self) -> list[BlockEntry]:
        """Walk through the frames. Blocks that are lost between two others get an entry, which cannot be read."""
        blocks: list[BlockEntry] = []
        position = 0
        while position + frames.HEADER_BYTES <= self.size:
            try:
                following = self._frames.after(position)
                if following > self.size:  # it is being written, or was cut off
                    break
                if self._frames.header(position).kind == frames.INDEX:
                    content = self._frames.content(position, frames.INDEX)
                    following = self._after_chunks(following, content)
                    if following > self.size:
                        break
                    self._add_block(blocks, BlockEntry(position, index.extent_in(content)))
                    self.has_bad_end = False
                position = following
            except FAULTS as error:
                self.has_bad_end = True
                if isinstance(error, OSError):
                    self.read_error = error
                position = self._frames.find_magic(position + 1)
        return blocks

    def _after_chunks(self, first_chunk: int, index_content: bytes) -> int:
        """Return the end of a block. Its index lists all its topics, and is parsed only if no frame follows."""
        position = first_chunk
        with suppress(*FAULTS):
            while (header := self._frames.header(position)).kind == frames.CHUNK:
                position += frames.HEADER_BYTES + header.length
            return position
        chunks = index.from_json(index_content, index.block_index_from).chunks
        return first_chunk + sum(chunk.frame_bytes for chunk in chunks)

    def _add_block(self, blocks: list[BlockEntry], block: BlockEntry) -> None:
        end = blocks[-1].extent.end if blocks else self._first
        if block.extent.first > end:
            before = blocks[-1].extent.bounds[-1:] if blocks else [Moment(end, 0, 0)]
            bounds = before + block.extent.bounds[:1]
            blocks.append(BlockEntry(block.position - 1, Extent(end, block.extent.first, bounds, [index.ANY_TIME], [])))
        blocks.append(block)

    def read(
        self,
        block: BlockEntry,
        clock: ArrivalClock,
        is_wanted: Callable[[str], bool] = lambda topic: True,
        may_match: Callable[[ChunkEntry], bool] = lambda chunk: True,
        beginnings: tuple[str, ...] = ANY_BEGINNING,
    ) -> BlockContent:
        """Return the intact messages of the wanted topics with these beginnings, from the chunks that may match."""
        try:
            content = self._frames.content(block.position, frames.INDEX)
            if not index.may_list(content, beginnings):
                return BlockContent([], None)
            chunks = index.from_json(content, index.block_index_from).chunks
            position = self._frames.after(block.position)
        except FAULTS as error:
            return BlockContent([], error)
        if self._birth_bytes > BIRTH_CACHE_BYTES:
            self._births, self._birth_bytes = {}, 0
        self._bytes_left = self.size + BLOCK_BYTES_MAX
        self._fault = None
        messages: list[StoredMessage] = []
        for chunk in chunks:
            topics = enumerate(chunk.topics)
            wanted = {at: topic for at, topic in topics if topic.startswith(beginnings) and is_wanted(topic)}
            if wanted and may_match(chunk) and self._bytes_left >= 0:
                try:
                    self._read_chunk(position, wanted, block.extent, clock, messages)
                except FAULTS as error:
                    self._fault = error
            position += chunk.frame_bytes
        return BlockContent(sorted(messages, key=lambda stored: stored.message.offset), self._fault)

    def _read_chunk(
        self, position: int, wanted: dict[int, str], extent: Extent, clock: ArrivalClock, messages: list[StoredMessage]
    ) -> None:
        content = self._frames.content(position, frames.CHUNK)
        self._spend(len(content))
        topics = {topic.encode(errors="replace") for topic in wanted.values()}
        head = None
        for offset, record in unpack_topics(content, wanted):
            reader = RecordReader(record)
            fields = reader.field(), reader.field(), reader.field()
            if fields != head:  # most records of a topic have the same births and queues
                head = fields
                birth_positions, addressed, queued = map(self._numbers_in, fields)
                births = self._births_at(birth_positions)
            message = read_message(reader)
            if message.topic not in topics or not extent.first <= offset < extent.end or len(messages) >= RECORDS_MAX:
                raise DamageError("a record does not match its index")
            message.offset = offset
            messages.append(dated(message, clock, births, addressed, queued))

    def _spend(self, size: int) -> None:
        self._bytes_left -= size
        if self._bytes_left < 0:
            raise DamageError("a block expands too far")

    def _numbers_in(self, data: bytes) -> list[int]:
        reader, numbers = RecordReader(data), []
        while reader.more():
            self._spend(_NUMBER_BYTES)
            numbers.append(int(reader.number()))
        return numbers

    def _births_at(self, positions: list[int]) -> list[KnownBirth]:
        """Return all of a message's births or none, since another might stand in for a lost one."""
        births = []
        for first, second in zip(positions[::2], positions[1::2], strict=False):
            try:
                births.append(self._birth_at(second))
            except FAULTS:
                try:
                    births.append(self._birth_at(first))
                except FAULTS as error:
                    self._fault = error
                    return []
        return births

    def _birth_at(self, position: int) -> KnownBirth:
        if position not in self._births:
            content = self._frames.content(position, frames.BIRTH)
            self._spend(_BIRTH_BYTES + len(content))
            reader = RecordReader(content)
            offset, ingested_utc, is_late, topic = reader.number(), reader.number(), reader.number(), text(reader)
            if parse(topic) is None:
                raise DamageError("a birth has no Sparkplug topic")
            self._births[position] = KnownBirth(topic, Birth(offset, ingested_utc, content[reader.at :]), bool(is_late))
            self._birth_bytes += _BIRTH_BYTES + len(content)
        return self._births[position]
