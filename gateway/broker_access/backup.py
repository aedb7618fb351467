"""Create and verify online backups.

A backup is a plain tar: ``manifest.json`` with each member's size and SHA-256, then the database and related files.
The manifest's optional ``machine`` holds the host name and network of a flashed gateway.
"""

import hashlib
import json
import logging
import os
import sqlite3
import tarfile
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager, suppress
from io import BufferedReader, BytesIO
from pathlib import Path
from typing import IO, Final, Literal, NamedTuple, cast, final

from gateway.broker.store.admin import history_files
from gateway.broker.store.db.connection import DATABASE, beside, connect_read_only, file_bytes, one_line
from gateway.broker.store.db.damage.read_errors import reading, retrying
from gateway.broker.store.db.journal import JournalContent, Position, apply_replay, read_position
from gateway.broker.store.db.migrations import SCHEMA, versions
from gateway.broker.store.salvage.write_ahead_log import hidden_commits
from gateway.broker.store.space import NoRoomError, Room
from gateway.broker_access.online_copy import Progress, copy_database
from gateway.common.base.store_batch import FROM_BACKUP
from gateway.common.errors import os_errors_as
from gateway.common.status.appliance import HostTables
from gateway.common.util.files import lock_now, rename_durably
lazy from gateway.common.system.process import raise_descriptor_limit  # only Linux has what it imports

_log: Final = logging.getLogger("forebay.store")

_MANIFEST: Final = "manifest.json"
HISTORY_PREFIX: Final = "history/"  # of the members that go where the database goes
_FORMAT: Final = 2
_CHUNK_BYTES: Final = 1 << 20
_MANIFEST_BYTES_MAX: Final = 1 << 20


class BackupError(Exception):
    """A backup failed. The one-line message names the file and the problem."""


@final
class VersionError(BackupError):
    """The backup comes from a version whose format this one cannot read."""


