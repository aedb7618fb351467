"""Roles, per-user and per-client ACL rules, and bans.

They share one TOML file next to the password file, which ``forebay user`` and ``forebay acl`` edit at run time.
"""

import ipaddress
from collections.abc import Callable, Container, Iterable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final, NamedTuple, final

from gateway.common.base.acl import ANONYMOUS, OPERATOR, READ, VIEW_ONLY, WRITE, Acl, Rule, is_sender_rule
from gateway.common.base.name_patterns import matches
from gateway.common.errors import os_errors_as
from gateway.common.settings import earlier_toml
from gateway.common.settings.kinds import quoted
from gateway.common.settings.rule_kinds import AclRules
from gateway.common.util import toml_file
from gateway.common.util.files import locked, replace
from gateway.common.util.text import TextError

HEALTH_ID: Final = "forebay-health"  # client ID prefix of the health check
HEALTH_TOPIC: Final = "$forebay/health"
ADMIN: Final = "admin"  # an operator who may also manage users, keys, backups and updates
VIEWER: Final = "viewer"  # may look at the web UI and read topics, and can change nothing
ADDRESS: Final = "address"
CLIENT_ID: Final = "client_id"
USERNAME: Final = "username"
_KINDS: Final = (ADDRESS, CLIENT_ID, USERNAME)
_RULES: Final = AclRules()
_HEALTH: Final = Rule(True, READ | WRITE, HEALTH_TOPIC, client_id=f"{HEALTH_ID}*")
# A removed user is stored as a deny rule for this role, which nobody has.
_REMOVED: Final = "removed-user"
# An admin is stored likewise, as an operator with a marker row. So a role that the owner named
# "admin" in ACL rules grants no management rights.
_ADMIN: Final = "gateway-admin"
# A viewer is stored under a role of its own, with a marker row that denies publishing. So a role that the owner named
# "viewer" in ACL rules opens no page.
STORED_VIEWER: Final = VIEW_ONLY
_VIEWER_READS: Final = Rule(True, READ, "#", role=STORED_VIEWER)
_VIEWER_WRITES: Final = Rule(False, WRITE, "#", role=STORED_VIEWER)
_HEAD: Final = "# Written by forebay user and forebay acl. After a manual edit, send the broker SIGHUP.\n"


class AccessError(Exception):
    """An operation on the access file failed."""


class Ban(NamedTuple):
    """An address or network, or a pattern with * and ? for client ids or user names."""

    kind: str
    value: str


