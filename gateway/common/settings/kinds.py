"""The value types of settings, with their validation, parsing and formatting.

``parse`` takes a TOML value and raises a ValueError whose text ends "expected ...". ``from_text`` converts the text of
an environment variable or ``--set`` to a TOML value.
"""

import contextlib
import json
import os
import re
import tomllib
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Final, Protocol, final

from gateway.common.base.limits import NEVER
from gateway.common.base.topics import check_filter
from gateway.common.util.hostname import is_host
from gateway.common.util.units import UNITS_MS

_SIZES = {"": 1, "b": 1, "kib": 1 << 10, "mib": 1 << 20, "gib": 1 << 30, "tib": 1 << 40}
_SIZES |= {"kb": 10**3, "mb": 10**6, "gb": 10**9, "tb": 10**12}
_SIZES |= {"byte": 1, "bytes": 1}
_DURATIONS_MS = {"": UNITS_MS["s"], **UNITS_MS}
_UNIT_NAMES = {"s": "sec second", "m": "min minute", "h": "hr hour", "d": "day", "w": "week"}
_DURATIONS_MS |= {
    name + plural: _DURATIONS_MS[unit]
    for unit, names in _UNIT_NAMES.items()
    for name in names.split()
    for plural in ("", "s")
}
SIZE_MAX: Final = 1 << 50  # bytes; the compiled core uses 64-bit integers
SIZE_EXAMPLE: Final = ' or a size such as "512MiB"'
DURATION_EXAMPLES: Final = ' or a duration such as "30s", "5m", "2h", "7d"'
KEYS: Final = Path("/etc/forebay/credentials")  # what forebay.service loads from there, only its process can read
KEY_PREFIX: Final = "keys_"  # what systemd puts before the names of that folder
_WHOLE = re.compile(r"[+-]?[0-9]{1,30}")  # int() refuses what is far longer
_QUANTITY = re.compile(r"(\d+(?:\.\d+)?)\s*([A-Za-z]*)")

type Address = tuple[str, int]
"""Host and port; port 0 lets the system choose."""


class EntryError(ValueError):
    """One entry of a table is not allowed."""

    def __init__(self, key: str, value: object) -> None:
        super().__init__(key)
        self.key, self.value = key, value


class AmbiguousError(ValueError):
    """A value can be read in two ways; the text says which, and how to write it."""


def one_of(words: Iterable[str]) -> str:
    return "one of " + ", ".join(f'"{word}"' for word in words)


class ValueKind(Protocol):
    """A value type: how it is parsed and formatted. A subclass inherits ``from_text`` for values that are text."""

    allowed: str  # describes the allowed values, for errors and the reference: "an integer from 1 to 65535"

    def parse(self, value: object) -> object:
        """Return the value in the program's unit. Raises an empty ValueError if it is not allowed."""

    def from_text(self, text: str) -> object:
        """Convert an environment or --set value to its TOML value. Unparsable text is returned unchanged."""
        return text

    def show(self, value: object) -> str:
        """Format the parsed value as TOML."""


def quoted(text: str) -> str:
    """Format a TOML basic string. JSON's escapes are valid in TOML, which also escapes DEL."""
    return json.dumps(text, ensure_ascii=False).replace("\x7f", "\\u007f")


def _range(low: float | None, high: float | None) -> str:
    if low is not None and high is not None:
        return f" from {low} to {high}"
    if low is not None:
        return f" >= {low}"
    return "" if high is None else f" <= {high}"


def _within(value: float, low: float | None, high: float | None) -> bool:
    return (low is None or value >= low) and (high is None or value <= high)


def _or_words(text: str, words: dict[str, int]) -> str:
    return text + "".join(f' or "{word}"' for word in words)


def _quantity(text: str, units: dict[str, int]) -> float:
    if re.match(r"\s*\d+,\d{3}(?!\d)", text):
        raise AmbiguousError(
            "the comma may be a decimal point or separate thousands: write it without, or with a point"
        )
    match = _QUANTITY.fullmatch(text.strip().replace(",", "."))
    if match is None or match[2].lower() not in units:
        raise ValueError
    return round(float(match[1]) * units[match[2].lower()], 3)  # as floats, 4.1 * 10**6 is just below 4,100,000


