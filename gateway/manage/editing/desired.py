"""A settings file as the desired state of a gateway: export it, and plan the changes that lead to it.

The file has the keys of forebay.toml, and ``access.rules`` and ``access.roles`` for those of ``forebay acl`` and
``forebay user role``.
"""

import dataclasses
import os
import re
import shlex
from collections.abc import Iterator
from operator import attrgetter
from typing import Any, Final, final

from gateway.appliance.provisioning import setup_code
from gateway.common.auth.passwords import Passwords, is_name
from gateway.common.auth.policy import ADMIN, VIEWER, Access, stored_role
from gateway.common.auth.role_rules import password_fault
from gateway.common.base.acl import ANONYMOUS, ROLES, Acl, Rule
from gateway.common.changes.differences import Difference as RecordedDifference
from gateway.common.errors import RefusedError, UsageError
from gateway.common.settings import sources
from gateway.common.settings.earlier_settings import rows_of
from gateway.common.settings.groups.board import defaults_of
from gateway.common.settings.kinds import FilePath, quoted
from gateway.common.settings.ports import MANAGEMENT_KEYS, MQTT_KEYS
from gateway.common.settings.row_kinds import Rows
from gateway.common.settings.rule_kinds import AclRules
from gateway.common.settings.table import EFFECTIVE_BY_PRESENCE, TABLE, Settings, flat, load, parsed
from gateway.common.system import container
from gateway.manage.editing import masked
from gateway.manage.editing.difference_lines import Difference, difference_lines
from gateway.manage.editing.overrides import OVERRIDDEN, from_secret_files, overridden
from gateway.manage.gateway import Gateway
from gateway.manage.toml_text import assignment, from_toml, inline, key_text, section

RULES: Final = "access.rules"
_NO_ROLE: Final = "none"
_MACHINE: Final = ("name", "data_dir", "password_file", "tls.cert", "tls.key", "import.mosquitto_db", "listeners.unix")
_SECRET_FILE: Final = re.compile(r"password_file|creds|webhook_file|key$")
_ACL: Final = AclRules()


def _explicit(gateway: Gateway) -> tuple[Settings, list[str]]:
    """Return the settings with their paths as written, and the names that the settings file has."""
    path = gateway.sources.config
    names = {} if path is None else dict(flat(sources.read(path), str(path)))
    settings = load(dataclasses.replace(gateway.sources, folder=None), shapes=gateway.settings.kept_shapes)
    return settings, [name for name in TABLE if name in names]


def _value(settings: Settings, name: str) -> Any:
    return getattr(settings, TABLE[name].field)


def _is_of_machine(settings: Settings, name: str) -> bool:
    """Tell whether a setting names this gateway, or its files or addresses, which another cannot take over."""
    if name in (*MQTT_KEYS, *MANAGEMENT_KEYS):
        return any(host not in ("0.0.0.0", "::") for host, _ in _value(settings, name))
    return name in _MACHINE


def _is_default(settings: Settings, name: str) -> bool:
    """Tell whether this gateway would work in the same way without a setting that its file has."""
    overlays = [*defaults_of(settings.on_board), *container.defaults(os.environ)]
    defaults = {key: parsed(where, key, value) for where, key, value in overlays}
    is_fitted = container.is_container(os.environ) and name in container.memory_shares(container.memory_limit())
    if is_fitted or name in EFFECTIVE_BY_PRESENCE:
        return False
    return bool(_value(settings, name) == defaults.get(name, _value(Settings(), name)))


def _masked_differences(name: str, old: Any, new: Any) -> list[str]:
    """Name the keys in which the rows of a list differ, although both show the same text there."""
    kind = TABLE[name].kind
    if not isinstance(kind, Rows) or not kind.unique:
        return []
    before, found = {getattr(row, kind.unique): row for row in old}, []
    for row in new:
        identity = getattr(row, kind.unique)
        for key_name, key in kind.keys.items() if identity in before else ():
            own, wanted = map(attrgetter(key.field or key_name), (before[identity], row))
            if own and wanted and own != wanted and key.kind.show(own) == key.kind.show(wanted):
                found.append(f"{name}.{key_text(identity)}.{key_name}")
    return found


def _exported_value(settings: Settings, name: str) -> Any:
    """Return a TOML value without its defaults. A key that overrides a kept shape stays, or that shape would return."""
    value, kept = from_toml(TABLE[name].kind.show(_value(settings, name))), settings.kept_shapes.get(name)
    if kept:
        for row, given in zip(value, rows_of(settings.destination_tables[name]), strict=True):
            row |= {key: given[key] for key in kept.get(row["name"], {}) if key in given and key not in row}
    return value


