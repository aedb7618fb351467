"""One write of each kind of file, through the product's own code, for test_files.py.

As a program, it makes them all in the folders below its argument, and adds notes to the shim's log: where each write
begins and ends, and which lines of the product ask for each sync of a folder.
"""

import asyncio
import os
import shutil
import sqlite3
import stat
import sys
import traceback
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace
from typing import NamedTuple

import gateway
from gateway.appliance.provisioning import host, network_trial
from gateway.appliance.updates import bootfiles
from gateway.appliance.updates.piboot import BEFORE, PiBoot
from gateway.broker.history.file_writer import Block
from gateway.broker.history.folder import Folder
from gateway.broker.history.reader import Reading, Selection
from gateway.broker.report.witness import Witness, read_witness, write_witness
from gateway.broker.server import listener_trial
from gateway.broker.services.alarms import service as alarms
from gateway.broker.services.engine.factory import identity
from gateway.broker.store.admin import stale
from gateway.broker.store.db.connection import DATABASE
from gateway.broker.store.db.damage.quarantine import quarantine
from gateway.broker.store.db.migrations import JOURNALED, KEY_MIN_READER
from gateway.broker.store.salvage import rebuild
from gateway.broker_access import backup
from gateway.broker_access.restore import Confinement, restore
from gateway.common.auth.ca import Authority
from gateway.common.auth.passwords import Passwords, generate
from gateway.common.auth.policy import Access
from gateway.common.auth.tokens import Tokens
from gateway.common.base.store_batch import Batch
from gateway.common.installation import audit_log
from gateway.common.settings import file as settings_file
from gateway.common.settings.gateway_name import random_name
from gateway.common.util import files
from gateway.common.util.log import Log
from gateway.connectors.collect.collector import ClientIdFile
from gateway.connectors.collect.output import AppendFile
from gateway.connectors.inputs.opcua import saved
from gateway.manage.operations import profiles
from gateway.web import logouts
from gateway.web.access import read_key
from tests.support.history_files import ONE_FILE, T0, record
from tests.unit.gateway.broker.store.opened import Opened

PRODUCT = Path(gateway.__file__).parent
NOTES = "notes"
NOW_MS = 1_796_000_000_000
LEFTOVERS = (".new", ".lock", ".part", ".database", ".restoring", "draft")  # endings that nothing reads

View = dict[str, object]


def contents(folder: Path) -> View:
    """Return the content of each file that counts."""
    paths = {str(path.relative_to(folder)): path for path in folder.rglob("*") if path.is_file()}
    return {
        name: path.read_bytes()
        for name, path in paths.items()
        if not any(part.endswith(LEFTOVERS) or part.startswith(".") for part in name.split("/"))
    }


class Write(NamedTuple):
    """``view`` reads what a restart would find, and may change the folder. Each of its items must be old or new at all
    times, except those in ``in_steps``.
    """

    act: Callable[[Path], object]
    prepare: Callable[[Path], object] = lambda folder: None
    view: Callable[[Path], View] = contents
    in_steps: tuple[str, ...] = ()


def having(texts: dict[str, str]) -> Callable[[Path], None]:
    def prepare(folder: Path) -> None:
        for name, text in texts.items():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_text(text)

    return prepare


def set_role(folder: Path) -> None:
    access = Access(folder / "access.toml")
    with access.change():
        access.set_role("ann", "operator")


def save_alarms(folder: Path) -> None:
    """The service needs a running broker, so this is only the call with which it saves."""
    alarms.replace(folder / alarms.FILE, b"{}")


def audit(folder: Path) -> None:
    entry = {"time_ms": 1, "author": "ann", "role": "", "address": "", "operation": "x", "details": "", "result": "ok"}
    audit_log.append(folder, entry)


def full_audit_log(folder: Path) -> None:
    line = '{"time_ms": 1, "author": "%s"}\n'
    generations = {f"{audit_log.CHANGES}.{number}": line % number for number in (1, 2)}
    having(generations | {audit_log.CHANGES: (line % 0).rjust(audit_log.FILE_BYTES_MAX)})(folder)


def audit_authors(folder: Path) -> View:
    return {"authors": [entry["author"] for entry in audit_log.entries(folder, 10) if entry["time_ms"]]}


def append_row(folder: Path) -> None:
    file = AppendFile(folder / "rows.csv")
    file.open()
    file.append(b"1,2\n")


