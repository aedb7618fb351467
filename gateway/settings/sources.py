"""The sources of settings, and reading of the TOML file."""

import dataclasses
from pathlib import Path
from typing import Any, final

from gateway.util import typed_toml
from gateway.util.text import TextError


class SettingsError(Exception):
    """An invalid setting. The message names the source, key, value and allowed values."""


@final
@dataclasses.dataclass(frozen=True, slots=True)
class Sources:
    """Where settings came from, so that a reload can read them again."""

    config: Path | None = None
    sets: tuple[str, ...] = ()
    options: tuple[tuple[str, object], ...] = ()  # (dotted name, TOML value) of --listen, --data-dir
    folder: Path | None = None  # where relative paths start, if not in the working directory


def read(path: Path) -> dict[str, Any]:
    """The tables of a settings file. Raises SettingsError."""
    try:
        return parse(path.read_bytes(), str(path))
    except OSError as error:
        raise SettingsError(f"{path}: cannot be read: {error.strerror}") from None


def parse(data: bytes, where: str) -> dict[str, Any]:
    """Parse TOML; ``where`` names the source in errors. Raises SettingsError."""
    try:
        return typed_toml.load(data)
    except TextError as error:
        raise SettingsError(f"{where}: {error}") from None
