"""The records of changes: one JSON file for each, in the data folder. Whoever writes holds ``settings_lock``.

``known.json`` has the number of the last record, and the snapshot that it led to. A record is written before the
settings file, and counts once ``known.json`` has its number. After a kill in between, ``catch_up`` finishes or deletes
it. Any other difference from that snapshot was made by hand.
"""

import contextlib
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final, NotRequired, TypedDict, cast, final

from gateway.common.auth.tokens import OPERATOR
from gateway.common.changes import wording
from gateway.common.changes.differences import Difference, compare
from gateway.common.changes.snapshot import Values, digest, snapshot, values_of
from gateway.common.installation import audit_log
from gateway.common.settings.history_folder import keep_valid
from gateway.common.settings.lock import settings_lock
from gateway.common.settings.sources import SettingsError, current_bytes
from gateway.common.settings.table import Settings
from gateway.common.system.impersonate import refuse_planted_links
from gateway.common.util import toml_file
from gateway.common.util.files import copy_owner, make_folder, remove_durably, replace
from gateway.common.util.text import TextError
from gateway.common.util.times import utc_ms
lazy from gateway.common.settings import file as settings_file

FOLDER: Final = "changes"
RECORDS_MAX: Final = 200
BYTES_MAX: Final = 16 << 20  # of all records; the newest stays in any case
BY_HAND: Final = "file.edit"  # the operation
SOURCE_NAME: Final = "name of a source"  # begins the path of a difference, and is followed by the login
_KNOWN: Final = "known.json"


class Record(TypedDict):
    number: int
    time_ms: int
    author: str
    role: str  # the author's
    address: str
    operation: str
    needs: str  # the role that may make this change
    differences: list[Difference]
    lasting: list[str]  # what an undo leaves, as sentences
    undoes: NotRequired[int]
    not_returned: NotRequired[list[str]]  # what this undo has left
    leads_to: NotRequired[str]  # the digest of the snapshot after it


@final
class Records:
    """Its methods raise OSError."""

    def __init__(self, data_dir: Path) -> None:
        self._data_dir = data_dir
        self._folder = data_dir / FOLDER

    def newest_first(self) -> Iterator[Record]:
        """Yield the records, without those that are damaged."""
        last, _ = self._known()
        for number in reversed(self._numbers()):
            if number <= last and (record := self._record(number)):
                yield record

    def catch_up(self, present: Values, edited_ms: int) -> int:
        """Account for what has led to this snapshot since the last record, and return the next record's number."""
        last, known = self._known()
        if known is None:
            self._commit(last, present)
            return last + 1
        unfinished = self._record(last + 1)
        if unfinished and unfinished.get("leads_to") == digest(present):
            self.finish(unfinished, present)
            self._audit(unfinished)
            return last + 2
        for number in self._numbers():  # also those that are newer than a restored backup
            if number > last:
                remove_durably(self._path(number))
        if differences := compare(known, present):
            record = Record(
                number=last + 1,
                time_ms=edited_ms,
                author="an edit of the settings file",
                role="",
                address="",
                operation=BY_HAND,
                needs=OPERATOR,  # as for any change of the file; saving refuses an operator the settings of an admin
                differences=differences,
                lasting=[],
            )
            self.begin(record, present)
            self.finish(record, present)
            self._audit(record)
            return last + 2
        return last + 1

    def begin(self, record: Record, after: Values) -> None:
        """Write a record before its change is made."""
        self._write(self._path(record["number"]), record | {"leads_to": digest(after)})

    def abandon(self, record: Record) -> None:
        remove_durably(self._path(record["number"]), missing_ok=True)

    def finish(self, record: Record, after: Values) -> None:
        self._commit(record["number"], after)
        size = 0
        for count, number in enumerate(reversed(self._numbers()), 1):
            size += self._path(number).stat().st_size
            if count > RECORDS_MAX or (size > BYTES_MAX and count > 1):
                self._path(number).unlink()

    def _audit(self, record: Record) -> None:
        entry = audit_log.AuditEntry(
            time_ms=record["time_ms"],
            author=record["author"],
            role=record["role"],
            address=record["address"],
            operation=record["operation"],
            details="",
            result=audit_log.OK,
            change=record["number"],
            changes=wording.summary(record["differences"]),
        )
        audit_log.append(self._data_dir, entry)

    def _known(self) -> tuple[int, Values | None]:
        found = self._read(self._folder / _KNOWN)
        if isinstance(found.get("number"), int) and isinstance(found.get("snapshot"), dict):
            return found["number"], found["snapshot"]
        return max(self._numbers(), default=0), None

    def _commit(self, number: int, present: Values) -> None:
        self._write(self._folder / _KNOWN, {"number": number, "snapshot": present})

    def _record(self, number: int) -> Record | None:
        found = self._read(self._path(number))
        return cast(Record, found) if found.keys() >= Record.__required_keys__ else None

    def _numbers(self) -> list[int]:
        return sorted(int(path.stem) for path in self._folder.glob("*.json") if path.stem.isdecimal())

    def _path(self, number: int) -> Path:
        return self._folder / f"{number:06}.json"

    def _read(self, path: Path) -> dict[str, Any]:
        refuse_planted_links(path)
        with contextlib.suppress(FileNotFoundError, ValueError, TypeError):
            return dict(json.loads(path.read_bytes()))
        return {}

    def _write(self, path: Path, content: object) -> None:
        refuse_planted_links(path)
        if not self._folder.is_dir():
            make_folder(self._folder, 0o700)
            copy_owner(self._folder, self._data_dir)
        replace(path, json.dumps(content).encode())


def edited_ms(path: Path | None) -> int:
    """Return when the settings file was last written."""
    with contextlib.suppress(OSError):
        return utc_ms() if path is None else min(path.stat().st_mtime_ns // 1_000_000, utc_ms())
    return utc_ms()


def note_loaded(settings: Settings) -> None:
    """Record an edit by hand, once the settings have loaded. Raises OSError.

    While a command holds the lock, nothing is done: that command keeps the records itself.
    """
    path = settings.sources.config
    if path is None or not settings.data_dir.is_dir():
        return
    with contextlib.suppress(SettingsError, TextError), settings_lock(path, wait_s=0):
        data, edited_at = current_bytes(path), edited_ms(path)
        text = toml_file.text_of(data)
        present = snapshot(values_of(text))
        if data == path.read_bytes():
            keep_valid(path, text)
        else:  # the upgrade step; a read-only file is brought forward each time that it is read
            with contextlib.suppress(SettingsError):
                settings_file.write(path, text, settings_file.stamp())
        Records(settings.data_dir).catch_up(present, edited_at)
