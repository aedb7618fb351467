"""The list of the history's files, and of what they lack.

It is replaced when a file is finished or deleted, not for each block. So the folder may have files that it does not
list. Without it, the files stay readable, but their holes are no longer known.
"""

from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final, NamedTuple
from zlib import crc32

from gateway.broker.core.model.arrival_clock import META_KEY as CLOCK_KEY
from gateway.broker.core.model.arrival_clock import ArrivalClock
from gateway.broker.history import index
from gateway.broker.history.frames import VERSION, DamageError
from gateway.broker.history.index import Moment
from gateway.broker.store.admin.history_files import ENDING, MANIFEST

_BYTES_MAX: Final = 4 << 20
_NAME_DIGITS: Final = 18


class FileEntry(NamedTuple):
    first: int  # log offsets, as in an Extent
    end: int
    size: int
    bounds: list[Moment]
    lacks_own_times: bool = False  # some of its blocks have yet to get that index


@dataclass
class Manifest:
    store_id: str = ""  # the store has the same, so that a restored one of another gateway is noticed
    is_on: bool = False
    is_running: bool = False  # messages may be waiting in RAM
    saved_at: int = 0  # UTC ms
    end: int = 0  # each message below this offset is in a file, in ``unmoved``, or given up
    unmoved: list[tuple[int, int]] = field(default_factory=list)  # ranges of offsets that only the log has
    legacy_end: int = 0  # below this offset, each message of the log is history, whatever its topic
    coverage: str = ""  # Coverage.pack()
    clock: str = ""  # ArrivalClock.pack()
    files: list[FileEntry] = field(default_factory=list)

    def arrival_clock(self) -> ArrivalClock:
        clock = ArrivalClock()
        clock.load({CLOCK_KEY: self.clock})
        return clock

    def pack(self) -> bytes:
        content = index.to_json({"version": VERSION, **vars(self)})
        return b"%08x\n%b" % (crc32(content), content)


def read_manifest(folder: Path) -> Manifest | None:
    """Return None if it is missing or damaged. Raises OSError."""
    path = folder / MANIFEST
    if not path.is_file():
        return None
    with path.open("rb") as file:
        checksum, _, content = file.read(_BYTES_MAX).partition(b"\n")
    try:
        return index.from_json(content, _manifest_from) if checksum == b"%08x" % crc32(content) else None
    except DamageError:
        return None


def _manifest_from(stored: Any) -> Manifest:
    number = index.number
    return Manifest(
        store_id=str(stored["store_id"]),
        is_on=bool(stored["is_on"]),
        is_running=bool(stored["is_running"]),
        saved_at=number(stored["saved_at"]),
        end=number(stored["end"]),
        unmoved=index.pairs_from(stored["unmoved"]),
        legacy_end=number(stored["legacy_end"]),
        coverage=str(stored["coverage"]),
        clock=str(stored["clock"]),
        files=[
            FileEntry(number(row[0]), number(row[1]), number(row[2]), index.bounds_from(row[3]), any(row[4:5]))
            for row in stored["files"]
        ],
    )


def path_of(folder: Path, first_offset: int) -> Path:
    return folder / f"{first_offset:0{_NAME_DIGITS}d}{ENDING}"


def files_in(folder: Path) -> list[int]:
    """Return the first offsets of the files, in order. Raises OSError."""
    if not folder.is_dir():
        return []
    names = [path.stem for path in folder.iterdir() if path.suffix == ENDING]
    return sorted(int(name) for name in names if len(name) == _NAME_DIGITS and name.isascii() and name.isdecimal())
