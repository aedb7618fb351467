"""Check a disk after a power cut on the host, with the programs and the code that the gateway starts with."""

import errno
import json
import os
import re
import subprocess
import tempfile
import tomllib
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import NamedTuple

from gateway.appliance.updates import update_history
from gateway.appliance.updates.systemd_boot import FOLDER, SystemdBoot
from gateway.broker.store.db.connection import DATABASE, connect
from gateway.broker.store.read_only import ReadOnlyStore
from gateway.broker.store.startup import Startup
from gateway.broker.upgrade.steps import bring_forward
from gateway.common.auth.passwords import Passwords
from gateway.common.settings.table import SettingsOrigins, load
from tests.image.replay.recording import CARD, COLLECTOR, MARKER, PASSWORD, USER, Story
from tests.image.replay.write_log import SECTOR

PARTITIONS = ("boot", "root-a", "root-b", "settings", "data")
REPAIRED = 1  # an exit status of e2fsck
_CHUNK = 128 << 10


class Extent(NamedTuple):
    start: int
    size: int


class Store(NamedTuple):
    messages: set[int]
    has_session: bool
    is_checkpointed: bool  # the database file has messages


class Slot(NamedTuple):
    """What a slot needs in order to start."""

    kernel: bytes
    initrd: bytes
    root: bytes


def partitions(disk: Path) -> dict[str, Extent]:
    """As the firmware does, sfdisk takes the table's second copy if the first is damaged."""
    done = subprocess.run(["/sbin/sfdisk", "--json", disk], capture_output=True, text=True)
    assert done.returncode == 0, f"no partition table: {done.stderr}"
    rows = json.loads(done.stdout[done.stdout.index("{") :])["partitiontable"].get("partitions", ())
    assert len(rows) == len(PARTITIONS), f"the partition table has {len(rows)} rows"
    extents = [Extent(row["start"] * SECTOR, row["size"] * SECTOR) for row in rows]
    return dict(zip(PARTITIONS, extents, strict=True))


def inspect(disk: Path, story: Story, position: int, built: Slot) -> Store:
    """Raise AssertionError unless the disk has everything that was confirmed before ``position``."""
    table = partitions(disk)
    with tempfile.TemporaryDirectory(dir=disk.parent) as name:
        folder = Path(name)
        slot = _starting_slot(disk, table, folder / "boot", built)
        card = _copy_fat(disk, table["settings"], "forebay.toml", folder / "card") / "forebay.toml"
        with _recovered(disk, table["data"], folder) as data:
            users = _users(data / "var/lib/forebay/passwd")
            assert card.read_text() in (CARD, CARD.replace(PASSWORD, "")), f"the card is {card.read_bytes()[:200]!r}"
            assert USER in users or card.read_text() == CARD, "the admin is neither stored nor on the card"
            store = _open_store(data / "var/lib/forebay" / DATABASE)
            facts = {
                "session": store.has_session,
                "quota_mib": _quota_mib(data / "etc-forebay/forebay.toml"),
                "plc": "plc" in users,
                "slot": slot,
                "confirmed": _is_confirmed(data / "appliance/update"),
            }
    lost = sorted(story.messages_at(position) - store.messages)
    assert not lost, f"acknowledged messages are lost: {len(lost)}, from number {lost[0]}"
    for fact, value in facts.items():
        allowed = story.allowed_at(position, fact)
        assert value in allowed, f"{fact} is {value!r}, expected one of {allowed}"
    return store


def _starting_slot(disk: Path, table: dict[str, Extent], folder: Path, built: Slot) -> str:
    """Check each slot that the loader may try, and return the first."""
    _copy_fat(disk, table["boot"], "loader/loader.conf", folder)
    _copy_fat(disk, table["boot"], f"{FOLDER}/*.conf", folder / FOLDER)  # the loader ignores a half-written *.new
    entries = SystemdBoot(folder, "a").entries()
    assert entries, "there is no boot entry"
    for entry in entries:
        slot, text = entry.slot, entry.path.read_text(errors="replace")
        lines = (f"linux /{slot}/vmlinuz\n", f"initrd /{slot}/initrd.img\n", f"forebay.slot={slot}")
        assert all(line in text for line in lines), f"the boot entry {entry.path.name} is {text[:300]!r}"
        files = _copy_fat(disk, table["boot"], slot, folder / entry.path.name) / slot
        assert (files / "vmlinuz").read_bytes() == built.kernel, f"{entry.path.name} has a damaged kernel"
        assert (files / "initrd.img").read_bytes() == built.initrd, f"{entry.path.name} has a damaged initrd"
        assert _begins_with(disk, table[f"root-{slot}"], built.root), f"{entry.path.name} has a damaged root"
    return entries[0].slot