def _has_named_rows(name: str) -> bool:
    kind = TABLE[name].kind
    return isinstance(kind, Rows) and bool(kind.unique)


def exported(gateway: Gateway, with_machine: bool) -> str:
    """Return the settings that differ from their defaults, and the ACL rules and roles, as TOML without secrets."""
    settings, explicit = _explicit(gateway)
    public = {*explicit, *overridden(gateway.sources)} - from_secret_files()
    names = [name for name in TABLE if name in public and not _is_default(settings, name)]
    values = {name: _exported_value(settings, name) for name in names}
    own = [] if with_machine else [name for name in names if _is_of_machine(settings, name)]
    lists = list(filter(_has_named_rows, names))
    lines = ["# For forebay config diff and config apply. *** stands for the secret that a gateway already has."]
    lines += [assignment(name, values[name]) for name in names if name not in own and name not in lists]
    lines += _exported_access(gateway, Access(settings.access_file))
    lines += ["", "# The name, files and addresses of this machine:"] if own else []
    lines += [f"# {name} = {inline(values[name])}" for name in own]
    for name in lists:  # last, since each key below a section belongs to it
        for row in values[name]:
            lines += ["", *section(name, row)]
    return "\n".join(lines) + "\n"


def _exported_access(gateway: Gateway, access: Access) -> Iterator[str]:
    for line in access.damage:
        gateway.warn(line)
    if access.rules:
        yield assignment(RULES, from_toml(_ACL.show(access.rules)))
    for user in sorted(access.roles.keys() - {setup_code.USER}):
        if access.roles[user] == ADMIN:  # as opposed to a gateway's admin, who is stored as an operator
            gateway.warn(f"{user}: not exported, because its own role {ADMIN} would become that of a gateway's admin")
        else:
            yield f"access.roles.{inline(user)} = {inline(access.role_of(user))}"


