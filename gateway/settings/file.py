"""Edit the settings file, preserving its formatting and keeping earlier versions."""

import difflib
import os
import time
import tomllib
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import tomlkit
import tomlkit.exceptions
from tomlkit.container import Container
from tomlkit.items import Table

from gateway.settings.entry import discreet
from gateway.settings.table import Settings, SettingsError, Sources, load
from gateway.util import typed_toml
from gateway.util.files import copy_owner, stage
from gateway.util.text import TextError

HISTORY_MAX: Final = 20


def edited(text: str, changes: Mapping[str, object]) -> str:
    """Set dotted keys in TOML text, preserving comments and order. None removes a key.

    Raises ValueError if the text is invalid or cannot be edited in place.
    """
    wanted = tomllib.loads(text)
    try:
        document = tomlkit.parse(text)
        for name, value in changes.items():
            _put(document, name.split("."), value)
            _put(wanted, name.split("."), value)
        changed = document.as_string()
    except (tomlkit.exceptions.TOMLKitError, TypeError, AttributeError) as error:
        raise ValueError(f"cannot be changed in place: {error}") from error
    if _pruned(tomllib.loads(changed)) != _pruned(wanted):
        raise ValueError("cannot be changed in place")
    return changed


def planned(path: Path, changes: Mapping[str, object]) -> str:
    """The text of the file, which need not exist, with these changes. Raises SettingsError."""
    try:
        return edited(read(path), changes)
    except ValueError as error:
        raise SettingsError(f"{path}: {error}: edit the file by hand") from None
    except RecursionError:
        raise SettingsError(f"{path}: nested too deeply") from None


def changed_lines(before: str, after: str, path: Path) -> list[str]:
    """Return a unified diff with passwords redacted."""
    lines = difflib.unified_diff(
        before.splitlines(), after.splitlines(), str(path), str(path), "before", "now", n=0, lineterm=""
    )
    return [discreet(line) for line in lines]


def read(path: Path) -> str:
    """Return the file's text with an editor's quirks repaired; empty if there is none. Raises SettingsError."""
    try:
        return typed_toml.repaired(path.read_bytes()) if path.exists() else ""
    except OSError as error:
        raise SettingsError(f"{path}: cannot be read: {error.strerror}") from None
    except TextError as error:
        raise SettingsError(f"{path}: {error}") from None


def check(path: Path, text: str) -> Settings:
    """Validate the text as if it were the file's content. Raises SettingsError."""
    with _validated(path, text) as (_, settings):
        return settings


def write(path: Path, text: str, stamp: str) -> Settings:
    """Validate and write the text, saving the old version under ``stamp``. On SettingsError nothing changes."""
    with _validated(path, text) as (part, settings):
        try:
            _save_history(path, stamp)
            os.replace(part, path)
        except OSError as error:
            raise SettingsError(f"{path}: cannot be written: {error.strerror}") from None
    return settings


def stamp() -> str:
    """Name a version in the settings history."""
    seconds, milliseconds = divmod(time.time_ns() // 1_000_000, 1000)
    return f"{time.strftime('%Y%m%dT%H%M%S', time.gmtime(seconds))}.{milliseconds:03}Z"


@contextmanager
def _validated(path: Path, text: str) -> Iterator[tuple[Path, Settings]]:
    try:
        mode = path.stat().st_mode & 0o777 if path.exists() else 0o600  # it may hold passwords
        part = stage(path, text.encode(), mode)
        copy_owner(part, path if path.exists() else path.parent)
    except UnicodeEncodeError as error:
        raise SettingsError(f"{path}: {text[error.start : error.end]!r}: expected text in UTF-8") from None
    except OSError as error:
        raise SettingsError(f"{path}: cannot be written: {error.strerror}") from None
    try:
        settings = load(Sources(part))
    except SettingsError as error:
        part.unlink()
        raise SettingsError(str(error).replace(str(part), str(path))) from None
    try:
        yield part, settings
    finally:
        part.unlink(missing_ok=True)


def history(path: Path) -> list[Path]:
    """List the earlier versions, newest last."""
    return sorted(_folder(path).glob("*.toml"))


def _save_history(path: Path, stamp: str) -> None:
    if not path.exists():
        return
    folder = _folder(path)
    folder.mkdir(mode=0o700, exist_ok=True)
    copy_owner(folder, path)
    stamp = max([stamp, *(old.stem.rpartition("-")[0] for old in history(path))])  # the clock may have been set back
    number = 1
    while (kept := folder / f"{stamp}-{number:02}.toml").exists():  # several changes within one second
        number += 1
    kept.write_bytes(path.read_bytes())
    kept.chmod(path.stat().st_mode & 0o777)
    copy_owner(kept, path)
    for old in history(path)[:-HISTORY_MAX]:
        old.unlink()


def _folder(path: Path) -> Path:
    return path.with_name(path.name + ".history")


def _put(table: Any, names: list[str], value: object) -> None:
    """Set, or with None remove, the value under nested keys."""
    for depth, name in enumerate(names[:-1]):
        if name not in table:
            if value is None:
                return
            if isinstance(table, (Container, Table)):
                table.add(name, _nested(names[depth + 1 :], value))
                return
            table[name] = {}
        table = table[name]
    if value is None:
        table.pop(names[-1], None)
    else:
        table[names[-1]] = value


def _nested(names: list[str], value: object) -> Table:
    """Build nested tables, of which only the innermost has a header."""
    table = tomlkit.table(is_super_table=len(names) > 1)
    table.add(names[0], value if len(names) == 1 else _nested(names[1:], value))
    return table


def _pruned(table: dict[str, Any]) -> dict[str, Any]:
    """Drop empty tables."""
    found = {key: _pruned(value) if isinstance(value, dict) else value for key, value in table.items()}
    return {key: value for key, value in found.items() if value != {}}
