"""Finds the leaf pages of a table whose inner pages are damaged, and lets SQLite read them one at a time.

The file's pointer map (present because of auto_vacuum) names the parent of every page except free pages, so a leaf's
table is known even when no path from the root leads to it. Each leaf in turn replaces the root page and so becomes the
whole table: no record has to be decoded here. In a table without a rowid the inner pages hold rows too, so they are
read as leaves.
"""

import os
import sqlite3
import struct
from collections.abc import Generator
from pathlib import Path
from typing import BinaryIO, Final

from gateway.broker.store.db.connection import PAGE_BYTES

_LEAF_KINDS: Final = (0x0D, 0x0A)  # leaf page types of tables with and without a rowid
_INNER_WITH_ROWS: Final = 0x02
_TREE_PAGE: Final = 5  # pointer map type of a b-tree page that is not a root
_MAPPED: Final = PAGE_BYTES // 5  # pages that one page of the map describes
_LOCK_PAGE: Final = 0x40000000 // PAGE_BYTES + 1
_DEPTH_MAX: Final = 20


def each_leaf(copy: Path, roots: dict[int, str], unmapped: int = 0) -> Generator[tuple[str, sqlite3.Connection]]:
    """Yield (table, connection) for every leaf page below the given roots; in that connection the table consists of
    that one leaf.

    Pages that the pointer map omits count as children of the root ``unmapped``.
    ``copy`` is written to. What the connection reads may still be damaged.
    """
    with copy.open("r+b", buffering=0) as file:
        pages = file.seek(0, os.SEEK_END) // PAGE_BYTES
        parents = _parents(file, pages, unmapped)
        # without a write-ahead log, changing the counter below makes SQLite reread the file
        _write(file, 18, b"\x01\x01")
        originals = {root: _read(file, root) for root in roots}
        counter = 1
        connection = sqlite3.connect(copy, isolation_level=None)
        connection.text_factory = bytes
        try:
            for page in sorted(parents):
                root = _root_of(page, parents)
                leaf = _as_leaf(_read(file, page))
                if root not in roots or leaf[0] not in _LEAF_KINDS:
                    continue
                counter += 1
                _write(file, (root - 1) * PAGE_BYTES, leaf)
                _write(file, 24, struct.pack(">I", counter))  # the header's file change counter, and at 92 its copy
                _write(file, 92, struct.pack(">I", counter))
                yield roots[root], connection
                _write(file, (root - 1) * PAGE_BYTES, originals[root])
        finally:
            connection.close()


def _as_leaf(page: bytes) -> bytes:
    """Turn an inner page that holds rows into a leaf. Its header and each cell have four more bytes, for a child."""
    count = int.from_bytes(page[3:5], "big")
    if page[0] != _INNER_WITH_ROWS or 12 + 2 * count > PAGE_BYTES:
        return page
    cells = [(at + 4) % PAGE_BYTES for at in struct.unpack_from(f">{count}H", page, 12)]
    head = bytes(_LEAF_KINDS[1:]) + page[1:8] + struct.pack(f">{count}H", *cells)
    return head + page[len(head) :]


def _parents(file: BinaryIO, pages: int, unmapped: int = 0) -> dict[int, int]:
    """The parent of every page that belongs to a b-tree, as far as the pointer map can be read."""
    parents: dict[int, int] = {}
    for first in range(2, pages + 1, _MAPPED + 1):
        at = first + 1 if first == _LOCK_PAGE else first
        entries = _read(file, at)
        for index in range(_MAPPED):
            kind, parent = struct.unpack_from(">BI", entries, 5 * index)
            page = at + 1 + index
            if (kind == _TREE_PAGE or (unmapped and not kind)) and page <= pages and page != _LOCK_PAGE:
                parents[page] = parent if kind else unmapped
    return parents


def _root_of(page: int, parents: dict[int, int]) -> int:
    for _ in range(_DEPTH_MAX):
        if page not in parents:
            break
        page = parents[page]
    return page


def _read(file: BinaryIO, page: int) -> bytes:
    return os.pread(file.fileno(), PAGE_BYTES, (page - 1) * PAGE_BYTES).ljust(PAGE_BYTES, b"\x00")


def _write(file: BinaryIO, offset: int, content: bytes) -> None:
    os.pwrite(file.fileno(), content, offset)
