"""Parse ``forebay.toml`` on the FAT partition. An invalid section is one error, and the other sections still apply."""

import json
import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final, TypeGuard, final

import tomlkit
import tomlkit.exceptions

from gateway.appliance.provisioning import serial_console, setup_code
from gateway.appliance.provisioning.card_secrets import erased
from gateway.appliance.provisioning.network import (
    CardError,
    Network,
    Section,
    Wifi,
    parse_hostname,
    parse_wifi,
    table_of,
)
from gateway.appliance.provisioning.pair_section import PairSection, parse_pair
from gateway.appliance.provisioning.ssh import parse_keys
from gateway.appliance.provisioning.topology import parse_networks
from gateway.appliance.updates.publisher_lock import CARD_KEY as LOCK
from gateway.common.auth.passwords import is_name
from gateway.common.settings.entry import RowError
from gateway.common.settings.groups.collector import OPTIONAL_KEYS, Collectors
from gateway.common.settings.products import PRODUCTS
from gateway.common.settings.sources import flat
from gateway.common.settings.table import TABLE
from gateway.common.util import toml_file
from gateway.common.util.masking import MASK
from gateway.common.util.text import TextError, decode, encode_like

FILE: Final = "forebay.toml"
BYTES_MAX: Final = 262_144  # a Raspberry Pi would parse a much longer file for minutes
SECRET: Final = "password"
PASSWORD_CHARS_MIN: Final = 8
PLACEHOLDERS: Final = ("at least 8 characters", "remote password")  # in the shipped file
_SECTIONS: Final = (
    "name",
    "hostname",
    "ssh_keys",
    "serial_console",
    LOCK,
    "network",
    "wifi",
    "pair",
    "user",
    "uplink",
    "collector",
    "output",
    "settings",
)
_HEADER: Final = re.compile(r"\s*(?P<comment>#[#\s]*)?(?P<header>\[\[?\s*\w+\s*]]?)\s*(#.*)?")
_KEY: Final = re.compile(r"\s*([\w-]+)[\w.-]*\s*=")
_LOCK_LINE: Final = re.compile(rf"""^(?=[ \t]*["']?{LOCK}\b)""", re.MULTILINE)
_JOINED_ITEMS: Final = re.compile(r"[\u201c-\u201f]\s*,\s*[\u201c-\u201f]")  # a list whose inner quotes are curly
_CONTROL: Final = re.compile(r"[\0-\x1f]")


@final
@dataclass(frozen=True, slots=True)
class User:
    """A user on the card. An empty password or role leaves that of an existing user unchanged."""

    name: str
    password: str = field(repr=False)
    role: str = ""


@final
@dataclass(frozen=True, slots=True)
class Preset:
    """A collector defined on the card. Its password is None if it has none, and "" if it was wiped from the card."""

    product: str
    name: str
    password: str | None = field(repr=False)
    topics: tuple[str, ...]
    client_id: str
    options: Mapping[str, str | bool] = field(default_factory=dict)  # the optional keys that the card sets


@final
@dataclass(slots=True)
class Card:
    """A parsed card file: its valid sections, and one line in ``errors`` for each invalid section."""

    hostname: str = ""
    ssh_keys: tuple[str, ...] = ()
    networks: tuple[Network, ...] = ()
    wifi: Wifi | None = None
    users: list[User] = field(default_factory=list)
    uplinks: list[dict[str, Any]] = field(default_factory=list)
    collectors: list[Preset] = field(default_factory=list)
    outputs: list[dict[str, Any]] = field(default_factory=list)
    settings: dict[str, object] = field(default_factory=dict)
    errors: list[str] = field(default_factory=list)
    is_toml: bool = True
    may_omit: set[str] = field(default_factory=set)  # sections that are certainly absent, rather than misspelled
    pair: PairSection | None = None
    serial_console: str = ""
    lock_publishers: bool | None = None  # None leaves the lock as it is