def _begins_with(disk: Path, partition: Extent, data: bytes) -> bool:
    with disk.open("rb", buffering=0) as file:
        file.seek(partition.start)
        offsets = range(0, len(data), _CHUNK)
        return all(data.startswith(file.read(min(_CHUNK, len(data) - offset)), offset) for offset in offsets)


def _copy_fat(disk: Path, partition: Extent, name: str, folder: Path) -> Path:
    folder.mkdir(parents=True)
    command = ["mcopy", "-s", "-n", "-i", f"{disk}@@{partition.start}", f"::{name}", folder]
    done = subprocess.run(command, capture_output=True, text=True, errors="replace")
    assert done.returncode == 0, f"{name} cannot be read from its FAT: {done.stderr}"
    return folder


@contextmanager
def _recovered(disk: Path, partition: Extent, folder: Path) -> Iterator[Path]:
    """Mount a copy of the data partition, after the check that the initrd runs."""
    copy, mounted = folder / "data.img", folder / "data"
    _extract(disk, partition, copy)
    for option, worst in (("-p", REPAIRED), ("-fn", 0)):
        done = subprocess.run(["/sbin/e2fsck", option, copy], capture_output=True, text=True)
        assert done.returncode <= worst, f"e2fsck {option}: {(done.stdout + done.stderr)[-1000:]}"
    mounted.mkdir()
    subprocess.run(["mount", "-o", "loop,noinit_itable", copy, mounted], check=True)
    try:
        yield mounted
    finally:
        subprocess.run(["umount", "--lazy", mounted], check=True)


def _extract(disk: Path, partition: Extent, copy: Path) -> None:
    """Copy a partition without its holes."""
    offset, end = partition.start, partition.start + partition.size
    with disk.open("rb") as source, copy.open("wb") as target:
        target.truncate(partition.size)
        while True:
            try:
                offset = os.lseek(source.fileno(), offset, os.SEEK_DATA)
            except OSError as error:
                if error.errno != errno.ENXIO:
                    raise
                return
            if offset >= end:
                return
            size = min(os.lseek(source.fileno(), offset, os.SEEK_HOLE), end, offset + _CHUNK) - offset
            os.pwrite(target.fileno(), os.pread(source.fileno(), size, offset), offset - partition.start)
            offset += size


def _users(path: Path) -> set[str]:
    users, errors = Passwords(path).read()
    assert not errors, errors
    return set(users)


def _quota_mib(path: Path) -> int | None:
    if not path.exists():
        return None
    settings = load(SettingsOrigins(path), {})
    is_set = "max_bytes" in tomllib.loads(path.read_text()).get("store", {})
    return settings.store_max_bytes >> 20 if is_set else None


def _is_confirmed(folder: Path) -> bool:
    if (folder / update_history.FILE).exists():
        json.loads((folder / update_history.FILE).read_text())  # the gateway would take a damaged one for empty
    return any(update.outcome == update_history.CONFIRMED for update in update_history.read_history(folder).ended)


def _open_store(path: Path) -> Store:
    if not path.exists():
        return Store(set(), False, False)
    is_checkpointed = path.stat().st_size > 1 << 20
    startup = Startup(path, lambda: connect(path, "os", 1 << 20), bring_forward)
    snapshot, connection, _ = startup.open(keep_pending=False)
    connection.close()
    assert not snapshot.damage, f"the store is damaged: {snapshot.damage}"
    sessions = {session[0] for session in snapshot.sessions if session[1] == COLLECTOR}
    has_session = any(subscription[0] in sessions for subscription in snapshot.subscriptions)
    with closing(ReadOnlyStore(path, "test", print, print)) as store:
        opened = store.open()
        last = max((opened.spans.get(id, (id,))[0] for id, _, _ in opened.segments), default=0)
        records = b"".join(records or b"" for _, records in store.read_now(list(range(1, last + 1))))
    return Store({int(number) for number in re.findall(MARKER, records)}, has_session, is_checkpointed)
