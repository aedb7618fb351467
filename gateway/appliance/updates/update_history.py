"""The update history, stored on the data partition, which both slots share."""

import dataclasses
import json
import re
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, final

from gateway.common.status.appliance import StoredHistory
from gateway.common.util.files import PUBLIC, locked, replace

FILE: Final = "state.json"
HISTORY_MAX: Final = 20

# how an update ended
CONFIRMED: Final = "confirmed"
ROLLED_BACK: Final = "rolled back"
FAILED: Final = "not installed"
KEPT_UNHEALTHY: Final = "kept, though unhealthy"


@final
@dataclass(frozen=True)
class Version:
    """A program version, the store schema version that it writes, and the oldest schema version compatible with it."""

    version: str
    schema: int
    min_reader: int


@final
@dataclass(frozen=True)
class Pending:
    """An update that is installed but not confirmed. ``boot_id`` identifies the boot that installed it."""

    slot: str
    version: str
    boot_id: str
    no_rollback: bool = False
    asked: bool = False  # a manual rollback


@final
@dataclass(frozen=True)
class FinishedUpdate:
    """A finished update: its result, the reason, and the time in UTC."""

    version: str
    outcome: str
    reason: str
    at: str


@final
@dataclass
class UpdateHistory:
    """The update history.

    ``slots``: the version in each slot, if known. ``ended``: the finished updates, newest last.
    """

    folder: Path
    slots: dict[str, Version] = field(default_factory=dict)
    pending: Pending | None = None
    ended: list[FinishedUpdate] = field(default_factory=list)

    def end(self, version: str, outcome: str, reason: str, at: str) -> None:
        """Record a finished update and clear the pending one."""
        self.pending = None
        self.ended = [*self.ended, FinishedUpdate(version, outcome, reason, at)][-HISTORY_MAX:]

    def write(self) -> None:
        """Write the history atomically and durably. Raises OSError."""
        text = json.dumps(plain(self), indent=1)
        with locked(self.folder / FILE, PUBLIC):
            replace(self.folder / FILE, text.encode())


def read_history(folder: Path) -> UpdateHistory:
    """Read the history. A missing or unreadable file counts as empty, so that it cannot block an update."""
    try:
        document = json.loads((folder / FILE).read_text())
        return UpdateHistory(
            folder,
            {slot: Version(**version) for slot, version in document["slots"].items()},
            Pending(**document["pending"]) if document["pending"] is not None else None,
            [FinishedUpdate(**row) for row in document["ended"]],
        )
    except OSError, ValueError, TypeError, KeyError, AttributeError:
        return UpdateHistory(folder)


def plain(journal: UpdateHistory) -> StoredHistory:
    values = dataclasses.asdict(journal)
    return {"slots": values["slots"], "pending": values["pending"], "ended": values["ended"]}


def release_numbers(version: str) -> list[int]:
    """Return the form of a version that can be compared."""
    return [int(part) for part in re.findall(r"\d+", version)[:3]]
