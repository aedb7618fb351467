"""Describe another broker's settings and their Forebay counterparts."""

import dataclasses
from collections.abc import Sequence
from typing import Final, Protocol, final

from gateway.common.settings.kinds import quoted

type Text = str | dict[str, str]
"""A value as the file has it: text, or name and text of each entry where the setting is a table of its own."""


class ImportFileError(Exception):
    """An import error in one line, without the file name: the line, key, value and allowed values."""


class ValueParser(Protocol):
    """Converts another broker's value to the TOML value of a Forebay setting."""

    @property
    def allowed(self) -> str:
        """Describe the values that the other broker allows, for error messages."""

    def toml(self, text: Text) -> object:
        """Return the TOML value. Raises an empty ValueError if the other broker would reject ``text`` too."""


@final
@dataclasses.dataclass(frozen=True, slots=True)
class Mapped:
    """A setting with a counterpart; ``differs`` says where the meaning is not quite the same."""

    key: str
    target: str  # our key; it need not be in this version's table
    reading: ValueParser
    differs: str = ""
    env: str = ""
    largest: bool = False  # several settings share the target: the largest of their values is taken
    switch: tuple[str, str] | None = None  # key and variable of a flag without which it is not in force
    same: tuple[str, ...] = ()  # values to which ``differs`` does not apply


@final
@dataclasses.dataclass(frozen=True, slots=True)
class Unmapped:
    """A setting without a counterpart, or a whole group of them: ``key`` and ``env`` may end in *."""

    key: str
    why: str
    env: str = ""


type Row = Mapped | Unmapped


@final
@dataclasses.dataclass(frozen=True, slots=True)
class FileSetting:
    """One setting as it is named in the file. ``text`` is None if the value is defined elsewhere."""

    name: str
    text: Text | None
    line: int


def plain(name: str) -> str:
    """Format a key for a message, quoted if it contains special characters."""
    return name if name.isprintable() else "".join(c if c.isprintable() else "?" for c in quoted(name))


@final
class SourceBroker:
    """Another broker: its name and its settings."""

    def __init__(self, name: str, rows: Sequence[Row]) -> None:
        self.name: Final = name
        self.rows: Final = tuple(rows)
        self._exact: dict[str, list[Row]] = {}
        self._groups: list[tuple[str, Unmapped]] = []
        for row in rows:
            for known in filter(None, (row.key, row.env)):
                if not known.endswith("*"):
                    self._exact.setdefault(known, []).append(row)
                elif isinstance(row, Unmapped):
                    self._groups.append((known[:-1], row))
        self._groups.sort(key=lambda group: -len(group[0]))

    def find(self, name: str) -> Sequence[Row]:
        """Return the rows for a dotted key or an environment variable, one for each counterpart."""
        if name in self._exact:
            return self._exact[name]
        return [row for start, row in self._groups if name.startswith(start)][:1]
