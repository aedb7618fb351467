"""Add and remove rows such as ``[[client_type]]``, preserving the rest of the settings file."""

import tomllib
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any
lazy import difflib

import tomlkit
import tomlkit.exceptions

from gateway.common.settings.sources import parse
from gateway.common.settings.table import SettingsError

type Row = Mapping[str, Any]


def with_rows(path: Path, text: str, rows: Mapping[str, list[Row]]) -> str:
    """Return the text with these rows appended to their tables. Raises SettingsError."""
    wanted = parse(text.encode(), str(path))
    for name, added in rows.items():
        wanted[name] = [*wanted.get(name, []), *added]

    def add(document: Any) -> None:
        for name, added in rows.items():
            if name not in document:
                document.add(name, tomlkit.aot())
            for row in added:
                document[name].append(dict(row))  # which becomes an inline table in an inline list

    return _changed(path, text, wanted, add)


def without_rows(path: Path, text: str, tables: Mapping[str, Callable[[Row], bool]]) -> str:
    """Return the text without the rows that each table's predicate selects. Raises SettingsError."""
    wanted = parse(text.encode(), str(path))
    for name, picked in tables.items():
        left = [row for row in wanted.get(name, []) if not picked(row)]
        if left:
            wanted[name] = left
        else:
            wanted.pop(name, None)

    def take_out(document: Any) -> None:
        for name, picked in tables.items():
            there = document.get(name, [])
            for at in reversed(range(len(there))):
                if picked(there[at]):
                    del there[at]
            if name in document and not there:
                del document[name]

    return _changed(path, text, wanted, take_out)


def with_keys(path: Path, text: str, table: str, keys_for: Callable[[Row], Row]) -> str:
    """Set the keys that the function gives for each row of a table; None removes a key. Raises SettingsError."""
    wanted = parse(text.encode(), str(path))

    def update(document: Any) -> None:
        for row in document.get(table, []):
            for key, value in keys_for(row).items():
                if value is None:
                    row.pop(key, None)
                else:
                    row[key] = value

    update(wanted)
    return _changed(path, text, wanted, update)


def with_table(path: Path, text: str, table: str, rows: list[Row]) -> str:
    """Return the text with exactly these rows in a table. Those that stay keep their comments. Raises SettingsError."""
    if not rows:
        return without_rows(path, text, {table: lambda row: True})
    wanted = parse(text.encode(), str(path))
    old, wanted[table] = wanted.get(table, []), rows
    matcher = difflib.SequenceMatcher(None, list(map(repr, old)), list(map(repr, rows)), autojunk=False)

    def update(document: Any) -> None:
        if table not in document:
            document.add(table, tomlkit.aot())
        there = document[table]
        for kind, start, end, new_start, new_end in reversed(matcher.get_opcodes()):
            if kind == "equal":
                continue
            new = rows[new_start:new_end]
            if len(new) == end - start:
                for at, row in enumerate(new, start):
                    _make_equal(there[at], old[at], row)
                continue
            for at in reversed(range(start, end)):
                del there[at]
            for at, row in enumerate(new, start):
                there.insert(at, {key: _for_file(value) for key, value in row.items()})

    return _changed(path, text, wanted, update)


def _make_equal(in_file: Any, old: Row, new: Row) -> None:
    for key in old.keys() - new.keys():
        del in_file[key]
    for key, value in new.items():
        if old.get(key) != value:
            in_file[key] = _for_file(value)


def _for_file(value: object) -> object:
    """Write a table of tags with one tag on each line."""
    is_table = isinstance(value, str) and value.endswith("\n") and "\r" not in value and not value.startswith("\n")
    return tomlkit.string(str(value), multiline=True) if is_table else value


def _changed(path: Path, text: str, wanted: dict[str, Any], change: Callable[[Any], None]) -> str:
    try:
        document = tomlkit.parse(text)
        change(document)
        changed = document.as_string()
        good = tomllib.loads(changed) == wanted
    except tomlkit.exceptions.TOMLKitError, TypeError, AttributeError, ValueError, RecursionError:
        good = False
    if not good:
        raise SettingsError(f"{path}: its rows cannot be changed in place: edit the file manually")
    return changed
