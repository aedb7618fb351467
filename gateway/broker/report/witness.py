"""The witness: a small file beside the database that tells how far the records had come.

The database cannot show that it was lost or replaced by an older one, nor that the last run could not write to it. The
file is one page that is overwritten in place, so a full disk does not stop it.

Saved records get a numbered mark, which is copied to the witness once it is on disk. A database whose mark is lower
than the witness's has therefore lost records.
"""

import base64
import json
import os
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple, final
from zlib import crc32

from gateway.broker.report.archive import PREFIX
from gateway.broker.report.records import DETAILS, RecordedStep, Records
from gateway.broker.store.admin import stale
from gateway.common.util.files import copy_owner, sync_folder
lazy from gateway.broker.features.outcome_port import OutcomePort

FILE: Final = "forebay.witness"
MARK_KEY: Final = PREFIX + "mark"
MARK_MS: Final = 300_000  # between two marks while the records change
UNSAVED_MS: Final = 10_000  # between two writes while the store fails
_FILE_BYTES: Final = 4096
_RECORDS_BYTES: Final = 2800  # room in the file for unsaved records, before base64


class Mark(NamedTuple):
    """The database's counterpart of the witness."""

    number: int = 0
    first: int = 0  # UTC ms at which this gateway first recorded
    inherited: bool = False  # the store was in use before the records began


class Witness(NamedTuple):
    """Times are in UTC ms."""

    mark: int = 0  # the database has had this mark on disk
    first: int = 0
    alive: int = 0
    stopped: bool = False  # ``alive`` is the end of the run
    unsaved_mark: int = 0  # a database with this mark or a lower one lacks the last records; 0 = all were saved
    saved: int = 0  # the time of the last records that it has
    unsaved: str = ""  # the gaps among the others, in base64
    is_stale: bool = False  # read from the note of ``store.admin.stale``

    def has_records_beyond(self, mark: Mark) -> bool:
        """Tell whether a database with this mark lacks the last records."""
        return 0 < self.unsaved_mark >= mark.number  # 0 = all were saved

    def unsaved_records(self) -> Records:
        return Records.decode(base64.b64decode(self.unsaved)) if self.unsaved else Records()


def stored_mark(rows: Mapping[str, bytes]) -> Mark:
    try:
        return Mark(*json.loads(rows[MARK_KEY])[: len(Mark._fields)])
    except KeyError, ValueError, TypeError:
        return Mark()


def read_witness(data_dir: Path) -> Witness | None:
    """Return None without the file. A damaged one still shows that a gateway has recorded here."""
    witness = _read_file(data_dir)
    return (witness or Witness())._replace(is_stale=True) if stale.is_noted(data_dir) else witness


def _read_file(data_dir: Path) -> Witness | None:
    try:
        crc, _, text = (data_dir / FILE).read_bytes().rstrip().partition(b" ")
        return Witness(*json.loads(text)[: len(Witness._fields)]) if int(crc) == crc32(text) else Witness()
    except FileNotFoundError:
        return None
    except OSError, ValueError, TypeError:
        return Witness()


def write_witness(data_dir: Path, witness: Witness) -> None:
    """Write and sync the file, if the disk allows it. An outdated witness proves less, but nothing wrong."""
    text = json.dumps(witness._replace(is_stale=False)).encode()
    with suppress(OSError), open(os.open(data_dir / FILE, os.O_RDWR | os.O_CREAT, 0o600), "r+b", 0) as file:
        new = not os.fstat(file.fileno()).st_size
        file.write((b"%d %s" % (crc32(text), text)).ljust(_FILE_BYTES - 1) + b"\n")
        os.fdatasync(file.fileno())
        if new:
            copy_owner(file.fileno(), data_dir)
            sync_folder(data_dir)
        if not witness.unsaved_mark:  # the gaps of this run's start are on disk
            stale.clear(data_dir)