@final
class Upload:
    """An uploaded backup, available only as an open regular file."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor

    def __str__(self) -> str:
        return "the uploaded backup"

    def open(self, mode: Literal["rb"]) -> BufferedReader:
        os.lseek(self._descriptor, 0, os.SEEK_SET)
        return open(self._descriptor, mode, closefd=False)


type Archive = Path | Upload


class Member(NamedTuple):
    """One file of a backup; ``path`` is where it belongs."""

    bytes: int
    sha256: str
    path: str


class Manifest(NamedTuple):
    forebay: str
    taken: str
    schema: int
    min_reader: int  # the oldest schema whose program can read the database
    members: dict[str, Member]
    machine: HostTables | None = None


def take(
    data_dir: Path,
    files: Mapping[Path, Path],
    target: Path,
    version: str,
    taken: str,
    progress: Progress,
    machine: HostTables | None = None,
    room: Room | None = None,
    keeps: bool = True,
    warn: Callable[[str], None] = _log.warning,
    history: bool = False,
) -> Manifest:
    """Back up ``data_dir`` and ``files`` (path -> content), whether or not the gateway is running.

    Includes everything acknowledged before the call, and reports data lost to damage through ``warn``. ``keeps`` is
    False if the caller deletes the backup soon. ``history`` includes the delivered messages.

    On failure, raises BackupError and leaves ``target`` unchanged.
    """
    # Reading a pipe would never end.
    if os.path.lexists(target) and not (target.is_file() and is_backup(target)):
        raise BackupError(f"{target}: exists and is not a backup; refusing to overwrite it")
    source = data_dir / DATABASE
    if not source.is_file():
        raise BackupError(f"{source}: there is no database to back up")
    copy, part = beside(target, ".database"), beside(target, ".part")
    try:
        with removed(copy, part), private(part) as out, ExitStack() as stack:
            lock_now(out.fileno())  # tells a starting gateway that these files are in use
            copy.unlink(missing_ok=True)
            kept = _open_history(data_dir, stack) if history else {}
            _require_room(room or Room(data_dir), source, target, keeps, sum(file.size for file in kept.values()))
            schema, min_reader = _copy(source, copy, progress, warn)
            with copy.open("rb") as database:
                sources = {DATABASE: _Source(database, 0o600, source.absolute(), file_bytes(copy))}
                sources |= {
                    f"files/{n}-{place.name}": _read(files[place], place) for n, place in enumerate(sorted(files))
                }
                sources |= kept
                members = {name: _member(source) for name, source in sources.items()}
                manifest = Manifest(version, taken, schema, min_reader, members, machine)
                _write(out, manifest, sources)
            check(part)
            rename_durably(part, target)
    except OSError as error:
        raise BackupError(f"{error.filename or target}: {error.strerror or error}") from error
    return manifest


def _require_room(room: Room, source: Path, target: Path, keeps: bool, history_bytes: int) -> None:
    database = file_bytes(source) + file_bytes(beside(source, "-wal"))
    archive = database + history_bytes
    peak = database + archive  # the copy and its archive
    if target.parent.stat().st_dev == source.stat().st_dev:
        peak += history_bytes  # the gateway deletes history unless as much stays free
    try:
        room.require(target.parent, peak, max(0, archive - file_bytes(target)) if keeps else 0)
    except NoRoomError as error:
        raise BackupError(f"{target}: {error.strerror}; write it to another disk, or let the queues drain") from None


def check(file: Archive) -> Manifest:
    """Read all of a backup and compare it with its manifest. Raises BackupError."""
    with opened(file) as (tar, manifest):
        check_members(file, tar, manifest)
    return manifest


def check_members(file: Archive, tar: tarfile.TarFile, manifest: Manifest) -> None:
    for name, member in manifest.members.items():
        for _ in chunks(file, tar, name, member):
            pass
    for name in tar.getnames():
        if name != _MANIFEST and name not in manifest.members:
            raise BackupError(f"{file}: damaged: {name!r} is not in the manifest")


def is_backup(file: Path) -> bool:
    """Return whether the file starts like a backup of any version."""
    try:
        with opened(file):
            return True
    except VersionError:
        return True
    except BackupError:
        return False


def _copy(source: Path, copy: Path, progress: Progress, warn: Callable[[str], None]) -> tuple[int, int]:
    """Copy a consistent snapshot, and return its schema and minimum reader versions."""
    try:
        for line in retrying(lambda: hidden_commits(source)):
            warn(f"{line}; take another backup then")
        with closing(retrying(lambda: connect_read_only(source))) as origin:
            schema, min_reader = retrying(lambda: versions(origin))
        _check_version(source, schema, min_reader)
        journal = retrying(lambda: JournalContent(source))
        copy_database(source, copy, progress)
        verify(source, copy)
        schema, min_reader, damage = retrying(lambda: _complete(copy, journal))
    except sqlite3.Error as error:
        raise BackupError(f"{source}: {one_line(error)}") from error
    for line in damage:
        warn(f"{line}; the backup has everything else")
    return schema, min_reader


def _complete(copy: Path, journal: JournalContent) -> tuple[int, int, list[str]]:
    """Apply the journal commits that the copy lacks. Return the copy's versions, which may have changed, and any
    damage.
    """
    with closing(sqlite3.connect(copy, isolation_level=None)) as connection, reading():
        connection.execute("PRAGMA synchronous = OFF")
        position = read_position(connection)
        replay = journal.replay(position)
        if position.id:  # the copy has no journal, and must never take the original's
            apply_replay(connection, replay._replace(position=Position()))
        connection.execute("INSERT OR REPLACE INTO meta (key, value) VALUES (?, 1)", (FROM_BACKUP,))
        return *versions(connection), replay.damage


def _check_version(file: Archive, schema: int, min_reader: int) -> None:
    if min_reader > SCHEMA:
        raise VersionError(
            f"{file}: written by a newer version (schema {schema}, readable from schema {min_reader} on;"
            f" this version supports {SCHEMA})"
        )


def verify(file: Archive, database: Path) -> None:
    """Check the database's integrity."""

    def quick_check() -> None:
        with closing(sqlite3.connect(database, isolation_level=None)) as connection, reading():
            verdict = connection.execute("PRAGMA quick_check(1)").fetchone()[0]
            if verdict != "ok":
                raise sqlite3.DatabaseError(f"the database in it is damaged: {verdict}")

    try:
        retrying(quick_check)
    except sqlite3.Error as error:
        raise BackupError(f"{file}: {one_line(error)}") from error


class _Source(NamedTuple):
    content: BufferedReader | BytesIO
    mode: int
    place: Path
    size: int  # a file of the history may grow meanwhile


def _read(file: Path, place: Path) -> _Source:
    """Read a small file up front, since it may change while the database is copied."""
    data = file.read_bytes()
    return _Source(BytesIO(data), file.stat().st_mode & 0o777, place, len(data))


def _open_history(data_dir: Path, stack: ExitStack) -> dict[str, _Source]:
    """Open all of the history's files, since the gateway may delete the oldest meanwhile. The manifest comes last."""
    folder = data_dir / history_files.FOLDER
    if not folder.is_dir():
        return {}
    raise_descriptor_limit()
    stack.enter_context(history_files.without_moves(folder))
    place = data_dir.absolute() / history_files.RESTORED
    if (folder / history_files.MANIFEST).is_file():
        manifest = _read(folder / history_files.MANIFEST, place / history_files.MANIFEST)
    else:  # the files are readable without one, but it marks the end of a restore
        manifest = _Source(BytesIO(), 0o600, place / history_files.MANIFEST, 0)
    sources = []
    for path in filter(Path.is_file, sorted(folder.glob(f"*{history_files.ENDING}"))):
        with suppress(FileNotFoundError):
            file = stack.enter_context(open(os.open(path, os.O_RDONLY | os.O_NOFOLLOW), "rb"))
            sources.append(_Source(file, 0o600, place / path.name, os.fstat(file.fileno()).st_size))
    return {HISTORY_PREFIX + source.place.name: source for source in (*sources, manifest)}