def parse(data: bytes) -> Card:
    """Parse a card file. Never raises."""
    try:
        if len(data) > BYTES_MAX:
            raise TextError(f"expected {BYTES_MAX} bytes at most")
        toml, table = toml_file.text_of(data), toml_file.load(data)
    except TextError as error:
        hints = "".join(f". {hint}" for hint in _commented_headers(data, lambda key: True)[:1])
        return Card(errors=[f"nothing was applied: {FILE}: {error}{hints}"], is_toml=False)
    card = Card()
    unknown_in_sections: list[str] = []

    def read[T](where: str, value: object, reader: Callable[[Any], T]) -> T | None:
        try:
            if value is not None:
                _require_plain(where, value, toml)
                return reader(value)
        except CardError as error:
            card.errors.append(str(error))
            if error.unknown_key:
                unknown_in_sections.append(error.unknown_key)
        except RecursionError:
            card.errors.append(f"{where}: nested too deeply")
        return None

    def rows[T](key: str, reader: Callable[[str, Any], T]) -> list[T]:
        found: list[T] = []
        given = list(_rows(key, table.get(key, []), card.errors))
        names = [row.get("name") if isinstance(row, dict) else None for _, row in given]
        for (where, row), name in zip(given, names, strict=True):
            if name is not None and names.count(name) > 1:
                card.errors.append(f"{where}.name: {_shown_name(name)} appears twice")
            elif (parsed := read(where, row, partial(reader, where))) is not None:
                found.append(parsed)
        return found

    unknown = [key for key in table if key not in _SECTIONS]
    card.errors += [_unknown(key) for key in unknown]
    card.errors += _take_misplaced(table)
    card.may_omit = set() if unknown else set(_SECTIONS) - table.keys()
    card.hostname = read("hostname", table.get("hostname"), parse_hostname) or ""
    card.ssh_keys = read("ssh_keys", table.get("ssh_keys"), parse_keys) or ()
    card.serial_console = read(serial_console.KEY, table.get(serial_console.KEY), serial_console.parse_choice) or ""
    card.lock_publishers = read(LOCK, table.get(LOCK), _lock_choice)
    card.networks = read("network", table.get("network"), parse_networks) or ()
    card.wifi = read("wifi", table.get("wifi"), parse_wifi)
    card.pair = read("pair", table.get("pair"), parse_pair)
    card.users = rows("user", _user)
    card.uplinks = rows("uplink", _named_table)
    card.collectors = rows("collector", _collector)
    card.outputs = rows("output", _named_table)
    card.settings = read("settings", table.get("settings"), lambda value: flat(table_of("settings", value))) or {}
    # A name beside an unknown key may be that of a user or an output, whose header is still a comment.
    if not unknown and (name := read("name", table.get("name"), _gateway_name)):
        card.settings["name"] = name
    suspects = {*unknown, *unknown_in_sections, *(["name"] if unknown else [])}
    card.errors += _commented_headers(data, lambda key: key in suspects)
    return card


def _commented_headers(data: bytes, is_suspect: Callable[[str], bool]) -> list[str]:
    """Name each section whose header is still a comment above a suspect key. TOML gives such a key to the section
    before, where it causes an error that makes no sense to the user.
    """
    try:
        lines = decode(data).splitlines() if len(data) <= BYTES_MAX else []
    except TextError:
        return []
    hints, hint = [], ""
    for number, line in enumerate(lines, 1):
        if found := _HEADER.fullmatch(line):
            hint = f'line {number}: {found["header"]} is still a comment, but keys below it are not: remove its "# "'
            hint = hint if found["comment"] else ""
        elif hint and (key := _KEY.match(line)) and is_suspect(key[1]):
            hints.append(hint)
            hint = ""
    return hints


def _unknown(key: str) -> str:
    if key.lower() in _SECTIONS:
        return f"{key}: unknown key; expected {key.lower()}, in lower case"
    return f"{key}: unknown key; expected {', '.join(_SECTIONS)}"


def _take_misplaced(table: Mapping[str, Any]) -> Iterator[str]:
    """Remove and report top-level keys that were written below a section header, which makes TOML read them as part of
    that section.
    """
    for section, value in table.items():
        keys = ["ssh_keys", serial_console.KEY, LOCK]
        if section not in ("uplink", "output"):  # there, it may mean the remote host
            keys.insert(0, "hostname")
        inside = [value]
        for part in inside:
            if isinstance(part, dict):
                for key in keys:
                    if part.pop(key, None) is not None:
                        yield f"{key}: this key belongs above the first section, but it is in [{section}]: move it up"
                inside += part.values()
            elif isinstance(part, list):
                inside += part


def _rows(key: str, value: object, errors: list[str]) -> Iterator[tuple[str, object]]:
    if isinstance(value, list):
        yield from ((f"{key} {number}", row) for number, row in enumerate(value, 1))
    elif key == "user":  # a single [user] is valid too
        yield key, value
    else:
        errors.append(f"{key}: expected [[{key}]], in double brackets")


def _require_plain(where: str, value: object, toml: str) -> None:
    """Refuse text that the editor may have changed, and the shipped file's example passwords."""
    if isinstance(value, dict):
        for key, inner in value.items():
            _require_plain(f"{where}.{key}", inner, toml)
    elif isinstance(value, list):
        for inner in value:
            _require_plain(where, inner, toml)
    elif isinstance(value, str) and _JOINED_ITEMS.search(value):
        raise CardError(f"{where}: contains curly quotes: turn off the editor's smart quotes and type it again")
    elif isinstance(value, str) and _CONTROL.search(value) and json.dumps(value, ensure_ascii=False) in toml:
        raise CardError(f"{where}: has a backslash that starts an escape such as \\n: put the text in 'single quotes'")
    elif value in PLACEHOLDERS and where.endswith(SECRET):
        raise CardError(f"{where}: this is the example text: replace it with a password of your own")


def _gateway_name(value: object) -> str:
    kind = TABLE["name"].kind
    try:
        return str(kind.parse(value))
    except ValueError:
        raise CardError(f"name = {_shown_name(value)}: expected {kind.allowed}") from None


def _lock_choice(value: object) -> bool:
    if not isinstance(value, bool):
        raise CardError(f"{LOCK} = {value!r}: expected true or false without quotes")
    return value


