"""Read an image file, decompressing it on the fly: plain, .zst, .xz and .gz."""

import gzip
import lzma
import os
import zlib
from compression import zstd
from contextlib import suppress
from pathlib import Path
from typing import IO, Final, Self, cast, final

from gateway.common.errors import os_errors_as

_MAGICS: Final = ((b"\x28\xb5\x2f\xfd", "zst"), (b"\xfd7zXZ\x00", "xz"), (b"\x1f\x8b", "gz"))
_HEAD_BYTES: Final = 18  # the longest zstd frame header


class ImageError(Exception):
    """An image cannot be read. The message is one line for the user."""


@final
class Unpacked:
    """An image as a stream. The compression is detected from its first bytes, not from its name.

    ``image_bytes`` is the uncompressed size, or None if unknown (.xz, .gz, a pipe). ``packed_bytes`` is the file size,
    or 0 for a pipe.
    """

    def __init__(self, path: Path) -> None:
        """Open the image. Raises ImageError."""
        self.path = path
        with os_errors_as(ImageError, path):
            self._raw = path.open("rb")
            self.packed_bytes = path.stat().st_size if path.is_file() else 0
            head = self._raw.peek(_HEAD_BYTES)[:_HEAD_BYTES]
        packing = next((name for magic, name in _MAGICS if head.startswith(magic)), "")
        self.image_bytes: int | None = None
        self._source: IO[bytes] = self._raw
        if packing == "xz":
            self._source = lzma.open(self._raw)
        elif packing == "gz":
            self._source = cast(IO[bytes], gzip.open(self._raw))
        elif packing == "zst":
            self._source = cast(IO[bytes], zstd.open(self._raw))
            with suppress(zstd.ZstdError):  # ``read`` reports a damaged header
                self.image_bytes = zstd.get_frame_info(head).decompressed_size
        else:
            self.image_bytes = self.packed_bytes or None
            if not head:
                self._raw.close()
                raise ImageError(f"{path}: empty, expected an image")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._raw.close()

    def read(self, count: int) -> bytes:
        """Read the next ``count`` bytes, fewer only at the end.

        Raises ImageError if the file is damaged or truncated.
        """
        try:
            return self._source.read(count)
        except (EOFError, lzma.LZMAError, zlib.error, gzip.BadGzipFile, zstd.ZstdError) as error:
            raise ImageError(f"{self.path}: damaged or truncated: {error}") from None
        except OSError as error:
            raise ImageError(f"{self.path}: {error.strerror}") from None

    def position(self) -> int:
        """Return the number of compressed bytes read, for a progress bar."""
        try:
            return os.lseek(self._raw.fileno(), 0, os.SEEK_CUR)
        except OSError:
            return 0
