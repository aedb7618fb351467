"""Find the part of a stopped gateway's history that was written from a time on. The functions raise OSError.

It is a range of offsets, so it includes the later messages that a step of the clock or an uplink has dated earlier.
"""

from contextlib import closing, suppress
from pathlib import Path

from gateway.broker.history.file_reader import FileReader
from gateway.broker.history.index import NUMBER_MAX, period_of
from gateway.broker.history.manifest import Manifest, files_in, path_of, read_manifest


def first_offset(folder: Path, since: int) -> int:
    """Return where the first block begins that may have an arrival from ``since`` on, or NUMBER_MAX."""
    manifest = read_manifest(folder) or Manifest()
    clock = manifest.arrival_clock()
    listed = {entry.first: entry for entry in manifest.files}
    for first in sorted({*listed, *files_in(folder)}):
        if first in listed and period_of(listed[first].bounds, clock).last < since:
            continue
        with suppress(OSError), closing(FileReader(path_of(folder, first), first)) as file:
            for block in file.blocks:
                if period_of(block.extent.bounds, clock).last >= since:
                    return block.extent.first
            if first not in listed and not file.has_bad_end:
                continue
        return first  # the file is damaged, which its reader must find
    return NUMBER_MAX


def files(folder: Path, since: int) -> list[Path]:
    """Return the files that a reader of that part needs. Each has the Sparkplug births of its own messages."""
    manifest = read_manifest(folder) or Manifest()
    needs_earlier_births = any(first < manifest.legacy_end for first, _end in manifest.unmoved)
    offset = 0 if needs_earlier_births else first_offset(folder, since)
    earlier = {entry.first for entry in manifest.files if entry.end <= offset}
    return [path_of(folder, first) for first in files_in(folder) if first not in earlier]