@final
class Marks:
    """Adds numbered marks to the saved records, and passes each to ``write`` once it is on disk.

    ``now`` is in monotonic ms, and ``utc`` in UTC ms.
    """

    def __init__(self, port: OutcomePort, mark: Mark, write: Callable[[Witness], None]) -> None:
        self.mark = mark
        self.write = write
        self._port = port
        self._witness = Witness()
        self._commit = 0  # that stores ``mark``; 0 = it is on disk
        self._due = self._unsaved_due = 0
        self._forced = True
        self._changed = False
        self._saves = (0, 0)  # the times of the last two saves; the last may have been in the commit that failed

    @property
    def has_unsaved(self) -> bool:
        return self._witness.unsaved_mark >= self.mark.number > 0

    @property
    def awaits_commit(self) -> bool:
        return self._commit != 0

    def row(self) -> dict[str, bytes]:
        return {MARK_KEY: json.dumps(self.mark).encode()}

    def force(self) -> None:
        """Add a mark to the next save."""
        self._forced = True

    def step(self, step: RecordedStep) -> None:
        self.mark, self._forced = self.mark._replace(first=step.time(self.mark.first)), True

    def saving(self, changed: bool, now: int, utc: int) -> dict[str, bytes]:
        """Return the row that the open commit must store with all records so far, if a mark is due."""
        self._changed |= changed
        _, last_save = self._saves
        self._saves = (last_save, utc)
        if not (self._forced or self.has_unsaved or (self._changed and now >= self._due)):
            return {}
        self.mark = self.mark._replace(number=self.mark.number + 1)
        self._commit, self._due = self._port.open_commit(), now + MARK_MS
        self._forced = self._changed = False
        return self.row()

    def committed(self, utc: int) -> None:
        """Copy the latest mark to the witness, if its commit is on disk."""
        if self._commit and self._port.is_durable(self._commit) and not self._port.store_fails():
            self._commit, witness = 0, self._witness
            if not self.has_unsaved:
                witness, self._unsaved_due = Witness(), 0
            self._put(witness._replace(mark=self.mark.number), utc)

    def failing(self, unsaved: Callable[[], Records], now: int, utc: int) -> None:
        """Note that the store does not take the records."""
        self._commit = 0  # a part of that commit may succeed without the mark
        if now >= self._unsaved_due or not self.has_unsaved:
            self._unsaved_due = now + UNSAVED_MS
            self._put(self._with_unsaved(unsaved()), utc)

    def close(self, unsaved: Records, utc: int) -> None:
        """Note the end of the run, after its last commit."""
        self.committed(utc)
        lacking = self._commit or self._forced or self.has_unsaved or self._port.store_fails()
        self._put((self._with_unsaved(unsaved) if lacking else self._witness)._replace(stopped=True), utc)

    def resume(self, witness: Witness | None, alive: int) -> None:
        """Continue from the last run's witness, whose findings hold until this run has saved them."""
        self._saves = (alive, alive)
        if witness is not None:
            lacking = witness.has_records_beyond(self.mark)
            self._witness = witness._replace(stopped=False) if lacking else Witness(witness.mark)
            self.mark = self.mark._replace(number=max(self.mark.number, witness.mark, witness.unsaved_mark))

    def _with_unsaved(self, records: Records) -> Witness:
        """Return the witness with the records that the database lacks, in as much detail as fits into the file."""
        encodings = (records.coarser(detail).encode() for detail in DETAILS)
        data = next((encoded for encoded in encodings if len(encoded) <= _RECORDS_BYTES), b"")
        witness = self._witness
        saved = witness.saved if witness.unsaved_mark else min(self._saves)
        return witness._replace(unsaved_mark=self.mark.number, saved=saved, unsaved=base64.b64encode(data).decode())

    def _put(self, witness: Witness, utc: int) -> None:
        self._witness = witness._replace(first=self.mark.first, alive=utc)
        self.write(self._witness)
