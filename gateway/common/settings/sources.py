"""The sources of settings, and reading of the TOML file."""

import dataclasses
import json
from collections.abc import Container, Mapping
from pathlib import Path
from typing import Any, Final, final

from gateway.common.errors import os_errors_as, reraised
from gateway.common.settings import earlier_toml
from gateway.common.util import toml_file
from gateway.common.util.text import TextError, without_mark

SECRET_BYTES_MAX: Final = 1_048_576


class SettingsError(Exception):
    """An invalid setting. The message names the source, key, value and allowed values."""


@final
@dataclasses.dataclass(frozen=True, slots=True)
class SettingsOrigins:
    """Where settings came from, so that a reload can read them again."""

    config: Path | None = None
    sets: tuple[str, ...] = ()
    options: tuple[tuple[str, object], ...] = ()  # (dotted name, TOML value) of --listen, --data-dir
    folder: Path | None = None  # where relative paths start, if not in the working directory

    def encoded(self) -> str:
        """Return JSON for another process with the same working directory."""
        return json.dumps([str(self.config) if self.config else None, self.sets, self.options])

    @classmethod
    def decoded(cls, text: str) -> SettingsOrigins:
        config, sets, options = json.loads(text)
        return cls(Path(config) if config else None, tuple(sets), tuple((name, value) for name, value in options))


def current_bytes(path: Path) -> bytes:
    """Return a settings file's content, brought forward if its upgrade step is still to come. Raises OSError."""
    data = path.read_bytes()
    return data if earlier_toml.is_upgraded(path) else earlier_toml.brought_forward(data)


def read(path: Path) -> dict[str, Any]:
    """The tables of a settings file. Raises SettingsError."""
    with os_errors_as(SettingsError, f"{path}: cannot be read"):
        return parse(current_bytes(path), str(path))


def read_secret(variable: str, path: str) -> str:
    """Return the text of the file that an environment variable names, without its last line break. Raises
    SettingsError.
    """
    try:
        with open(path, "rb") as file:
            data = file.read(SECRET_BYTES_MAX + 1)
        if len(data) <= SECRET_BYTES_MAX:
            return without_mark(data).decode().rstrip("\r\n")
    except OSError as error:
        raise SettingsError(f"{variable}: {path}: cannot be read: {error.strerror}") from None
    except UnicodeDecodeError:
        pass
    raise SettingsError(f"{variable}: {path}: expected UTF-8 text of at most {SECRET_BYTES_MAX} bytes")


def parse(data: bytes, where: str) -> dict[str, Any]:
    """Parse TOML; ``where`` names the source in errors. Raises SettingsError."""
    with reraised(TextError, as_=SettingsError, about=where):
        return toml_file.load(data)


def flat(table: Mapping[str, object], whole: Container[str] = (), above: str = "") -> dict[str, object]:
    """Flatten nested tables to dotted names, except for the tables that ``whole`` names."""
    found: dict[str, object] = {}
    for key, value in table.items():
        name = above + key
        found |= flat(value, whole, name + ".") if isinstance(value, dict) and name not in whole else {name: value}
    return found
