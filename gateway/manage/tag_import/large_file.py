"""Open a tag file that may be too large for memory, or packed with gzip, as the browser sends an L5X file."""

import gzip
import io
import zlib
from collections.abc import Iterator
from typing import BinaryIO, Final, final

from gateway.common.errors import reraised
from gateway.common.settings.plc.tag_table import TagError

BYTES_MAX: Final = 8 << 20  # of a file that is read whole
STREAM_BYTES_MAX: Final = 256 << 20  # of an L5X file
_PART_BYTES: Final = 1 << 20
_GZIP_START: Final = b"\x1f\x8b"
_GZIP_SIZE_BYTES: Final = 4  # at its end


@final
class TagFile:
    """``start`` is the whole file, unless the file ``is_large``. The methods raise TagError."""

    def __init__(self, source: BinaryIO) -> None:
        is_packed = source.read(len(_GZIP_START)) == _GZIP_START
        self._stated_size = source.seek(0, io.SEEK_END)
        if is_packed:
            source.seek(max(0, self._stated_size - _GZIP_SIZE_BYTES))
            self._stated_size = int.from_bytes(source.read(), "little")
        source.seek(0)
        self._source = gzip.GzipFile(fileobj=source) if is_packed else source
        self.start = self._read(BYTES_MAX + 1)
        self.is_large = len(self.start) > BYTES_MAX

    def parts(self) -> Iterator[bytes]:
        part, size = self.start, 0
        while part:
            size += len(part)
            if max(size, self._stated_size) > STREAM_BYTES_MAX:
                raise TagError(
                    f"it is larger than {STREAM_BYTES_MAX >> 20} MiB: export single programs, or browse the controller"
                )
            yield part
            part = self._read(_PART_BYTES)

    def _read(self, size: int) -> bytes:
        with reraised((OSError, EOFError, zlib.error), as_=TagError, about="it cannot be read"):
            return self._source.read(size)