class String(ValueKind):
    """Text that satisfies ``rule``."""

    def __init__(self, allowed: str, rule: Callable[[str], object] = lambda text: True) -> None:
        self.allowed = allowed
        self._rule = rule

    def parse(self, value: object) -> str:
        with contextlib.suppress(ValueError):  # the error says what is allowed, not what the rule found
            if isinstance(value, str) and self._rule(value):
                return value
        raise ValueError

    def show(self, value: object) -> str:
        return quoted(str(value))


@final
class Strings:
    """A list of at least ``least`` texts that satisfy ``rule``. The value is a tuple if it is ``frozen``."""

    def __init__(self, allowed: str, rule: Callable[[str], object], least: int = 0, frozen: bool = False) -> None:
        self.allowed = allowed
        self._item, self._least, self._frozen = String(allowed, rule), least, frozen

    def parse(self, value: object) -> Sequence[str]:
        if not isinstance(value, list | tuple) or len(value) < self._least:
            raise ValueError
        items = [self._item.parse(item) for item in value]
        return tuple(items) if self._frozen else items

    def from_text(self, text: str) -> object:
        return listed(text)

    def show(self, value: object) -> str:
        assert isinstance(value, list | tuple)
        return "[" + ", ".join(map(quoted, value)) + "]"


class Integer:
    """An integer setting. A keyword may stand for a number ("unlimited" for 0)."""

    def __init__(self, low: int | None = None, high: int | None = None, words: dict[str, int] | None = None) -> None:
        self.low, self.high = low, high
        self.words = words or {}
        self.allowed = _or_words(f"an integer{_range(low, high)}", self.words)

    def parse(self, value: object) -> int:
        if isinstance(value, str):
            if value.lower() in self.words:
                return self.words[value.lower()]
            value = self.from_text(value.strip())
        if not isinstance(value, int) or isinstance(value, bool) or not _within(value, self.low, self.high):
            raise ValueError
        return value

    def from_text(self, text: str) -> object:
        return int(text) if _WHOLE.fullmatch(text) else text

    def show(self, value: object) -> str:
        for word, number in self.words.items():
            if value == number:
                return json.dumps(word)
        return str(value)


@final
class Ratio:
    """A factor such as 1.5, kept as whole percent (150)."""

    def __init__(self, low: float, high: float) -> None:
        self.low, self.high = low, high
        self.allowed = f"a number{_range(low, high)}"

    def parse(self, value: object) -> int:
        value = self.from_text(value.strip()) if isinstance(value, str) else value
        if not isinstance(value, int | float) or isinstance(value, bool) or not _within(value, self.low, self.high):
            raise ValueError
        return round(value * 100)

    def from_text(self, text: str) -> object:
        return float(text) if re.fullmatch(r"\d+(\.\d+)?", text) else text

    def show(self, value: object) -> str:
        assert isinstance(value, int)
        return str(value / 100)


@final
class Size(Integer):
    """Bytes, as a number or with a unit: 1048576, "512MiB"."""

    def __init__(self, low: int = 0, high: int = SIZE_MAX, words: dict[str, int] | None = None) -> None:
        super().__init__(low, high, words)
        self.allowed = _or_words(f"an integer{_range(low, high)} (bytes){SIZE_EXAMPLE}", self.words)

    def parse(self, value: object) -> int:
        if isinstance(value, str) and value.lower() not in self.words:
            value = int(min(_quantity(value, _SIZES), 2 * SIZE_MAX))  # infinity is no int
        return super().parse(value)

    def show(self, value: object) -> str:
        assert isinstance(value, int)
        for unit in ("GiB", "MiB", "KiB"):
            if value and value % _SIZES[unit.lower()] == 0 and value not in self.words.values():
                return f'"{value // _SIZES[unit.lower()]}{unit}"'
        return super().show(value)