def _user(where: str, row: object) -> User:
    section = Section(where, row, ("name", SECRET, "role"))
    name, role = section.values.get("name", ""), section.values.get("role", "")
    if not _is_user(name):
        raise CardError(
            f"{where}.name = {_shown_name(name)}: expected printable characters without a colon, not {setup_code.USER}"
        )
    if not isinstance(role, str):
        raise CardError(f'{where}.role = {role!r}: expected a role in quotes, such as "device"')
    return User(name, _password(section) or "", role)


def _password(section: Section) -> str | None:
    password = section.values.get(SECRET)
    if password is not None and (not isinstance(password, str) or 0 < len(password) < PASSWORD_CHARS_MIN):
        raise CardError(f"{section.where}.password: expected at least {PASSWORD_CHARS_MIN} characters in quotes")
    return password


def _is_user(name: object) -> TypeGuard[str]:
    return isinstance(name, str) and is_name(name) and name != setup_code.USER


def _shown_name(name: object) -> str:
    """Quote a name for an error. What follows a colon may be a password, as in USER:PASSWORD."""
    if isinstance(name, str) and ":" in name:
        name = f"{name.partition(':')[0]}:{MASK}"
    return repr(name)


def _named_table(where: str, row: object) -> dict[str, Any]:
    table = table_of(where, row)
    if not isinstance(table.get("name"), str) or not table["name"]:
        raise CardError(f"{where}.name: expected a name in quotes")
    return dict(table)


def _collector(where: str, row: object) -> Preset:
    section = Section(where, row, ("product", "name", SECRET, "topics", "client_id", *OPTIONAL_KEYS))
    table = section.values
    product, name = table.get("product", "other"), table.get("name", "")
    if not isinstance(product, str) or product.lower() not in PRODUCTS:
        raise CardError(f"{where}.product = {product!r}: expected one of {', '.join(PRODUCTS)}")
    if not _is_user(name):
        raise CardError(f"{where}.name = {_shown_name(name)}: expected a name in quotes, not {setup_code.USER}")
    password, topics = _password(section), table.get("topics", [])
    if not isinstance(topics, list) or not topics or not all(isinstance(topic, str) and topic for topic in topics):
        raise CardError(f'{where}.topics = {topics!r}: expected topic filters such as ["line/#"]')
    client_id = table.get("client_id", name)
    if not isinstance(client_id, str) or not client_id:
        raise CardError(f"{where}.client_id = {client_id!r}: expected a client id in quotes")
    options = {key: table[key] for key in OPTIONAL_KEYS if key in table}
    if PRODUCTS[product.lower()].generates_id and "client_id" not in table and not options.get("by_login", True):
        raise CardError(f"{where}.client_id: without by_login, expected the Factry collector's UUID between asterisks")
    for key, value in options.items():
        try:
            Collectors().parse([{"name": name, key: value}])
        except RowError:
            raise CardError(f"{where}.{key} = {value!r}: expected {OPTIONAL_KEYS[key]}") from None
    return Preset(product.lower(), name, password, tuple(topics), client_id, options)


def with_lock_as_comment(data: bytes) -> bytes:
    """Turn the line that lifts the lock into a comment. Raises TextError."""
    return encode_like(data, _LOCK_LINE.sub("# ", toml_file.text_of(data)))


def wiped(data: bytes, is_stored: Callable[[str, str], bool]) -> bytes:
    """Erase the secrets of the items that are stored. Raises ValueError if the file is not TOML.

    ``is_stored`` takes a section, and the name of its row or the key of its setting. Comments, encoding and line ends
    are preserved.
    """
    toml_file.load(data)  # its errors quote no password
    try:
        document = tomlkit.parse(decode(data))
    except tomlkit.exceptions.TOMLKitError, RecursionError:
        raise ValueError("the file cannot be edited") from None
    count = 0
    for section, value in document.items():
        for table in value if isinstance(value, list) else [value]:
            if not isinstance(table, dict):
                continue
            if section == "settings":
                count += _wipe_settings(table, "", is_stored)
            elif is_stored(section, str(table.get("name", ""))):
                count += sum(_wipe(table, key, key) for key in list(table))
    return encode_like(data, document.as_string()) if count else data


def _wipe_settings(table: Any, above: str, is_stored: Callable[[str, str], bool]) -> int:
    count = 0
    for key, value in list(table.items()):
        if isinstance(value, dict):
            count += _wipe_settings(value, f"{above}{key}.", is_stored)
        elif is_stored("settings", above + key):
            count += _wipe(table, key, above + key)
    return count


def _wipe(container: Any, place: str | int, key: str) -> int:
    """Erase the secrets at one place of a table or a list, and count them. ``key`` is the name of that value."""
    value = container[place]
    if isinstance(value, dict):
        return sum(_wipe(value, inner, inner) for inner in list(value))
    if isinstance(value, list):
        return sum(_wipe(value, index, key) for index in range(len(value)))
    if not isinstance(value, str) or erased(key, str(value)) == value:
        return 0
    container[place] = erased(key, str(value))
    return 1
