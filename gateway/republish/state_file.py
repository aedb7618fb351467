"""The republisher's state file: its bdSeq, the births needed to decode queued messages, and data that awaits one."""

import json
from base64 import b64decode, b64encode
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, final

from gateway.util.files import replace_durably
from sparkplug._republish.sources import StoredBirth, StoredData
from sparkplug.sequence import SEQ_COUNT

_VERSION: Final = 1


class StateFileError(Exception):
    """The state file cannot be read or written."""


@final
@dataclass(slots=True)
class SavedState:
    """The saved state. ``bd_seq`` is the last bdSeq used, or -1 before the first."""

    bd_seq: int = -1
    births: list[StoredBirth] = field(default_factory=list)
    early: list[StoredData] = field(default_factory=list)


def load(path: Path) -> SavedState:
    """Read the state, or return the initial state if there is no file. Raises StateFileError."""
    try:
        text = path.read_text()
    except FileNotFoundError:
        return SavedState()
    except (OSError, UnicodeDecodeError) as error:
        raise StateFileError(f"{path}: cannot be read: {getattr(error, 'strerror', None) or error}") from None
    try:
        found = json.loads(text)
        if found["version"] != _VERSION or found["bd_seq"] not in range(-1, SEQ_COUNT):
            raise ValueError
        births = [
            StoredBirth(
                str(one["topic"]), b64decode(one["birth"], validate=True), bool(one["current"]), bool(one["alive"])
            )
            for one in found["births"]
        ]
        early = [
            StoredData(str(one["topic"]), b64decode(one["data"], validate=True), int(one["received"]) or None)
            for one in found.get("early", ())
        ]
    except (ValueError, KeyError, TypeError):
        raise StateFileError(f"{path}: expected a state file of forebay sparkplug republish") from None
    return SavedState(found["bd_seq"], births, early)


def save(path: Path, what: SavedState) -> None:
    """Replace the state atomically and durably. Raises StateFileError."""
    births = [
        {"topic": one.topic, "birth": b64encode(one.data).decode(), "current": one.current, "alive": one.alive}
        for one in what.births
    ]
    early = [
        {"topic": one.topic, "data": b64encode(one.data).decode(), "received": one.received or 0} for one in what.early
    ]
    text = json.dumps({"version": _VERSION, "bd_seq": what.bd_seq, "births": births, "early": early}, indent=1)
    try:
        replace_durably(path, f"{text}\n".encode(), 0o600)
    except OSError as error:
        raise StateFileError(f"{path}: cannot be written: {error.strerror}") from None
