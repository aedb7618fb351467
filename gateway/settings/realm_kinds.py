"""The setting type of a ``[[realm]]``: listeners with their own users or ACL rules."""

import dataclasses
import re
import tomllib
import zlib
from pathlib import Path
from typing import Final, final

from gateway.core.base.acl import Rule
from gateway.core.base.realm import UNKNOWN_REALM
from gateway.settings.entry import RowError
from gateway.settings.kinds import Address, Addresses, Boolean, Choice, FilePath, Kind, quoted
from gateway.settings.rule_kinds import AclRules
from gateway.settings.uplink_kinds import Text, checked

UNIX_SOCKET: Final[Address] = ("unix", 0)
CERTIFICATE_USER: Final = Choice("cn", "san", "off")


@final
class _Listeners:
    allowed = 'a list of listeners, each "HOST:PORT" or "unix"'

    def parse(self, value: object) -> list[Address]:
        if not isinstance(value, list) or not value:
            raise ValueError
        return [UNIX_SOCKET if item == "unix" else Addresses().parse([item])[0] for item in value]

    def from_text(self, text: str) -> object:
        return text

    def show(self, value: object) -> str:
        assert isinstance(value, list)
        return "[" + ", ".join('"unix"' if one == UNIX_SOCKET else Addresses().show([one])[1:-1] for one in value) + "]"


_KINDS: Final[dict[str, Kind]] = {
    "name": Text("a name of letters, digits and . _ -", re.compile(r"[A-Za-z0-9._-]{1,64}")),
    "listeners": _Listeners(),
    "password_file": FilePath(required=True),
    "check_passwords": Boolean(),
    "certificate_user": CERTIFICATE_USER,
    "acl": AclRules(),
}


@final
@dataclasses.dataclass(frozen=True, slots=True)
class RealmRow:
    """One ``[[realm]]`` table. A field of None means that the gateway's own setting applies."""

    name: str
    listeners: list[Address]
    password_file: Path | None = None
    check_passwords: bool | None = None
    certificate_user: str | None = None
    acl: list[Rule] | None = None

    @property
    def id(self) -> int:
        return zlib.crc32(self.name.encode()) + UNKNOWN_REALM + 1

    def has_other_users(self, passwords: Path) -> bool:
        """Return whether the realm's user names come from a source other than the gateway's password file."""
        return self.check_passwords is False or self.password_file not in (None, passwords)


@final
class Realms:
    allowed = (
        'tables with name and listeners (a list of "HOST:PORT" or "unix"), and optionally password_file, '
        "check_passwords, certificate_user and acl"
    )

    def parse(self, value: object) -> list[RealmRow]:
        if not isinstance(value, list):
            raise ValueError
        rows: list[RealmRow] = []
        for number, given in enumerate(value):
            row = self._one(given, f"[{number}]")
            if any(row.id == other.id for other in rows):
                raise RowError(f"[{number}].name", row.name, "a name that no other realm has")
            if any(set(row.listeners) & set(other.listeners) for other in rows):
                raise RowError(f"[{number}].listeners", given["listeners"], "listeners that are in no other realm")
            rows.append(row)
        return rows

    def _one(self, given: object, path: str) -> RealmRow:
        if not isinstance(given, dict) or not {"name", "listeners"} <= given.keys():
            raise ValueError
        for key in given.keys() - _KINDS.keys():
            raise RowError(f"{path}.{key}", "***", f"one of the keys {', '.join(_KINDS)}")
        values = {key: checked(f"{path}.{key}", _KINDS[key], value) for key, value in given.items()}
        row = RealmRow(**values)  # type: ignore[arg-type]
        if row.password_file is not None and row.check_passwords is False:
            raise RowError(f"{path}.check_passwords", False, "true, since the realm has a password file")
        return row

    def from_text(self, text: str) -> object:
        try:
            return tomllib.loads(f"rows = {text}")["rows"] if text.strip() else []
        except (ValueError, RecursionError):
            return text

    def show(self, value: object) -> str:
        assert isinstance(value, list)
        return "[" + ", ".join(self._show_one(row) for row in value) + "]"

    def _show_one(self, row: RealmRow) -> str:
        given = ((key, kind, getattr(row, key)) for key, kind in _KINDS.items())
        return "{ " + ", ".join(f"{key} = {kind.show(value)}" for key, kind, value in given if value is not None) + " }"


def stray_listener(rows: list[RealmRow], listeners: list[Address]) -> str:
    """Describe a realm's listener address that matches no listener. The intended listener would otherwise stay under
    the general rules.
    """
    for row in rows:
        for address in row.listeners:
            if address not in listeners:
                given = _KINDS["listeners"].show([address])[1:-1]
                return f"realm {quoted(row.name)}: {given}: expected a listener, written as in its own setting"
    return ""
