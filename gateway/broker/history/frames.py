"""A file of the history is a series of frames: a header with a checksum, and compressed content.

The checksum includes the file's first offset and the frame's position. So neither a payload that looks like a frame,
nor a sector of a deleted file, passes for one.
"""

import os
from compression import zstd
from struct import Struct
from typing import Final, NamedTuple, final
from zlib import crc32

MAGIC: Final = b"FBH"
VERSION: Final = 1

# Kinds of frame.
BIRTH: Final = 1
INDEX: Final = 2
CHUNK: Final = 3
TABLE: Final = 4
SUMMARY: Final = 5
END: Final = 6
_COMPRESSED: Final = 128  # added to the kind

_FIELDS: Final = Struct(">3sBBII")  # magic, version, kind, length and checksum of the content
_PLACE: Final = Struct(">QQ")
HEADER_BYTES: Final = _FIELDS.size + 4  # with the checksum of the header
EXPANDED_BYTES_MAX: Final = 4 << 20  # larger content is stored as it is, so no frame expands to more
_LEVEL: Final = 1
_THOROUGH_LEVEL: Final = 9  # 8% smaller, in twice the time
_THOROUGH_BYTES_MAX: Final = 131_072  # larger content would take megabytes of RAM
_WINDOW: Final[dict[int, int]] = {zstd.DecompressionParameter.window_log_max: 23}
_SEARCH_BYTES: Final = 4096


class DamageError(Exception):
    """The bytes are not what the writer has written."""


class Header(NamedTuple):
    kind: int
    is_compressed: bool
    length: int
    checksum: int


class Content(NamedTuple):
    """A frame that has no position yet."""

    kind: int  # as stored
    data: bytes

    @property
    def frame_bytes(self) -> int:
        return HEADER_BYTES + len(self.data)

    def framed(self, first_offset: int, position: int) -> bytes:
        fields = _FIELDS.pack(MAGIC, VERSION, self.kind, len(self.data), crc32(self.data))
        return fields + _header_checksum(fields, first_offset, position) + self.data


def compressed(kind: int, data: bytes, is_thorough: bool = False) -> Content:
    if len(data) <= EXPANDED_BYTES_MAX:
        smaller = zstd.compress(data, _THOROUGH_LEVEL if is_thorough and len(data) <= _THOROUGH_BYTES_MAX else _LEVEL)
        if len(smaller) < len(data):
            return Content(kind | _COMPRESSED, smaller)
    return Content(kind, data)


def _header_checksum(fields: bytes, first_offset: int, position: int) -> bytes:
    return crc32(_PLACE.pack(first_offset, position) + fields).to_bytes(4, "big")


@final
class FrameReader:
    """Reads the frames that an open file has now. Its methods raise DamageError and OSError."""

    def __init__(self, descriptor: int, first_offset: int) -> None:
        self.size = os.fstat(descriptor).st_size
        self._descriptor = descriptor
        self._first_offset = first_offset

    def header(self, position: int) -> Header:
        data = self._read(position, HEADER_BYTES)
        fields, checksum = data[: _FIELDS.size], data[_FIELDS.size :]
        if checksum != _header_checksum(fields, self._first_offset, position):
            raise DamageError("a header has a wrong checksum")
        _magic, version, kind, length, content_checksum = _FIELDS.unpack(fields)
        if version != VERSION:
            raise DamageError(f"a later release has written it, in format {version}")
        return Header(kind & ~_COMPRESSED, kind & _COMPRESSED != 0, length, content_checksum)

    def content(self, position: int, kind: int) -> bytes:
        header = self.header(position)
        if header.kind != kind:
            raise DamageError("a frame is of another kind")
        data = self._read(position + HEADER_BYTES, header.length)
        if crc32(data) != header.checksum:
            raise DamageError("a frame has a wrong checksum")
        return _expanded(data) if header.is_compressed else data

    def after(self, position: int) -> int:
        return position + HEADER_BYTES + self.header(position).length

    def find_magic(self, position: int) -> int:
        """Return where the next frame may begin, or the file's size. It skips unreadable sectors."""
        while position < self.size:
            length = _SEARCH_BYTES - position % _SEARCH_BYTES
            try:
                found = os.pread(self._descriptor, length + len(MAGIC) - 1, position).find(MAGIC)
            except OSError:
                found = -1
            if found >= 0:
                return position + found
            position += length
        return self.size

    def _read(self, position: int, length: int) -> bytes:
        is_inside = 0 <= position <= self.size - length
        data = os.pread(self._descriptor, length, position) if is_inside else b""
        if len(data) != length:
            raise DamageError("the file ends within a frame")
        return data


def _expanded(data: bytes) -> bytes:
    decompressor = zstd.ZstdDecompressor(options=_WINDOW)
    try:
        content = decompressor.decompress(data, EXPANDED_BYTES_MAX + 1)
    except zstd.ZstdError as error:
        raise DamageError(str(error)) from None
    if not decompressor.eof:
        raise DamageError("a frame is incomplete, or expands too far")
    return content
