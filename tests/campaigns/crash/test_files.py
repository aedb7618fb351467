"""A power cut at every step of writing each kind of file, on a disk that reorders unsynced changes to folders.

A cut may leave only what a kill could leave, each file must be old or new, and a finished write must stay. The same
check then runs without each sync of a folder in turn, and must fail.
"""

import ast
import itertools
import os
import random
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.campaigns.crash.file_writes import NOTES, PRODUCT, WRITES, View
from tests.campaigns.crash.powercut import Change, Disk, Tree, write_tree
from tests.campaigns.crash.shimlog import Record, build_shim, read_log, shim_env

pytestmark = pytest.mark.needs("cc")

ALL_SUBSETS_MAX = 4  # unsynced changes
SPARE = {
    "common/auth/ca.py:_issue": "the index is saved beside the new folder, before anything is put into that",
    "broker/store/salvage/rebuild.py:salvage": "the next start repeats the last rename",
    "common/util/files.py:rename_on_fat": "only a FAT needs the sync of a renamed folder; see the image's replay",
}
"""Functions with a call of a syncing helper whose sync these writes can do without, and why."""


class Recording:
    """One write: the folder before it, and its records."""

    def __init__(self, name: str, base: Path, records: list[Record]) -> None:
        self.write, self.base, self.records = WRITES[name], base, records
        self._views: dict[int, View] = {}
        disk = Disk(base)
        self.after_kills = [self.view(disk.files("keep", random.Random()))]
        for record, following in itertools.pairwise([*records, Record("")]):
            disk.play(record)
            is_amid_writes = record.kind == following.kind == "W" and record.path == following.path
            if record.kind not in ("S", "F", "N") and not is_amid_writes:
                self.after_kills.append(self.view(disk.files("keep", random.Random())))
        self.old, self.new = self.after_kills[0], self.after_kills[-1]

    def view(self, tree: Tree) -> View:
        key = hash(tuple(tree.items()))
        if key not in self._views:
            folder = self.base.with_name("cut")
            write_tree(tree, folder)
            try:
                self._views[key] = self.write.view(folder)
            except Exception as error:
                self._views[key] = {"error": repr(error)}
            shutil.rmtree(folder)
        return self._views[key]

    def sync_lines(self) -> set[str]:
        return {line for record in self.records for line in lines_in(record)}

    def faults(self, without: str = "") -> Iterator[str]:
        """Cut the power just before each sync ends, and after the write. ``without`` is a line whose syncs are lost."""
        disk, chance, is_skipping = Disk(self.base), random.Random(1), False
        for at, record in enumerate(self.records):
            is_skipping = is_skipping or without in lines_in(record)
            if record.kind == "F":
                for view in self._cuts(disk, chance):
                    if view not in self.after_kills:
                        yield f"before record {at}, the sync of {record.path}: {differences(view, self.old)}"
                if is_skipping:
                    is_skipping = False
                    continue
            disk.play(record)
        for view in self._cuts(disk, chance):
            if view != self.new:
                yield f"after the write: {differences(view, self.new)}"

    def _cuts(self, disk: Disk, chance: random.Random) -> Iterator[View]:
        for surviving in subsets(disk.changes):
            yield self.view(disk.files("drop", chance, surviving))
        for mode in ("tear", "sectors"):
            yield self.view(disk.files(mode, chance, disk.changes))


def subsets(changes: list[Change]) -> Iterator[tuple[Change, ...]]:
    """Of many changes, none, one, all but one or all survive."""
    count = len(changes)
    for size in range(count + 1) if count <= ALL_SUBSETS_MAX else (0, 1, count - 1, count):
        yield from itertools.combinations(changes, size)


def lines_in(record: Record) -> list[str]:
    return record.path.split()[1:] if record.kind == "N" and record.path.startswith("sync ") else []


def differences(view: View, other: View) -> dict[str, str]:
    return {key: repr(view.get(key))[:200] for key in view | other if view.get(key) != other.get(key)}


def records_of(name: str, log: list[Record]) -> list[Record]:
    """Return the records of one write, with paths that start at its folder."""
    records = []
    for record in log[log.index(Record("N", f"begin {name}")) + 1 : log.index(Record("N", f"end {name}"))]:
        paths = [Path(path) for path in record.path.split("\t")]
        if record.kind == "N":
            records.append(record)
        elif paths[0].is_relative_to(name):
            records.append(record._replace(path="\t".join(str(path.relative_to(name)) for path in paths)))
    return records


@pytest.fixture(scope="module")
def recordings(tmp_path_factory: pytest.TempPathFactory) -> dict[str, Recording]:
    top = tmp_path_factory.mktemp("files").resolve()
    live = top / "live"
    for name, write in WRITES.items():
        (live / name).mkdir(parents=True)
        write.prepare(live / name)
    shutil.copytree(live, top / "base")
    env = os.environ | shim_env(live, log=top / "log") | {"LD_PRELOAD": str(build_shim(top))}
    # The product comes first: it may be a compiled copy.
    env["PYTHONPATH"] = os.pathsep.join([str(PRODUCT.parent), str(Path(__file__).parents[3])])
    subprocess.run([sys.executable, "-P", "-m", "tests.campaigns.crash.file_writes", live], env=env, check=True)
    log = [
        Record("N", record.data.decode()) if record.path == NOTES else record for record in read_log(top / "log")
    ]  # N is a note
    return {name: Recording(name, top / "base" / name, records_of(name, log)) for name in WRITES}


def syncs_in_the_source() -> set[str]:
    """Compiled modules are left out: they have no stack frames, so their syncs count for the line that called them."""
    found = set()
    for path in PRODUCT.rglob("*.py"):
        text = "" if any(path.parent.glob(f"{path.stem}.*.so")) else path.read_text()
        for function in ast.walk(ast.parse(text)) if "sync_folder" in text else ():
            for node in ast.walk(function) if isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef) else ():
                if isinstance(node, ast.Call) and ast.unparse(node.func).endswith("sync_folder"):
                    found.add(f"{path.relative_to(PRODUCT)}:{function.name}:{node.lineno}")
    return found


def test_each_write_survives_a_power_cut_and_needs_each_of_its_syncs(recordings: dict[str, Recording]) -> None:
    """This is one test, so that only one worker records the writes."""
    faults = []
    for name, recording in recordings.items():
        old, new = recording.old, recording.new
        assert old != new, f"{name}: nothing was written: {new}"
        for view in recording.after_kills:
            mixed = differences(view, old).keys() & differences(view, new).keys() - set(recording.write.in_steps)
            if mixed or "error" in view:
                faults.append(f"{name}: neither old nor new after a kill: {differences(view, old)}")
        faults += [f"{name}: {fault}" for fault in itertools.islice(recording.faults(), 1)]
    assert not faults, "\n".join(faults)

    reached, needed = set(), set()
    for recording in recordings.values():
        reached |= recording.sync_lines()
        needed |= {line for line in recording.sync_lines() - needed if any(recording.faults(without=line))}
    print(f"{len(recordings)} writes need {len(needed)} lines that sync a folder, but not {sorted(reached - needed)}")
    untested = sorted(syncs_in_the_source() - needed)
    assert not untested, f"add a write that needs these syncs, or remove them: {untested}"
    assert {line.rpartition(":")[0] for line in reached - needed} == SPARE.keys()