@final
class Access:
    """The parsed access file. ``damage`` has one message per invalid row; the other rows apply."""

    def __init__(self, path: Path) -> None:
        """Load the access file. A missing file counts as empty; an unreadable one raises AccessError."""
        self.path = path
        self.damage: list[str] = []
        self.roles: dict[str, str] = {}
        self.rules: list[Rule] = []
        self.bans: list[Ban] = []
        self.removed: set[str] = set()  # users whose certificates and sessions no longer carry rights
        self.admins: set[str] = set()  # their entry in ``roles`` is OPERATOR
        self.reload()

    def reload(self) -> None:
        """Read the file again. Raises AccessError and keeps everything as it was."""
        table, damage = self._read(), []
        rows: dict[str, list[Any]] = {}
        for name in ("rules", "bans"):
            given = table.get(name, [])
            rows[name] = given if isinstance(given, list) else []
            if not isinstance(given, list):
                damage.append(f"{self.path}: {name}: expected a list of tables; section ignored")
        given_roles = table.get("roles", {})
        if not isinstance(given_roles, dict):
            damage.append(f"{self.path}: roles: expected a table of users and their roles; section ignored")
            given_roles = {}
        damage += [f"{self.path}: {name}: unknown key" for name in table.keys() - {"roles", "rules", "bans"}]
        rules = list(self._good("rules", rows["rules"], _RULES.parse_rule, _RULES.allowed, damage))
        self.roles = {user: role if isinstance(role, str) else "" for user, role in given_roles.items()}
        self.rules = [
            rule for rule in rules if not any(rule == _marker(rule.username, marker) for marker in (_REMOVED, _ADMIN))
        ]
        self.rules = [rule for rule in self.rules if rule != _VIEWER_WRITES]
        self.removed = _marked(rules, _REMOVED) - self.roles.keys()
        # An earlier release has left these, which would allow a new device of that name to be a hub.
        self.rules = [rule for rule in self.rules if not (is_sender_rule(rule) and rule.username in self.removed)]
        self.admins = {user for user in _marked(rules, _ADMIN) if self.roles.get(user) == OPERATOR}
        self.bans = list(self._good("bans", rows["bans"], read_ban, f"a table with one of {', '.join(_KINDS)}", damage))
        self.damage = damage

    def role_of(self, user: str) -> str:
        """Return the user's role for display; "" for none. Use ``admins`` for authorization."""
        role = self.roles.get(user, "")
        return ADMIN if user in self.admins else VIEWER if role == STORED_VIEWER else role

    def set_role(self, user: str, role: str) -> None:
        """Give a user a role, ADMIN or one from ``stored_role``; "" removes it. Call within ``change``."""
        self.roles.pop(user, None)
        self.admins.discard(user)
        self.removed.discard(user)
        if role == ADMIN:
            self.admins.add(user)
        if role:
            self.roles[user] = OPERATOR if role == ADMIN else role

    def add_rules(self, rules: Iterable[Rule]) -> None:
        """Add the rules that are new. Call within ``change``."""
        self.rules = list(dict.fromkeys([*self.rules, *rules]))

    def acl(self, general: Sequence[Rule]) -> Acl | None:
        """Combine these rules with those of the settings. None if there are none, which allows everything."""
        if not general and not self.rules and not self.roles:
            return None
        of_viewers = [_VIEWER_READS, _VIEWER_WRITES] if STORED_VIEWER in self.roles.values() else []
        return Acl(list(general), [*self.rules, *of_viewers, _HEALTH], dict(self.roles))

    def acl_for_others(self, general: Sequence[Rule]) -> Acl | None:
        """Like ``acl``, for user names that are not from the gateway's password file: they get no role, and no
        permission granted to a local user.
        """
        rules = [rule for rule in self.rules if not rule.allow or _is_for_strangers(rule)]
        return Acl(list(general), [*rules, _HEALTH], {}) if general or rules else None

    def banned(self, host: str, client_id: str, username: str) -> Ban | None:
        """Return the ban that matches a client. Pass "" for unknown or absent values."""
        for ban in self.bans:
            if ban.kind == ADDRESS:
                if host and _within(host, ban.value):
                    return ban
            elif ban.kind == CLIENT_ID:
                if client_id and matches(client_id, ban.value):
                    return ban
            elif username and matches(username, ban.value):
                return ban
        return None

    def is_user_banned(self, user: str) -> bool:
        return self.banned("", "", user) is not None

    def unbanned_admins(self) -> set[str]:
        return {user for user in self.admins if not self.is_user_banned(user)}

    @contextmanager
    def change(self) -> Iterator[None]:
        """Save the changes that the ``with`` block makes to ``roles``, ``rules``, ``bans`` and ``removed``. Raises
        AccessError.
        """
        with os_errors_as(AccessError, f"{self.path}: cannot be written"), locked(self.path):
            self.reload()
            if self.damage:
                raise AccessError(f"{self.damage[0]}: fix this first, because the command rewrites the file")
            yield
            replace(self.path, self._text().encode())

    def _read(self) -> dict[str, Any]:
        try:
            return toml_file.load(earlier_toml.brought_forward(self.path.read_bytes()))
        except FileNotFoundError:
            return {}
        except OSError as error:
            raise AccessError(f"{self.path}: cannot be read: {error.strerror}") from None
        except TextError as error:
            raise AccessError(f"{self.path}: {error}") from None

    def _good(
        self, name: str, rows: list[Any], read: Callable[[object], Any], allowed: str, damage: list[str]
    ) -> Iterator[Any]:
        for number, row in enumerate(rows, 1):
            try:
                yield read(row)
            except ValueError:
                if name == "rules" and isinstance(row, dict) and ("deny" in row or "allow" not in row):
                    # Skipping a denial would grant access.
                    raise AccessError(f"{self.path}: rules: row {number}: expected {allowed}") from None
                damage.append(f"{self.path}: {name}: row {number}: expected {allowed}; row ignored")

    def _text(self) -> str:
        lines = [_HEAD]
        rules = [*self.rules, *(_marker(user, _REMOVED) for user in sorted(self.removed))]
        rules += [_marker(user, _ADMIN) for user in sorted(self.admins) if self.roles.get(user) == OPERATOR]
        if STORED_VIEWER in self.roles.values():
            rules.append(_VIEWER_WRITES)
        lines += ["rules = [", *(f"  {_RULES.show_one(rule)}," for rule in rules), "]"]
        lines += ["bans = [", *(f"  {{ {ban.kind} = {quoted(ban.value)} }}," for ban in self.bans), "]"]
        lines += ["", "[roles]", *(f"{quoted(user)} = {quoted(role)}" for user, role in sorted(self.roles.items()))]
        return "\n".join(lines) + "\n"


def stored_role(role: str, custom: Container[str]) -> str:
    """Return the name under which a role is stored. ``custom`` has the roles that the owner's ACL rules define."""
    return STORED_VIEWER if role == VIEWER and VIEWER not in custom else role


def _is_for_strangers(rule: Rule) -> bool:
    """Tell whether a rule selects clients that are no users of the gateway."""
    return rule.username == ANONYMOUS or (not rule.username and rule.role in ("", ANONYMOUS))


def _marker(user: str, role: str) -> Rule:
    """Return the rule that marks a user: it denies everything, but only under a role that nobody has."""
    return Rule(False, READ | WRITE, "#", user, role=role)


def _marked(rules: list[Rule], role: str) -> set[str]:
    return {rule.username for rule in rules if rule == _marker(rule.username, role)}


def read_ban(row: object) -> Ban:
    """Parse a ban from its TOML table. Raises ValueError."""
    if not isinstance(row, dict) or len(row) != 1:
        raise ValueError
    kind, value = next(iter(row.items()))
    if kind not in _KINDS or not isinstance(value, str) or not value:
        raise ValueError
    if kind == ADDRESS:
        network = ipaddress.ip_network(value, strict=False)
        return Ban(kind, str(network.network_address if network.num_addresses == 1 else network))
    return Ban(kind, value)


def _within(host: str, network: str) -> bool:
    try:
        address = ipaddress.ip_address(host.partition("%")[0])
    except ValueError:  # a Unix socket peer
        return False
    if isinstance(address, ipaddress.IPv6Address) and address.ipv4_mapped is not None:
        address = address.ipv4_mapped
    return address in ipaddress.ip_network(network)
