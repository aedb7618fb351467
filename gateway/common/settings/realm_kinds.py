"""The setting type of a ``[[realm]]``: listeners with their own users or ACL rules."""

import dataclasses
import json
import re
import zlib
from collections.abc import Mapping
from pathlib import Path
from typing import Final, final

from gateway.common.base.acl import UNKNOWN_REALM, Rule
from gateway.common.settings.entry import RowError
from gateway.common.settings.kinds import Address, Addresses, Boolean, Choice, FilePath, ValueKind, quoted
from gateway.common.settings.row_kinds import Rows, Unset, keys_of, parse_table, row_key
from gateway.common.settings.rule_kinds import AclRules
from gateway.common.settings.uplink_kinds import Text

UNIX_SOCKET: Final[Address] = ("unix", 0)
CERTIFICATE_USER: Final = Choice("cn", "san", "off")


@final
class _Listeners(ValueKind):
    allowed = 'a list of listeners, each "HOST:PORT" or "unix"'

    def parse(self, value: object) -> list[Address]:
        if not isinstance(value, list) or not value:
            raise ValueError
        return [UNIX_SOCKET if item == "unix" else Addresses().parse([item])[0] for item in value]

    def show(self, value: object) -> str:
        assert isinstance(value, list)
        return (
            "["
            + ", ".join('"unix"' if address == UNIX_SOCKET else Addresses().show([address])[1:-1] for address in value)
            + "]"
        )


@final
@dataclasses.dataclass(frozen=True, slots=True)
class RealmRow:
    """One ``[[realm]]`` table. A field of None means that the gateway's own setting applies."""

    name: str = row_key(Text("a name of letters, digits and . _ -", re.compile(r"[A-Za-z0-9._-]{1,64}")))
    listeners: list[Address] = row_key(_Listeners())  # noqa: RUF009
    password_file: Path | None = row_key(FilePath(required=True), Unset())  # noqa: RUF009
    check_passwords: bool | None = row_key(Boolean(), Unset())
    certificate_user: str | None = row_key(CERTIFICATE_USER, Unset())
    acl: list[Rule] | None = row_key(AclRules(), Unset())  # noqa: RUF009

    @property
    def id(self) -> int:
        return zlib.crc32(self.name.encode()) + UNKNOWN_REALM + 1

    def has_other_users(self, passwords: Path) -> bool:
        """Return whether the realm's user names come from a source other than the gateway's password file."""
        return self.check_passwords is False or self.password_file not in (None, passwords)


@final
class Realms(Rows[RealmRow]):
    allowed = (
        'tables with name and listeners (a list of "HOST:PORT" or "unix"), and optionally password_file, '
        "check_passwords, certificate_user and acl"
    )
    keys = keys_of(RealmRow)

    def row(self, given: Mapping[str, object], at: str) -> RealmRow:
        row = parse_table(RealmRow, self.keys, given, at)
        if row.password_file is not None and row.check_passwords is False:
            raise RowError(f"{at}.check_passwords", False, "true, since the realm has a password file")
        return row

    def check_pair(self, earlier: RealmRow, row: RealmRow, at: str) -> None:
        if row.id == earlier.id:
            raise RowError(f"{at}.name", row.name, "a name that no other realm has")
        if set(row.listeners) & set(earlier.listeners):
            given = json.loads(_Listeners().show(row.listeners))
            raise RowError(f"{at}.listeners", given, "listeners that are in no other realm")


def stray_listener(rows: list[RealmRow], listeners: list[Address]) -> str:
    """Describe a realm's listener address that matches no listener. The intended listener would otherwise stay under
    the general rules.
    """
    for row in rows:
        for address in row.listeners:
            if address not in listeners:
                given = _Listeners().show([address])[1:-1]
                return f"realm {quoted(row.name)}: {given}: expected a listener, written as in its own setting"
    return ""