def whole_lines(folder: Path) -> View:
    return {name: content for name, content in contents(folder).items() if content.endswith(b"\n")}


def commit(folder: Path, *values: str) -> Opened:
    store = Opened(folder / "data" / DATABASE)
    for number, value in enumerate(values, 1):
        batch = Batch(number)
        batch.meta = {value: value, KEY_MIN_READER: JOURNALED} if number == 1 else {value: value}
        assert store.commit(batch) is None
    return store


def stored(folder: Path) -> View:
    """Start the store, and return its test values beside the files outside it."""
    with closing(Opened(folder / "data" / DATABASE, durability="os")) as store:
        values = sorted(key for key in store.snapshot.meta if key.startswith("value"))
    others = {name: content for name, content in contents(folder).items() if not name.startswith("data/")}
    return {"values": values} | others


def store_with_log(folder: Path) -> None:
    """Leave a store as a crash does, with a value that is only in the write-ahead log."""
    commit(folder / "running", "value 1").close()
    with closing(sqlite3.connect(folder / "running/data" / DATABASE)) as database:
        database.execute("INSERT INTO meta VALUES ('value 2', 'value 2')")
        database.execute("CREATE TABLE only_in_the_original (x)")
        database.commit()
        shutil.copytree(folder / "running/data", folder / "data", ignore=shutil.ignore_patterns("*-shm", "*.spare"))
    shutil.rmtree(folder / "running")


def salvaged(folder: Path) -> View:
    """The salvage is complete once the old database is aside. Its log must then be aside too."""
    data = folder / "data"
    has_old_log = (data / f"{DATABASE}-wal").exists()
    is_aside = any(path.name.startswith(f"{DATABASE}.damaged") and path.name[-1] != "l" for path in data.iterdir())
    assert not (is_aside and has_old_log), "the old log lies beside the new database"
    has_original = any(b"only_in_the_original" in content for content in contents(data).values())
    return stored(folder) | {"aside": is_aside, "original": has_original}


def take_backup(folder: Path) -> None:
    users = folder / "users/passwd"
    backup.take(folder / "data", {users: users}, folder / "backup.tar", "0.5.0", "now", lambda *_: None)


def store_and_users(folder: Path) -> None:
    commit(folder, "value of the backup").close()
    having({"users/passwd": "of the backup"})(folder)


def backup_and_later_changes(folder: Path) -> None:
    store_and_users(folder)
    take_backup(folder)
    shutil.rmtree(folder / "data")
    store_with_log(folder)
    having({"users/passwd": "later", "tokens/tokens": "later", f"data/{DATABASE}{rebuild.JOURNAL}": ""})(folder)


def restore_backup(folder: Path) -> None:
    within = Confinement(folder / "data", (folder,), (), (folder / "tokens/tokens",))
    restore(folder / "backup.tar", None, "before", True, within=within)


def restored(folder: Path) -> View:
    is_aside = (folder / "data" / f"{DATABASE}.before{rebuild.JOURNAL}").exists()
    return stored(folder) | {"old journal aside": is_aside}


def append_history(folder: Path) -> None:
    Folder(folder / "history").append(Block(1, 2, [record(1, "line/a", b"1", T0)]), None, ONE_FILE)


def history_view(folder: Path) -> View:
    return {"messages": repr([stored.message.payload for stored in Reading(folder, Selection())])}


PI_ON_TRIAL = {"config.txt": "os_prefix=b/\n", "trial.txt": "os_prefix=b/\n", BEFORE: "os_prefix=a/\n", "a/kernel": "a"}

