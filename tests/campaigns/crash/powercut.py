"""Rebuild the data directory as it would be after a power cut, from the I/O shim's log.

Data covered by a completed sync survives. Unsynced data is treated in one of these ways, for each file separately:

- ``drop``: all of it is lost

- ``tear``: it is applied in order up to a random byte

- ``zero``: like tear, but the rest keeps its length and reads as zeros

- ``sectors``: a random subset of its 512-byte sectors survives, regardless of order

- ``keep``: nothing is lost, as after kill -9

A creation, link, rename or deletion is safe only once its folder is synced; a sync of the file does not help. Until
then, any subset of them survives: none with ``drop``, all with ``keep``, and otherwise a random one.
"""

import random
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from pathlib import Path, PurePosixPath

from tests.campaigns.crash.shimlog import Record

SECTOR = 512
MODES = ("drop", "tear", "zero", "sectors", "keep")

Tree = dict[str, bytes | None]  # by path, parents first; None is a folder


@dataclass(eq=False)
class File:
    synced: bytearray = field(default_factory=bytearray)
    pending: list[Record] = field(default_factory=list)


@dataclass(eq=False)
class Folder:
    synced: dict[str, File | Folder] = field(default_factory=dict)
    current: dict[str, File | Folder] = field(default_factory=dict)


@dataclass(eq=False)
class Change:
    """One atomic change to a folder: ``node`` loses the name ``old``, gets the name ``new``, or both."""

    folder: Folder
    node: File | Folder
    old: str = ""
    new: str = ""

    def apply(self, entries: dict[str, File | Folder]) -> None:
        if entries.get(self.old) is self.node:
            del entries[self.old]
        if self.new:
            entries[self.new] = self.node


class Disk:
    """The files and folders being written: the synced state of each, and the changes not yet synced."""

    def __init__(self, base: Path | None = None) -> None:
        self.root = _load(base) if base else Folder()
        self.changes: list[Change] = []
        self._syncs: dict[int, tuple[File | Folder | None, list]] = {}  # what each running sync covers

    def play(self, record: Record) -> None:
        if record.kind in ("W", "T"):
            if isinstance(file := self._find(record.path), File):
                file.pending.append(record)
            else:
                assert record.path.endswith(" (deleted)"), f"{record.path} is neither in the base nor created"
        elif record.kind == "S":
            node = self._find(record.path)
            covered = node.pending if isinstance(node, File) else [one for one in self.changes if one.folder is node]
            self._syncs[record.number] = node, list(covered)
        elif record.kind == "F":
            self._finish_sync(*self._syncs.pop(record.number))
        elif record.kind in ("C", "M"):
            self._change(File() if record.kind == "C" else Folder(), new=record.path)
        elif record.kind in ("U", "R", "L"):
            old, _, new = record.path.partition("\t")
            if node := self._find(old):  # a socket has no record of its creation
                self._change(node, "" if record.kind == "L" else old, new)

    def synced(self, path: str) -> bytes:
        """Return the synced content of the file that has this name now."""
        file = self._find(path)
        return bytes(file.synced) if isinstance(file, File) else b""

    def files(self, mode: str, chance: random.Random, surviving: Collection[Change] | None = None) -> Tree:
        """Return what a power cut at this moment leaves. ``surviving`` chooses among ``changes``."""
        if surviving is None:
            share = {"drop": 0, "keep": 1}.get(mode, 0.5)
            surviving = [change for change in self.changes if chance.random() < share]

        def walk(folder: Folder, prefix: str) -> Iterator[tuple[str, bytes | None]]:
            entries = dict(folder.synced)
            for change in self.changes:
                if change.folder is folder and change in surviving:
                    change.apply(entries)
            for name, node in sorted(entries.items()):
                if isinstance(node, File):
                    yield prefix + name, lose(node.synced, node.pending, mode, chance)
                else:
                    yield prefix + name, None
                    yield from walk(node, f"{prefix}{name}/")

        return dict(walk(self.root, ""))

    def _find(self, path: str | PurePosixPath) -> File | Folder | None:
        node: File | Folder | None = self.root
        for name in PurePosixPath(path).parts:
            node = node.current.get(name) if isinstance(node, Folder) else None
        return node

    def _change(self, node: File | Folder, old: str = "", new: str = "") -> None:
        source, target = PurePosixPath(old), PurePosixPath(new)
        if old and new and source.parent != target.parent:
            self._change(node, old=old)
            self._change(node, new=new)
            return
        folder = self._find((target if new else source).parent)
        assert isinstance(folder, Folder), f"the folder of {new or old} is neither in the base nor created"
        change = Change(folder, node, source.name, target.name)
        change.apply(folder.current)
        self.changes.append(change)

    def _finish_sync(self, node: File | Folder | None, covered: list) -> None:
        """Another sync that overlapped this one may have finished some of its work."""
        ids = set(map(id, covered))
        if isinstance(node, File):
            while node.pending and id(node.pending[0]) in ids:
                apply(node.synced, node.pending.pop(0))
        elif node is not None:
            for change in [one for one in self.changes if id(one) in ids]:
                change.apply(node.synced)
                self.changes.remove(change)


def _load(folder: Path) -> Folder:
    entries: dict[str, File | Folder] = {}
    for path in folder.iterdir():
        if path.is_dir():
            entries[path.name] = _load(path)
        elif path.is_file() and not path.name.endswith("-shm"):
            entries[path.name] = File(bytearray(path.read_bytes()))
    return Folder(entries, dict(entries))


def apply(content: bytearray, change: Record) -> None:
    if change.kind == "T":
        del content[change.number :]
        content.extend(bytes(change.number - len(content)))
        return
    content.extend(bytes(max(0, change.number + len(change.data) - len(content))))
    content[change.number : change.number + len(change.data)] = change.data


def lose(content: bytearray, changes: list[Record], mode: str, chance: random.Random) -> bytes:
    """Return the synced content plus the unsynced changes that survive the power cut."""
    out = bytearray(content)
    if mode == "keep":
        for change in changes:
            apply(out, change)
    elif mode in ("tear", "zero"):
        left = chance.randint(0, sum(len(change.data) for change in changes))
        for change in changes:
            if change.kind == "T":
                if left > 0:
                    apply(out, change)
                continue
            kept = change.data[:left]
            left -= len(kept)
            if mode == "zero":
                kept += bytes(len(change.data) - len(kept))
            if kept:
                apply(out, change._replace(data=kept))
    elif mode == "sectors":
        for change in changes:
            if change.kind == "T":
                if chance.random() < 0.5:
                    apply(out, change)
                continue
            at = 0
            while at < len(change.data):
                size = SECTOR - (change.number + at) % SECTOR
                if chance.random() < 0.5:
                    apply(out, change._replace(number=change.number + at, data=change.data[at : at + size]))
                at += size
    else:
        assert mode == "drop", mode
    return bytes(out)


def rebuild(
    records: list[Record], upto: int, target: Path, mode: str, chance: random.Random, base: Path | None = None
) -> None:
    """Write to ``target`` the files left by a power cut after the first ``upto`` records. ``base`` is the initial
    directory.
    """
    disk = Disk(base)
    for record in records[:upto]:
        disk.play(record)
    write_tree(disk.files(mode, chance), target)


def write_tree(tree: Tree, target: Path) -> None:
    target.mkdir(parents=True, exist_ok=True)
    for name, content in tree.items():
        if content is None:
            (target / name).mkdir(exist_ok=True)
        else:
            (target / name).write_bytes(content)
