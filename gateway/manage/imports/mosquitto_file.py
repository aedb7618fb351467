"""Read mosquitto.conf with its include_dir files, and the acl_file and password_file that it names."""

import itertools
import os
import re
from pathlib import Path
from typing import NamedTuple

from gateway.broker.imports.table import ImportFileError
from gateway.common.util.text import TextError, decode

ACCESSES = ("read", "write", "readwrite", "deny")


class Line(NamedTuple):
    """One setting. ``where`` is "line 7", with the file name if it was included."""

    where: str
    key: str
    value: str

    @property
    def source(self) -> str:
        """Describe the setting's origin, for a comment in the output."""
        return f"{self.key} {self.value} ({self.where})"

    @property
    def word(self) -> str:
        """The first word. mosquitto ignores the rest after a flag, a number or a keyword, such as a comment."""
        return (self.value.split() or [""])[0]

    @property
    def words(self) -> list[str]:
        """The words before a trailing comment. A first word may be the wildcard #."""
        first, *rest = self.value.split() or [""]
        return [first, *itertools.takewhile(lambda word: not word.startswith("#"), rest)] if first else []


class AclLine(NamedTuple):
    """One ACL rule. ``user`` is None for clients without a user name; a ``pattern`` applies to all clients."""

    where: str
    user: str | None
    pattern: bool
    access: str
    topic: str


def read(text: str, folder: Path, name: str = "", depth: int = 0) -> list[Line]:
    """Return the settings in file order. Raises ImportFileError for a line that is not a setting."""
    lines: list[Line] = []
    for count, raw in enumerate(text.split("\n"), 1):
        stripped = raw.strip()
        if not stripped or stripped.startswith("#"):
            continue
        key, value = _split(stripped)
        line = Line(f"{name + ' ' if name else ''}line {count}", key, value)
        if not key.replace("_", "").replace("-", "").replace(".", "").isalnum():
            raise ImportFileError(f"{line.where}: {key[:40]}: expected a setting of mosquitto.conf")
        if key == "include_dir":
            if depth:
                raise ImportFileError(f"{line.where}: include_dir: expected in the first file only")
            for file in included(line, folder):
                lines += read(text_of(file, line), folder, file.name, depth + 1)
        else:
            lines.append(line)
    return lines


def _split(line: str) -> tuple[str, str]:
    """Split a line that is not empty into its keyword, in lower case, and its value."""
    key, *value = line.split(maxsplit=1)
    return key.lower(), "".join(value)


def included(line: Line, folder: Path) -> list[Path]:
    found = located(folder, line.value)
    if not found.is_dir():
        raise ImportFileError(f"{line.where}: include_dir {line.value}: expected a folder")
    return sorted(found.glob("*.conf"), key=lambda path: (path.name.lower(), path.name))


def located(folder: Path, name: str) -> Path:
    """Find a file at the given path, or else beside the configuration file, as needed for a container's
    /mosquitto/config/acl.
    """
    path = (folder / name).absolute()
    parts = Path(name).parts[1:] if Path(name).is_absolute() else ()
    beside = (folder.absolute().joinpath(*parts[start:]) for start in range(len(parts)))
    return path if os.path.exists(path) else next(filter(os.path.exists, beside), path)


def flag(line: Line) -> bool:
    """Parse a boolean value. Raises ImportFileError."""
    if line.word.lower() not in ("true", "false", "1", "0"):
        raise ImportFileError(f"{line.where}: {line.key} {line.value}: expected true or false")
    return line.word.lower() in ("true", "1")


def number(line: Line) -> int:
    """Parse a whole number. Raises ImportFileError."""
    if not re.fullmatch(r"-?[0-9]{1,10}", line.word):
        raise ImportFileError(f"{line.where}: {line.key} {line.value}: expected a whole number")
    return int(line.word)


def text_of(file: Path, line: Line) -> str:
    """Read the file that a line names. Raises ImportFileError."""
    try:
        return decode(file.read_bytes())
    except OSError as error:
        raise ImportFileError(f"{line.where}: {line.key}: {file}: cannot be read: {error.strerror}") from None
    except TextError as error:
        raise ImportFileError(f"{line.where}: {line.key}: {file}: {error}") from None
    except ValueError:
        raise ImportFileError(f"{line.where}: {line.key}: expected a file name") from None


def read_acl(text: str, name: str) -> list[AclLine]:
    """The rules of an acl_file. Raises ImportFileError."""
    rules: list[AclLine] = []
    user: str | None = None
    for count, raw in enumerate(text.split("\n"), 1):
        stripped = raw.strip()
        if not stripped or stripped.startswith("#"):
            continue
        where = f"{name} line {count}"
        key, value = _split(stripped)
        if key == "user" and value:
            user = value
        elif key in ("topic", "pattern") and value:
            first, _, rest = value.partition(" ")
            if rest and first.lower() not in ACCESSES:
                raise ImportFileError(f"{where}: {key} {first[:40]}: expected read, write, readwrite or deny")
            access, topic = (first.lower(), rest.strip()) if rest else ("readwrite", value)
            rules.append(AclLine(where, None if key == "pattern" else user, key == "pattern", access, topic))
        else:
            raise ImportFileError(f"{where}: {stripped[:40]}: expected user NAME, topic or pattern")
    return rules
