"""The republisher's state file: its bdSeq, and the births needed to decode queued messages.

Acknowledged data that awaits a birth has a file of its own.
"""

import json
from base64 import b64decode, b64encode
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final, final

from gateway.common.errors import os_errors_as
from gateway.common.util.files import remove_durably, replace_durably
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
    state = _read(path, _state_of) or SavedState()
    state.early = _read(_early_path(path), _early_of) or []
    return state


def save(path: Path, what: SavedState) -> None:
    """Replace each of the two files atomically and durably. Raises StateFileError.

    A crash between them loses nothing, since the caller acknowledges messages only afterwards.
    """
    births = [
        {"topic": birth.topic, "birth": b64encode(birth.data).decode(), "current": birth.current, "alive": birth.alive}
        for birth in what.births
    ]
    early = [
        {"topic": message.topic, "data": b64encode(message.data).decode(), "received": message.received or 0}
        for message in what.early
    ]
    _write(path, {"bd_seq": what.bd_seq, "births": births})
    _write(_early_path(path), {"early": early} if early else None)


def _early_path(path: Path) -> Path:
    return path.with_name(f"{path.name}.early")


def _state_of(found: dict[str, Any]) -> SavedState:
    if found["bd_seq"] not in range(-1, SEQ_COUNT):
        raise ValueError
    births = [
        StoredBirth(
            str(birth["topic"]), b64decode(birth["birth"], validate=True), bool(birth["current"]), bool(birth["alive"])
        )
        for birth in found["births"]
    ]
    return SavedState(found["bd_seq"], births)


def _early_of(found: dict[str, Any]) -> list[StoredData]:
    return [
        StoredData(str(message["topic"]), b64decode(message["data"], validate=True), int(message["received"]) or None)
        for message in found["early"]
    ]


def _read[T](path: Path, convert: Callable[[dict[str, Any]], T]) -> T | None:
    try:
        text = path.read_text(encoding="utf-8")
    except FileNotFoundError:
        return None
    except (OSError, UnicodeDecodeError) as error:
        raise StateFileError(f"{path}: cannot be read: {getattr(error, 'strerror', None) or error}") from None
    try:
        found = json.loads(text)
        if found["version"] != _VERSION:
            raise ValueError
        return convert(found)
    except ValueError, KeyError, TypeError:
        raise StateFileError(f"{path}: expected a state file of forebay sparkplug republish") from None


def _write(path: Path, content: dict[str, Any] | None) -> None:
    with os_errors_as(StateFileError, f"{path}: cannot be written"):
        if content is None:
            remove_durably(path, missing_ok=True)
        else:
            replace_durably(path, f"{json.dumps({'version': _VERSION, **content}, indent=1)}\n".encode(), 0o600)
