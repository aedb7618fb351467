"""Restore a backup completely or not at all.

Each file is staged next to its target and renamed over it, so a kill leaves either the old or the new version.
"""

import os
import shutil
import sqlite3
import tarfile
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import Final, NamedTuple

from gateway.broker.store.admin.history_files import FOLDER, RESTORED, adopt_restored
from gateway.broker.store.db.connection import DATABASE, JOURNAL, beside, is_damage
from gateway.broker.store.db.damage.read_errors import READ_CODES, ReadError
from gateway.broker.store.db.lock import DirectoryLock
from gateway.broker.store.salvage.rebuild import set_aside_damaged_log, undo_patches
from gateway.broker.store.space import Room
from gateway.broker_access.backup import (
    HISTORY_PREFIX,
    Archive,
    BackupError,
    Manifest,
    check_members,
    chunks,
    opened,
    private,
    removed,
    verify,
)
from gateway.broker_access.stored_revisions import keep_later_revisions
from gateway.common.errors import os_errors_as
from gateway.common.settings import earlier_toml
from gateway.common.util.files import PRIVATE, copy_owner, make_folder, sync_folder


class Confinement(NamedTuple):
    """The only places that an uploaded backup may write to: under ``folders``, or one of ``files``.

    Any ``state`` file that the backup lacks is moved aside, so that no old user or token survives the restore.
    """

    data_dir: Path
    folders: Sequence[Path]
    files: Sequence[Path]
    state: Sequence[Path]

    def allows(self, place: Path) -> bool:
        real = Path(os.path.realpath(place))
        below = any(Path(os.path.realpath(folder)) in real.parents for folder in self.folders)
        return below or any(str(real) == os.path.realpath(file) for file in (*self.files, *self.state))


class Relocation(NamedTuple):
    """Other places and other contents for some members of a backup, by their names."""

    places: Mapping[str, Path]
    contents: Mapping[str, bytes]


UNMOVED: Final = Relocation({}, {})


def restore(
    file: Archive,
    data_dir: Path | None,
    stamp: str,
    replace: bool,
    files: bool = True,
    within: Confinement | None = None,
    min_free_bytes: int = 0,
    relocation: Relocation = UNMOVED,
) -> list[str]:
    """Restore a backup, and return one line per action.

    The files of the data folder go to ``data_dir``, or to their original paths. Existing files need ``replace``, and
    are kept with the suffix ``stamp``. Raises BackupError, or StoreError if a gateway is running.
    """
    try:
        with opened(file) as (tar, manifest), ExitStack() as locks:
            places = targets(file, manifest, data_dir, files, within, relocation)
            check_members(file, tar, manifest)  # before any folder is created
            folder = data_dir or Path(manifest.members[DATABASE].path).parent
            make_folder(folder, PRIVATE)
            locks.callback(DirectoryLock(folder / "forebay.lock").release)
            require_room(file, manifest, Room(folder, min_free_bytes))
            restored = {os.path.realpath(place) for place in places.values()}
            state = within.state if within is not None and files else ()
            stale = [path for path in state if path.exists() and os.path.realpath(path) not in restored]
            shutil.rmtree(folder / RESTORED, ignore_errors=True)  # of an interrupted restore
            done = _restore(file, tar, manifest, places, relocation.contents, stale, stamp, replace)
            if (folder / RESTORED).exists():
                with suppress(OSError):  # the next start does it otherwise
                    adopt_restored(folder)
                done = [line for line in done if f"/{RESTORED}/" not in line] + [f"{folder / FOLDER}: restored"]
            return done
    except ReadError as error:
        raise BackupError(f"the write-ahead log of the old database: {error}") from error
    except sqlite3.Error as error:
        raise BackupError(f"{file}: its database cannot be written: {error}") from error
    except OSError as error:
        raise BackupError(f"{error.filename or file}: cannot be written: {error.strerror or error}") from error


def require_room(file: Archive, manifest: Manifest, room: Room) -> None:
    """Raise BackupError unless the backup fits beside the files that it replaces."""
    needed = sum(member.bytes for member in manifest.members.values())
    with os_errors_as(BackupError, file):
        room.require(room.data_dir, needed)


def targets(
    file: Archive,
    manifest: Manifest,
    data_dir: Path | None,
    files: bool,
    within: Confinement | None,
    relocation: Relocation = UNMOVED,
) -> dict[str, Path]:
    """Map members to target paths, merging those that symlinked directories make identical."""
    places = {name: Path(member.path) for name, member in manifest.members.items() if files or name == DATABASE}
    if data_dir is not None:
        origin = places[DATABASE].parent
        inside = {name: place for name, place in places.items() if place.is_relative_to(origin)}
        places |= {name: data_dir / place.relative_to(origin) for name, place in inside.items()}
    places |= relocation.places
    for name in manifest.members:
        if name.startswith(HISTORY_PREFIX):
            places[name] = places[DATABASE].parent / RESTORED / Path(name).name
    if within is not None:
        _confine(file, places, within)
    # preserve symlinks: other programs replace their targets
    places = {name: Path(os.path.realpath(place)) if place.exists() else place for name, place in places.items()}
    names: dict[Path, str] = {}
    for name, place in places.items():
        other = names.setdefault(Path(os.path.realpath(place.parent), place.name), name)
        if manifest.members[other].sha256 != manifest.members[name].sha256:
            raise BackupError(
                f"{file}: {places[other]} and {place} are separate files in the backup but the same file here"
            )
    return {name: places[name] for name in names.values()}