@final
class Duration(ValueKind):
    """A time span: 30 (seconds), "30s", "5m", "2h", "7d"; kept in seconds, or in milliseconds with ``ms``.

    ``low`` and ``high`` are seconds.
    """

    def __init__(
        self, low: float = 0, high: float = NEVER, words: dict[str, int] | None = None, ms: bool = False
    ) -> None:
        self.low, self.high = low, high
        self.words = words or {}
        self.ms = ms
        limits = _range(low, None if high == NEVER else high)
        self.allowed = _or_words(f"seconds{limits}{DURATION_EXAMPLES}", self.words)

    def parse(self, value: object) -> int:
        if isinstance(value, str):
            if value.lower() in self.words:
                return self.words[value.lower()]
            value = _quantity(value, _DURATIONS_MS) / 1000
        if not isinstance(value, int | float) or isinstance(value, bool) or not _within(value, self.low, self.high):
            raise ValueError
        if self.ms:
            return round(value * 1000)
        if value != int(value):
            raise ValueError
        return int(value)

    def show(self, value: object) -> str:
        assert isinstance(value, int)
        for word, number in self.words.items():
            if value == number:
                return json.dumps(word)
        millis = value if self.ms else value * 1000
        for unit in ("d", "h", "m", "s"):
            if millis and millis % _DURATIONS_MS[unit] == 0:
                return f'"{millis // _DURATIONS_MS[unit]}{unit}"'
        return f'"{millis}ms"' if millis else "0"


@final
class Boolean:
    allowed = "true or false"
    _WORDS: dict[str, bool] = {"true": True, "yes": True, "on": True, "1": True} | {
        "false": False,
        "no": False,
        "off": False,
        "0": False,
    }

    def parse(self, value: object) -> bool:
        found = self._WORDS.get(value.strip().lower()) if isinstance(value, str) else value
        if not isinstance(found, bool):
            raise ValueError
        return found

    def from_text(self, text: str) -> object:
        return self._WORDS.get(text.lower(), text)

    def show(self, value: object) -> str:
        return "true" if value else "false"


@final
class Choice(ValueKind):
    """One of several keywords. A TOML boolean is accepted if "true" or "false" is among them."""

    def __init__(self, *words: str) -> None:
        self.words = words
        self.allowed = one_of(words)

    def parse(self, value: object) -> str:
        if isinstance(value, bool):
            value = "true" if value else "false"
        for word in self.words:
            if isinstance(value, str) and value.lower() == word.lower():
                return word
        raise ValueError

    def show(self, value: object) -> str:
        return quoted(str(value))


def refuse_escapes(value: object, noun: str) -> None:
    if isinstance(value, str) and re.search(r"[\b\t\n\f\r]", value):
        raise AmbiguousError(f"a backslash starts an escape such as \\n or \\t here: put the {noun} in 'single quotes'")


@final
class FilePath(ValueKind):
    """A file path; a relative path starts at the working directory. Empty = none, unless the setting is required."""

    def __init__(self, required: bool = False) -> None:
        self.required = required
        self.allowed = "a path in quotes"

    def parse(self, value: object) -> Path | None:
        if not isinstance(value, str) or "\0" in value or (self.required and not value):
            raise ValueError
        if not os.path.lexists(value):
            refuse_escapes(value, "path")
        try:
            return _own_copy(Path(value).expanduser()) if value else None
        except RuntimeError:  # ~name of an unknown user
            raise ValueError from None

    def show(self, value: object) -> str:
        return quoted("" if value is None else str(value))


def _own_copy(path: Path) -> Path:
    """Resolve a file in KEYS to this process's systemd credential copy, if any."""
    folder = os.environ.get("CREDENTIALS_DIRECTORY")
    if folder is None or path.parent != KEYS:
        return path
    copy = Path(folder) / (KEY_PREFIX + path.name)
    return copy if copy.exists() else path


def lasting(path: Path) -> Path:
    """Map a temporary systemd credential copy back to its source."""
    folder = os.environ.get("CREDENTIALS_DIRECTORY")
    return KEYS / path.name.removeprefix(KEY_PREFIX) if folder and path.parent == Path(folder) else path


