"""Keep the data that the republisher cannot forward, as lines of JSON in a file beside its state file."""

import json
import os
from base64 import b64encode
from pathlib import Path
from typing import Final, final

from gateway.common.errors import os_errors_as
from gateway.connectors.republish.state_file import StateFileError
from sparkplug.actions import Refused

BYTES_MAX: Final = 32 << 20  # of the file, and of the one before it


@final
class RefusedFile:
    def __init__(self, state: Path) -> None:
        self._path = state.with_name(f"{state.name}.refused")
        self._unsaved: dict[tuple[str, bytes], str] = {}  # the first reason for each topic and payload

    def add(self, refused: Refused) -> None:
        if refused.data:
            self._unsaved.setdefault((refused.topic, refused.data), refused.reason)

    def save(self) -> None:
        """Call this before the source forgets the messages. Raises StateFileError."""
        if not self._unsaved:
            return
        path = self._path
        with os_errors_as(StateFileError, f"{path}: cannot be written"):
            if path.exists() and path.stat().st_size >= BYTES_MAX:
                path.replace(path.with_name(f"{path.name}.1"))
            with open(path, "a", encoding="utf-8", opener=_open_privately) as file:
                for (topic, data), reason in self._unsaved.items():
                    line = {"topic": topic, "reason": reason, "payload_base64": b64encode(data).decode()}
                    file.write(json.dumps(line) + "\n")
                file.flush()
                os.fsync(file.fileno())
        self._unsaved.clear()


def _open_privately(path: str, flags: int) -> int:
    return os.open(path, flags, 0o600)