def _confine(file: Archive, places: Mapping[str, Path], within: Confinement) -> None:
    if os.path.realpath(places[DATABASE]) != os.path.realpath(within.data_dir / DATABASE):
        raise BackupError(
            f"{file}: its database belongs at {places[DATABASE]}, outside this gateway's data folder "
            f"{within.data_dir}; --data-only restores only the database"
        )
    for name, place in places.items():
        if name != DATABASE and not within.allows(place):
            raise BackupError(f"{file}: {str(place)!r} is outside this gateway's folders; nothing was restored")
        if place.exists() and not place.is_file():
            raise BackupError(f"{file}: {str(place)!r} is not a regular file here; nothing was restored")


def _restore(
    file: Archive,
    tar: tarfile.TarFile,
    manifest: Manifest,
    places: Mapping[str, Path],
    contents: Mapping[str, bytes],
    stale: Sequence[Path],
    stamp: str,
    replace: bool,
) -> list[str]:
    data_dir = places[DATABASE].parent
    for place in () if replace else places.values():
        if os.path.lexists(place):
            raise BackupError(f"{place}: already exists; use --replace to move it aside")
    parts = {name: beside(place, ".restoring") for name, place in places.items()}
    asides = {name: beside(place, f".{stamp}") for name, place in places.items()}
    with removed(*parts.values()), ExitStack() as undo:
        for name, place in places.items():
            _make_owned_folder(place.parent, data_dir)
            with private(parts[name]) as out:
                content = [contents[name]] if name in contents else chunks(file, tar, name, manifest.members[name])
                is_toml = manifest.members[name].path.endswith(".toml")
                for chunk in [earlier_toml.brought_forward(b"".join(content))] if is_toml else content:
                    out.write(chunk)
                out.flush()
                os.fsync(out.fileno())
            parts[name].chmod(tar.getmember(name).mode & 0o777)  # some, such as CA bundles, must stay readable
            copy_owner(parts[name], place if place.exists() else data_dir)
        verify(file, parts[DATABASE])
        keep_later_revisions(places[DATABASE], parts[DATABASE])
        done = _settle(places[DATABASE], asides[DATABASE], undo)
        for name, place in places.items():
            done += _swap(parts[name], place, asides[name], undo)
        journal, old_journal = beside(places[DATABASE], JOURNAL), beside(asides[DATABASE], JOURNAL)
        if journal.exists():  # only now: the new database ignores it, but the old one needs it
            os.replace(journal, old_journal)
            undo.callback(os.replace, old_journal, journal)
            sync_folder(journal.parent)
            done.append(f"{journal}: renamed to {old_journal.name}")
        for path in stale:
            aside = beside(path, f".{stamp}")
            os.replace(path, aside)
            undo.callback(os.replace, aside, path)
            sync_folder(path.parent)
            done.append(f"{path}: not in the backup; renamed to {aside.name}")
        undo.pop_all()
    return done


def _make_owned_folder(folder: Path, like: Path) -> None:
    if not folder.is_dir():
        _make_owned_folder(folder.parent, like)
        make_folder(folder, PRIVATE)
        copy_owner(folder, like)


def _settle(database: Path, aside: Path, undo: ExitStack) -> list[str]:
    """Checkpoint the old write-ahead log, which SQLite would otherwise apply to the new database.

    The log of a damaged database is moved aside first. Returns messages about an unusable log.
    """
    undo_patches(database)  # otherwise the next start would apply them to the new database
    done, damaged = set_aside_damaged_log(database)[0], False
    if database.exists():
        try:
            with closing(sqlite3.connect(database)) as old:  # closing the last connection removes the log
                old.execute("PRAGMA wal_checkpoint(TRUNCATE)")
        except sqlite3.Error as error:
            damaged = is_damage(error) or error.sqlite_errorcode in READ_CODES
    for ending in ("-wal", "-journal"):
        log = beside(database, ending)
        if log.exists():
            if not damaged:
                raise BackupError(f"{log}: still needed: another program has the database open, or the disk is full")
            os.replace(log, beside(aside, ending))
            undo.callback(os.replace, beside(aside, ending), log)
    return done


def _swap(part: Path, place: Path, aside: Path, undo: ExitStack) -> list[str]:
    """Move a file into place, keeping the old one as ``aside``."""
    done = []
    if os.path.lexists(place):
        try:
            os.link(place, aside, follow_symlinks=False)
        except OSError:  # FAT has no links
            os.replace(place, aside)
        undo.callback(_put_back, aside, place)
        sync_folder(place.parent)  # first the old file needs its second name, and a database's old log must be gone
        done.append(f"{place}: renamed to {aside.name}")
    else:
        undo.callback(place.unlink, missing_ok=True)
    os.replace(part, place)
    sync_folder(place.parent)
    return [*done, f"{place}: restored"]


def _put_back(aside: Path, place: Path) -> None:
    os.replace(aside, place)
    aside.unlink(missing_ok=True)  # where both are still one file, the rename did nothing