def listed(text: str) -> object:
    """Read a list from the command line: separated by commas, or as in the settings file."""
    with contextlib.suppress(ValueError, RecursionError):
        if text.lstrip().startswith("["):
            return tomllib.loads(f"items = {text}")["items"]
    return [part.strip() for part in text.split(",") if part.strip()]


@final
class Addresses:
    """A list of HOST:PORT. An IPv6 host is written in brackets; port 0 lets the system choose."""

    def __init__(self, example_port: int = 1883) -> None:
        self.allowed = f'a list of "HOST:PORT" such as ["127.0.0.1:{example_port}", "[::1]:{example_port}"]'

    def parse(self, value: object) -> list[Address]:
        if not isinstance(value, list | tuple):
            raise ValueError
        return [self._parse_address(item) for item in value]

    def _parse_address(self, item: object) -> Address:
        if not isinstance(item, str):
            raise ValueError
        match = re.fullmatch(r"(?:\[([0-9A-Fa-f:.%\w]+)\]|([^\s:\[\]]+)):(\d{1,5})", item)
        if match is None or int(match[3]) > 65535 or (match[2] and not is_host(match[2])):
            raise ValueError
        return match[1] or match[2], int(match[3])

    def from_text(self, text: str) -> object:
        return listed(text)

    def show(self, value: object) -> str:
        assert isinstance(value, list)
        return json.dumps([f"[{host}]:{port}" if ":" in host else f"{host}:{port}" for host, port in value])


@final
class Expiries:
    """Session expiries: a list of tables {client_id = pattern with * and ?, seconds = duration}. As text:
    PATTERN=7d,PATTERN=30d.
    """

    allowed = 'tables with client_id (a pattern with * and ?) and seconds (such as 3600 or "7d")'

    def __init__(self) -> None:
        self._span = Duration(low=1, words={"never": NEVER})

    def parse(self, value: object) -> list[tuple[str, int]]:
        if not isinstance(value, list):
            raise ValueError
        rows: list[tuple[str, int]] = []
        for row in value:
            if not isinstance(row, dict) or row.keys() != {"client_id", "seconds"}:
                raise ValueError
            pattern = row["client_id"]
            if not isinstance(pattern, str) or not pattern:
                raise ValueError
            rows.append((pattern, self._span.parse(row["seconds"])))
        return rows

    def from_text(self, text: str) -> object:
        rows: list[dict[str, str]] = []
        for part in text.split(",") if text else ():
            pattern, _, span = part.rpartition("=")
            rows.append({"client_id": pattern.strip(), "seconds": span.strip()})
        return rows

    def show(self, value: object) -> str:
        assert isinstance(value, list)
        rows = (f"{{ client_id = {quoted(name)}, seconds = {self._span.show(s)} }}" for name, s in value)
        return "[" + ", ".join(rows) + "]"


@final
class Priorities:
    """An ordered table that maps topic filters to priorities from 1 to 255. As text: FILTER=200,FILTER=5."""

    allowed = (
        'a table of topics or filters with a priority from 1 to 255 each, such as { "plant/+/alarm" = 200 }; '
        "as text FILTER=PRIORITY, separated by commas"
    )

    def parse(self, value: object) -> list[tuple[str, int]]:
        if not isinstance(value, dict):
            raise ValueError
        for filter, priority in value.items():
            if not isinstance(priority, int) or isinstance(priority, bool) or not 1 <= priority <= 255:
                raise EntryError(filter, priority)
            if not check_filter(filter, 0) or filter.startswith("$share/"):
                raise EntryError(filter, priority)
        return list(value.items())

    def from_text(self, text: str) -> object:
        rows: dict[str, object] = {}
        for part in text.split(",") if text else ():
            filter, _, priority = part.strip().rpartition("=")
            rows[filter.strip()] = int(priority) if re.fullmatch(r"\s*\d{1,9}\s*", priority) else priority
        return rows

    def show(self, value: object) -> str:
        assert isinstance(value, list)
        rows = ", ".join(f"{quoted(filter)} = {priority}" for filter, priority in value)
        return f"{{ {rows} }}" if rows else "{}"