def _member(source: _Source) -> Member:
    digest = hashlib.sha256()
    for start in range(0, source.size, _CHUNK_BYTES):
        digest.update(source.content.read(min(_CHUNK_BYTES, source.size - start)))
    source.content.seek(0)
    return Member(source.size, digest.hexdigest(), str(source.place))


def _write(out: IO[bytes], manifest: Manifest, sources: Mapping[str, _Source]) -> None:
    text = json.dumps(
        {**manifest._asdict(), "format": _FORMAT, "members": {n: m._asdict() for n, m in manifest.members.items()}},
        indent=1,
    ).encode()
    with tarfile.open(fileobj=out, mode="w", format=tarfile.PAX_FORMAT) as tar:
        tar.addfile(_entry(_MANIFEST, len(text)), BytesIO(text))
        for name, source in sources.items():
            tar.addfile(_entry(name, manifest.members[name].bytes, source.mode), source.content)
    out.flush()
    os.fsync(out.fileno())


def _entry(name: str, size: int, mode: int = 0o600) -> tarfile.TarInfo:
    entry = tarfile.TarInfo(name)
    entry.size, entry.mode = size, mode
    return entry


@contextmanager
def opened(file: Archive) -> Iterator[tuple[tarfile.TarFile, Manifest]]:
    """Open a backup and read its manifest. Raises BackupError."""
    with os_errors_as(BackupError, file):
        source = file.open("rb")
    try:
        with source, tarfile.open(fileobj=source, mode="r:") as tar:
            yield tar, _manifest(file, tar)
    except (tarfile.TarError, ValueError, OverflowError) as error:  # some headers get further than tarfile's checks
        raise BackupError(f"{file}: not a backup, or truncated: {one_line(error)}") from error


def _manifest(file: Archive, tar: tarfile.TarFile) -> Manifest:
    first = tar.next()
    if first is None or first.name != _MANIFEST or not first.isreg() or not 0 < first.size <= _MANIFEST_BYTES_MAX:
        raise BackupError(f"{file}: not a backup: it does not begin with a manifest")
    content = tar.extractfile(first)
    assert content is not None
    try:
        found = json.loads(content.read())
        forebay, format = str(found["forebay"]), int(found["format"])
        if format != _FORMAT:
            raise VersionError(f"{file}: unsupported backup format ({format}; this version supports {_FORMAT})")
        members = {
            str(name): Member(int(m["bytes"]), str(m["sha256"]), _path(m["path"]))
            for name, m in found["members"].items()
        }
        machine = None if found.get("machine") is None else cast(HostTables, dict(found["machine"]))
        schema, min_reader = int(found["schema"]), int(found["min_reader"])
        manifest = Manifest(forebay, str(found["taken"]), schema, min_reader, members, machine)
    except (ValueError, KeyError, TypeError, AttributeError, OverflowError, RecursionError) as error:
        raise BackupError(f"{file}: not a backup: its manifest cannot be read") from error
    if DATABASE not in members:
        raise BackupError(f"{file}: not a backup: it has no database")
    for name in members:
        if name.startswith("/") or ".." in name.split("/"):
            raise BackupError(f"{file}: not a backup: {name!r} names a path outside the archive")
    _check_version(file, schema, min_reader)
    return manifest


def _path(text: str) -> str:
    """Return a valid absolute file path, or raise ValueError."""
    if not text.startswith("/") or b"\0" in os.fsencode(text):
        raise ValueError
    return text


def chunks(file: Archive, tar: tarfile.TarFile, name: str, member: Member) -> Iterator[bytes]:
    """Yield a member's content. Raises BackupError at the end if it does not match the manifest."""
    try:
        content = tar.extractfile(name)
    except KeyError, RecursionError:  # the member is missing, or is a link to itself
        content = None
    if content is None:
        raise BackupError(f"{file}: truncated: {name} is missing")
    total, hashed = 0, hashlib.sha256()
    while total <= member.bytes and (chunk := content.read(_CHUNK_BYTES)):
        total += len(chunk)
        hashed.update(chunk)
        yield chunk
    if total != member.bytes or hashed.hexdigest() != member.sha256:
        raise BackupError(f"{file}: damaged: {name} does not match the manifest")


def private(path: Path) -> IO[bytes]:
    """Create a file that only its owner can read."""
    path.unlink(missing_ok=True)
    return os.fdopen(os.open(path, os.O_CREAT | os.O_EXCL | os.O_WRONLY, 0o600), "wb")


@contextmanager
def removed(*paths: Path) -> Iterator[None]:
    """Delete these files when the ``with`` block ends."""
    try:
        yield
    finally:
        for path in paths:
            path.unlink(missing_ok=True)
