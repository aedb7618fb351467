"""Edit the settings file, preserving its formatting and keeping earlier versions."""

import dataclasses
import difflib
import errno
import os
import re
import time
import tomllib
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, Final

import tomlkit
import tomlkit.exceptions
from tomlkit.container import Container
from tomlkit.items import Table

from gateway.common.errors import os_errors_as, reraised
from gateway.common.messages import Message, parts_of
from gateway.common.settings.entry import SECRET_WORD, discreet
from gateway.common.settings.history_folder import LAST_VALID, folder_of, keep_valid, save_version
from gateway.common.settings.lock import settings_lock
from gateway.common.settings.sources import current_bytes, parse
from gateway.common.settings.table import Settings, SettingsError, SettingsOrigins, load
from gateway.common.system.impersonate import as_root_for, refuse_planted_links
from gateway.common.util import toml_file
from gateway.common.util.files import rename_durably, stage
from gateway.common.util.text import TextError

HISTORY_MAX: Final = 20
_MATCHED_LINES_MAX: Final = 500  # that differ; difflib would take a minute for every second one of 20,000 tags
_LONG_PASSWORD: Final = re.compile(f"(?i)(?:{SECRET_WORD}|token)" + r"""["']?\s*=\s*("{3}|'{3}).*?\1""", re.DOTALL)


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
    """Return the file's text with these changes applied. The file need not exist. Raises SettingsError."""
    return with_values(path, read(path), changes)


def with_values(path: Path, text: str, changes: Mapping[str, object]) -> str:
    """Like ``edited``, for a text of the file at ``path``. Raises SettingsError."""
    try:
        return edited(text, changes)
    except ValueError as error:
        raise SettingsError(f"{path}: {error}: edit the file by hand") from None
    except RecursionError:
        raise SettingsError(f"{path}: nested too deeply") from None


def changed_lines(before: str, after: str, path: Path) -> list[str]:
    """Return a unified diff with passwords redacted."""
    old, new = diffable(before), diffable(after)
    if len(set(old) ^ set(new)) > _MATCHED_LINES_MAX:
        lines = _one_hunk(old, new, path)
    else:
        lines = difflib.unified_diff(old, new, str(path), str(path), "before", "now", n=0, lineterm="")
    return [discreet(line) for line in lines]


def _one_hunk(old: list[str], new: list[str], path: Path) -> Iterator[str]:
    """Show all from the first to the last line that differs as replaced."""
    start = _equal_at_start(old, new)
    end = _equal_at_start(old[start:][::-1], new[start:][::-1])
    removed, added = old[start : len(old) - end], new[start : len(new) - end]
    yield from (f"--- {path}\tbefore", f"+++ {path}\tnow")
    yield f"@@ -{start + bool(removed)},{len(removed)} +{start + bool(added)},{len(added)} @@"
    yield from (f"-{line}" for line in removed)
    yield from (f"+{line}" for line in added)


def _equal_at_start(old: list[str], new: list[str]) -> int:
    pairs = enumerate(zip(old, new, strict=False))
    return next((at for at, (one, other) in pairs if one != other), min(len(old), len(new)))


def diffable(text: str) -> list[str]:
    """Split text into lines for a diff. A multi-line password is joined into one line so that it can be masked."""
    return _LONG_PASSWORD.sub(lambda found: found[0].replace("\n", " "), text).splitlines()


def read(path: Path) -> str:
    """Return the file's text; empty if there is none. Raises SettingsError."""
    with reraised(TextError, as_=SettingsError, about=path), os_errors_as(SettingsError, f"{path}: cannot be read"):
        refuse_planted_links(path)
        return toml_file.text_of(current_bytes(path)) if path.exists() else ""


def check(path: Path, text: str, sources: SettingsOrigins | None = None) -> Settings:
    """Validate the text as if it were the file's content, with the overrides of ``sources``. Raises SettingsError."""
    with _validated(path, text, sources or SettingsOrigins()) as (_, settings):
        settings.sources = dataclasses.replace(settings.sources, config=path)
        return settings


def write(path: Path, text: str, stamp: str) -> Settings:
    """Validate and write the text, saving the old version under ``stamp``, if any. On SettingsError nothing changes."""
    with _validated(path, text, SettingsOrigins()) as (part, settings):
        with os_errors_as(SettingsError, f"{path}: cannot be written"):
            before = path.read_bytes() if stamp and path.exists() else None
            with as_root_for(path):
                if before is not None:
                    save_version(path, before, stamp, HISTORY_MAX)
                rename_durably(part, path)
        keep_valid(path, text)
    return settings


def create(path: Path, text: str, replacing: bool, is_secret: bool = False) -> None:
    """Write a generated file, without checking it, since it may be meant for another machine.

    Raises SettingsError and OSError. An existing file raises FileExistsError unless ``replacing`` is set.
    """
    refuse_planted_links(path)
    if os.path.lexists(path) and not replacing:
        raise FileExistsError(errno.EEXIST, os.strerror(errno.EEXIST), str(path))
    if path.exists() and not path.is_file():  # such as /dev/stdout
        path.write_text(text, encoding="utf-8")
        return
    path = Path(os.path.realpath(path))
    with settings_lock(path):
        like = path if path.exists() else None
        mode = 0o600 if is_secret else 0o666 if like is None else like.stat().st_mode & 0o777
        rename_durably(stage(path, text.encode(), mode, like=like), path)


def stamp() -> str:
    """Name a version in the settings history."""
    seconds, milliseconds = divmod(time.time_ns() // 1_000_000, 1000)
    return f"{time.strftime('%Y%m%dT%H%M%S', time.gmtime(seconds))}.{milliseconds:03}Z"


@contextmanager
def _validated(path: Path, text: str, sources: SettingsOrigins) -> Iterator[tuple[Path, Settings]]:
    with settings_lock(path):
        try:
            refuse_planted_links(path)
            mode = path.stat().st_mode & 0o777 if path.exists() else 0o600  # it may hold passwords
            with as_root_for(path):
                part = stage(path, text.encode(), mode, like=path if path.exists() else path.parent)
        except UnicodeEncodeError as error:
            raise SettingsError(f"{path}: {text[error.start : error.end]!r}: expected text in UTF-8") from None
        except OSError as error:
            raise SettingsError(f"{path}: cannot be written: {error.strerror}") from None
        try:
            try:
                parse(text.encode(), str(path))  # a new text gets no upgrade step
                settings = load(dataclasses.replace(sources, config=part))
            except SettingsError as error:
                if parts := parts_of(error):
                    fields = {name: str(value).replace(str(part), str(path)) for name, value in parts.fields.items()}
                    raise SettingsError(Message(parts._replace(fields=fields))) from None
                raise SettingsError(str(error).replace(str(part), str(path))) from None
            yield part, settings
        finally:
            with as_root_for(path):
                part.unlink(missing_ok=True)


def history(path: Path) -> list[Path]:
    """List the earlier versions, newest last."""
    with as_root_for(path):
        return [] if folder_of(path).is_symlink() else sorted(folder_of(path).glob("*.toml"))


def read_version(path: Path, version: Path) -> str:
    """Return the text of an earlier version of the file. Raises SettingsError."""
    with as_root_for(path):
        return read(version)


def last_valid(path: Path) -> str | None:
    """Return the file's text as it was last saved or loaded, or None if no copy of it can be read."""
    copy = folder_of(path) / LAST_VALID
    with suppress(SettingsError, OSError), as_root_for(path):
        if not folder_of(path).is_symlink() and copy.is_file():
            return read(copy)
    return None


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