WRITES = {
    "settings": Write(
        lambda folder: settings_file.write(folder / "forebay.toml", 'durability = "os"\n', "1"),
        having({"forebay.toml": 'durability = "fsync"\n'}),
    ),
    "new settings": Write(lambda folder: settings_file.create(folder / "forebay.toml", "# new\n", False)),
    "listener trial": Write(listener_trial.end, having({listener_trial.FILE: "{}"})),
    "users": Write(lambda folder: Passwords(folder / "data/passwd").add("ann", generate())),
    "roles": Write(set_role),
    "tokens": Write(
        lambda folder: Tokens(folder / "tokens").revoke("old"),
        lambda folder: Tokens(folder / "tokens").make("old", "operator"),
    ),
    "authority": Write(lambda folder: Authority(folder / "ca", NOW_MS).create("test")),
    "certificate": Write(
        lambda folder: Authority(folder, NOW_MS).issue("plc"), lambda folder: Authority(folder, NOW_MS).create("test")
    ),
    "web key": Write(lambda folder: read_key(folder / "web.key")),
    "logouts": Write(
        lambda folder: asyncio.run(logouts.Logouts(folder, Log(sys.stderr)).add("ann", "new")),
        having({logouts.FILE: '{"old": "ann"}'}),
    ),
    "profile": Write(
        lambda folder: profiles.remove.function(SimpleNamespace(data_dir=folder), "press"),
        having({"profiles/press.toml": "#"}),
    ),
    "witness": Write(
        lambda folder: write_witness(folder, Witness(mark=7)),
        view=lambda folder: {"mark": (read_witness(folder) or Witness()).mark},
    ),
    "note of a stale store": Write(stale.note),
    "end of that note": Write(stale.clear, stale.note),
    "alarms": Write(save_alarms, having({alarms.FILE: "[]"})),
    "input state": Write(lambda folder: saved.save(folder / "plc.json", saved.Saved(handles=7))),
    "engine identity": Write(identity),
    "gateway name": Write(random_name),
    "quarantine": Write(lambda folder: quarantine(folder, "row", b"damaged")),
    "audit log": Write(audit, view=audit_authors),
    "audit log rotation": Write(audit, full_audit_log, audit_authors),
    "collector id": Write(lambda folder: ClientIdFile(folder / "rows.csv").take(), view=whole_lines),
    "collector rows": Write(append_row, view=whole_lines),
    "store": Write(lambda folder: commit(folder, "value 1", "value 2", "value 3"), view=stored, in_steps=("values",)),
    "salvage": Write(
        lambda folder: rebuild.salvage(folder / "data" / DATABASE, "a test", {}), store_with_log, salvaged
    ),
    "undo of a salvage": Write(
        lambda folder: rebuild.undo_patches(folder / DATABASE), having({f"{DATABASE}.undo": "first pages"})
    ),
    "backup": Write(take_backup, store_and_users, lambda folder: {"backup": contents(folder).get("backup.tar")}),
    "restore": Write(restore_backup, backup_and_later_changes, restored),
    "network": Write(
        lambda folder: host.write_files(folder, {"network/new.d/dhcp": "new", "network/old": None}),
        having({"network/old": "old"}),
    ),
    "network trial": Write(
        lambda folder: network_trial.confirm(folder, ""), having({network_trial.FILE: '{"id": "1", "deadline": 1}'})
    ),
    "boot files": Write(
        lambda folder: bootfiles.put_folder(folder / "bundle", folder / "b", "b"),
        having({"bundle/kernel": "kernel", "bundle/overlays/board": "overlay"}),
    ),
    "boot entry": Write(lambda folder: bootfiles.rename(folder / "b+3.conf", "b.conf"), having({"b+3.conf": "entry"})),
    "first block of the history": Write(append_history, view=history_view),
    "deletion of history": Write(
        lambda folder: Folder(folder / "history").delete(1), append_history, view=history_view
    ),
    "rollback of a Pi": Write(lambda folder: PiBoot(folder, "b").set_primary("a"), having(PI_ON_TRIAL)),
}


def note(text: str) -> None:
    """Write to a file that the shim logs, which puts the note in order with the records of all threads."""
    with Path(sys.argv[1], NOTES).open("a") as notes:
        notes.write(text)


def noting_sync(descriptor: int, sync: Callable[[int], None] = os.fsync) -> None:
    """Before a folder is synced, note the helpers' lines that lead here, and the line that called them."""
    if stat.S_ISDIR(os.fstat(descriptor).st_mode):
        lines = []
        for frame in reversed(traceback.extract_stack()[:-1]):
            if frame.name != "sync_folder" and Path(frame.filename).is_relative_to(PRODUCT):
                lines.append(f"{Path(frame.filename).relative_to(PRODUCT)}:{frame.name}:{frame.lineno}")
            if frame.filename != files.__file__:
                break
        note(f"sync {' '.join(lines)}")
    sync(descriptor)


if __name__ == "__main__":
    os.fsync = noting_sync
    for name, write in WRITES.items():
        note(f"begin {name}")
        write.act(Path(sys.argv[1], name))
        note(f"end {name}")
    os._exit(0)  # a store is still open