@final
class SettingsPlan:
    """The difference between a gateway and a file, whose tables are ``wanted`` and whose name is ``where``.

    Raises SettingsError and UsageError for an invalid file.
    """

    def __init__(self, gateway: Gateway, wanted: dict[str, Any], where: str, prune: bool) -> None:
        self.settings: dict[str, Any] = {}  # TOML values to write; None removes a key
        self.roles: dict[str, str] = {}
        self.rules: list[Rule] | None = None
        self.differences: dict[str, Difference] = {}
        self._gateway, self._where = gateway, where
        self._missing: list[str] = []
        self._old, explicit = _explicit(gateway)
        self._access = Access(self._old.access_file)
        values = dict(flat({name: value for name, value in wanted.items() if name != "access"}, where))
        self._new = {name: self._take(name, value) for name, value in values.items()}
        for name in explicit if prune else ():
            if name not in values and not self._survives_pruning(name) and not _is_default(self._old, name):
                self.settings[name] = None
                self._differ(name, TABLE[name].kind.show(_value(self._old, name)), None)
        self._take_access(wanted.get("access", {}), prune)

    def _take(self, name: str, value: object) -> object:
        value = masked.unmasked(self._gateway, name, value, self._missing)
        old, show = _value(self._old, name), TABLE[name].kind.show
        new = parsed(self._where, name, self._old.completed(name, value))
        if new != old:
            self.settings[name] = value
            self._differ(name, show(old), show(new))
            if secrets := _masked_differences(name, old, new):
                self.differences[name]["secrets"] = secrets
        return new

    def _differ(self, name: str, old: str | None, new: str | None) -> None:
        self.differences[name] = {"gateway": old, "file": new}

    def _survives_pruning(self, name: str) -> bool:
        """Tell whether pruning spares a key: a secret, a file of secrets, or the way to reach the gateway."""
        kind, value = TABLE[name].kind, _value(self._old, name)
        if isinstance(kind, FilePath) and _SECRET_FILE.search(name):
            return True
        is_secret = isinstance(value, str) and masked.has_mask(kind.show(value))
        return is_secret or name in MANAGEMENT_KEYS or _is_of_machine(self._old, name)

    def _take_access(self, given: object, prune: bool) -> None:
        if not isinstance(given, dict) or given.keys() - {"rules", "roles"}:
            raise UsageError(f"{self._where}: access: expected a table with the keys rules and roles")
        try:
            rules = _ACL.parse(given.get("rules", [])) if prune or "rules" in given else self._access.rules
        except ValueError:
            raise UsageError(f"{self._where}: {RULES}: expected {_ACL.allowed_tables}") from None
        if set(rules) != set(self._access.rules):  # their order has no effect
            self.rules = rules
            self._differ(RULES, _ACL.show(self._access.rules), _ACL.show(rules))
        roles = given.get("roles", {})
        if not isinstance(roles, dict):
            raise UsageError(f"{self._where}: access.roles: expected a table of users and their roles")
        custom = {rule.role for rule in (*self._general(), *rules) if rule.role} - {ANONYMOUS}
        known = sorted({*ROLES, ADMIN, VIEWER, _NO_ROLE, *custom})
        passwords = Passwords(self._old.passwords)
        for user, role in roles.items():
            name, old = f"access.roles.{quoted(user)}", self._access.role_of(user) or _NO_ROLE
            if role == old:
                continue
            if not is_name(user) or user == setup_code.USER:
                raise UsageError(f"{self._where}: {name}: expected a user name")
            if role not in known:
                raise UsageError(f"{self._where}: {name}: expected one of {', '.join(known)}; quote a name with dots")
            if role == ADMIN and ADMIN in custom:
                raise UsageError(f"{self._where}: {name}: ACL rules define a role named {ADMIN}: use forebay user role")
            if fault := password_fault(user, role, "", passwords, self._access):
                raise UsageError(f"{self._where}: access.roles: {fault}")
            self.roles[user] = "" if role == _NO_ROLE else stored_role(role, custom)
            self._differ(name, quoted(old), quoted(role))

    def _general(self) -> list[Rule]:
        """Return the ``acl`` setting after the change."""
        return _ACL.parse(self.settings["acl"] or []) if "acl" in self.settings else self._old.acl

    def remote_clients(self) -> list[list[str]]:
        """List each address and client id with which the file's uplinks would connect, unless the id is generated."""
        rows: Any = self._new.get("uplink", ())
        return [[f"{at.host}:{at.port}", row.client_id] for row in rows if row.client_id for at in row.addresses]

    def check(self) -> None:
        """Raise RefusedError if the changes cannot be made. The settings are validated when they are saved."""
        if self._missing:
            raise RefusedError(masked.complaint(self._missing))
        if fixed := [name for name in overridden(self._gateway.sources) if self.settings.get(name) is not None]:
            raise RefusedError(f"{', '.join(sorted(fixed))}: {OVERRIDDEN}")
        if self._access.damage and (self.roles or self.rules is not None):
            raise RefusedError(f"{self._access.damage[0]}: fix this first")
        users = {user for user in Passwords(self._old.passwords).names() if not self._access.is_user_banned(user)}
        admins = {user for user in users if self.roles.get(user, ADMIN * (user in self._access.admins)) == ADMIN}
        if self._gateway.caller.address and self._access.admins & users and not admins:
            raise RefusedError("access.roles: no admin with a password would be left; nothing was changed")

    def warnings(self) -> Iterator[str]:
        """Describe the access that the changes grant without naming it, and the collectors that cannot log in."""
        access = self._access
        roles = {user: role for user, role in (access.roles | self.roles).items() if role}
        old = Acl(self._old.acl, access.rules, access.roles)
        new = Acl(self._general(), access.rules if self.rules is None else self.rules, roles)
        for user in Passwords(self._old.passwords).names():
            if old.of(user, "") is not None and new.of(user, "") is None:
                yield f"{user} is left without a role or rule, and may then publish and read everything"
        for user in sorted(access.removed & roles.keys()):
            yield f"{user} was removed from this gateway; with a role, its certificate is accepted again"
        users = Passwords(self._old.passwords).names()
        collectors: Any = self._new.get("collector", ())
        for name in [rule.name for rule in collectors if rule.name not in users]:
            add = shlex.join(["forebay", "user", "add", name])
            yield f"the collector {name} cannot log in with a password, because this gateway has no such user: {add}"

    def access_differences(self) -> Iterator[RecordedDifference]:
        """Describe the changes of roles and rules for the record of the change."""
        for name, sides in self.differences.items():
            old, new = sides["gateway"], sides["file"]
            if name == RULES:
                for line in difference_lines({name: sides}):
                    yield RecordedDifference(path=[name], before=None, after=None, text=line)
            elif name.startswith("access."):
                yield RecordedDifference(path=[name], before=old, after=new, text=f"{name}: from {old} to {new}")

    def write_access(self) -> None:
        if self.roles or self.rules is not None:
            with self._access.change():
                self._access.rules = self._access.rules if self.rules is None else self.rules
                for user, role in self.roles.items():
                    self._access.set_role(user, role)
            self._gateway.reload_users()
