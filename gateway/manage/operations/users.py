"""Users, their roles, and bans."""

from contextlib import suppress
from typing import Final, NotRequired, TypedDict

from gateway.appliance.provisioning import setup_code
from gateway.broker.machines.known_sources import NO_LOGIN, is_not_added, stored_sources
from gateway.common.auth.passwords import Passwords, check_user
from gateway.common.auth.passwords import generate as generated
from gateway.common.auth.policy import ADMIN, STORED_VIEWER, VIEWER, Access, Ban, read_ban, stored_role
from gateway.common.auth.role_rules import password_fault, role_of_new_login
from gateway.common.auth.tokens import FILE as TOKENS
from gateway.common.auth.tokens import READ_ONLY, Tokens
from gateway.common.base.acl import ANONYMOUS, DEVICE, ROLES
from gateway.common.base.name_patterns import matches
from gateway.common.base.wording import first_few
from gateway.common.control import commands
from gateway.common.errors import NoAnswerError, NoBrokerError, RefusedError, UsageError
from gateway.common.messages import invalid
from gateway.common.problems.problem import argument
from gateway.common.status.process import Bans, FlappingBan
from gateway.manage.access.endpoint import endpoint
from gateway.manage.access.first_password import warning_of_lockout
from gateway.manage.gateway import Gateway
from gateway.manage.operation import operation
lazy from gateway.manage.machines.machine_rows import drop_former_login
lazy from gateway.manage.machines.source_lookup import machines_on_login, read_facts, renamed_to, require_no_plc
lazy from gateway.manage.operations import certificates

_NAMED_MAX: Final = 3
_TOKENS_NAMED_MAX: Final = 20


class UserRole(TypedDict):
    user: str
    role: str | None


class UserRow(UserRole):
    password: bool
    unrestricted: bool  # it has neither a role nor an ACL rule, so it may read and publish everything


class AddedUser(UserRole):
    added: bool  # False if only its password changed
    password: NotRequired[str]


class ClientEndpoint(TypedDict):
    host: str
    port: int
    tls: bool
    own_ca: bool  # the gateway's CA has issued its certificate


class RemovedUser(TypedDict):
    user: str
    removed: bool
    sessions: list[str] | None  # None if the broker is not running


@operation("GET", "/users", ADMIN)
def list_(gateway: Gateway) -> list[UserRow]:
    """List users and their roles. Users without a password authenticate by certificate."""
    names, access = _passwords(gateway).names(), Access(gateway.settings.access_file)
    users = dict.fromkeys([*names, *access.roles])
    acl, with_password = access.acl(gateway.settings.acl), set(names)
    return [
        {
            "user": name,
            "role": access.role_of(name) or None,
            "password": name in with_password,
            "unrestricted": acl is None or acl.of(name, "") is None,
        }
        for name in users
    ]


@operation("POST", "/users", ADMIN)
def add(
    gateway: Gateway, name: str, password: str = "", role: str | None = None, generate: bool = False, new: bool = False
) -> AddedUser:
    """Add a user or change the password. A new user is a device, unless `role` says otherwise, or the settings
    know the name from ACL rules or as a collector. "none" gives no role.
    A user who exists keeps its role, so another `role` is refused.

    With `generate`, the gateway creates the password and returns it once. Such a password is much cheaper to verify.
    An admin or operator needs a password of at least 8 characters. With `new`, a name that exists is refused.
    """
    if (login := login_of(gateway, name)) != name:
        raise UsageError(f"{name}: the source with the login {login} has this name: expected that login or a new name")
    access = Access(gateway.settings.access_file)
    if name not in Passwords(gateway.settings.passwords).names() and name not in access.roles:
        _require_no_plc(gateway, name)
        role = role or role_of_new_login(name, access, gateway.settings) or None
        added = _save_login(gateway, name, password, role, generate)
        if role == DEVICE:
            _tell_of_claimed_topics(gateway, name)
        return added
    if new:
        raise UsageError(f"{name}: a user with this name exists already")
    present = access.role_of(name) or "none"
    is_same_role = role == present or (role == STORED_VIEWER and present == VIEWER)
    if role and not is_same_role:
        raise UsageError(
            f"{name}: a user with this name exists already, with the role {present}; "
            f"to change that role: forebay user role {argument(name)} {argument(role)}"
        )
    return _save_login(gateway, name, password, None, generate)


def _require_no_plc(gateway: Gateway, name: str) -> None:
    if gateway.settings.input:
        require_no_plc(gateway, name)


@operation("GET", "/users/machines", ADMIN)
def machines(gateway: Gateway, name: str) -> list[str]:
    """Name the machines that share a device's login, and that its removal would cut off."""
    try:
        return machines_on_login(gateway, login_of(gateway, name))
    except NoAnswerError, RefusedError:  # that must not keep anybody from removing a user
        return []


def _tell_of_claimed_topics(gateway: Gateway, login: str) -> None:
    """Warn if other logins publish on topics that a new device owns by its name."""
    with suppress(NoAnswerError, RefusedError):  # the user is added in any case
        senders = [
            key
            for key, source in stored_sources(read_facts(gateway)["known"]).items()
            if key not in (login, NO_LOGIN) and not is_not_added(key) and not source.retired
            if any(login in topic.split("/")[:2] for topic in source.topics)
        ]
        if senders:
            gateway.warn(
                f"{login}: other machines ({first_few(sorted(senders), _NAMED_MAX)}) publish on {login}/# or "
                f"+/{login}/#. This login can read those topics, and may now own them: consider another name"
            )


@operation("POST", "/users/set", ADMIN)
def set_(gateway: Gateway, name: str, password: str = "", role: str | None = None, generate: bool = False) -> AddedUser:
    """Change the password or the role of a user who exists. Arguments are as for adding."""
    name = login_of(gateway, name)
    if all(row["user"] != name for row in list_.function(gateway)):
        raise UsageError(f"{name}: no such user")
    if password or generate:
        return _save_login(gateway, name, password, role, generate)
    if role is None:
        raise UsageError(f"{name}: expected a password or a role")
    return {"user": name, "added": False, "role": set_role.function(gateway, name, role)["role"]}


def _save_login(gateway: Gateway, name: str, password: str, role: str | None, generate: bool) -> AddedUser:
    """Store a password, and a role unless that is None."""
    if generate and password:
        raise UsageError("expected either a password or generate")
    passwords = _passwords(gateway)
    secret = generated() if generate else password.encode(errors="surrogateescape")
    check_user(name, secret)  # before anything is written
    _check_password(gateway, name, role, password or secret.decode())
    if role is not None:
        _set_role(gateway, name, role)  # first: a user without the role could do more
    with warning_of_lockout(gateway, [name]):
        added = passwords.add(name, secret)
    access = Access(gateway.settings.access_file)
    setup_code.end_if_spent(passwords, access)
    gateway.reload_users()
    result: AddedUser = {"user": name, "added": added, "role": access.role_of(name) or None}
    if generate:
        result["password"] = secret.decode()
    return result


@operation("GET", "/users/endpoint", ADMIN)
def address(gateway: Gateway) -> ClientEndpoint:
    """Return the address at which a client reaches this gateway, with TLS if there is such a listener."""
    found = endpoint(gateway, "", None)
    return {"host": found.host, "port": found.port, "tls": found.tls, "own_ca": bool(found.ca_pem)}


@operation("DELETE", "/users", ADMIN)
def remove(gateway: Gateway, name: str) -> RemovedUser:
    """Remove a user with all that allows it something, close its connections, and revoke its tokens and certificates.
    Return its persistent sessions, which keep their queues.
    """
    name = login_of(gateway, name)
    passwords, access = _passwords(gateway), Access(gateway.settings.access_file)
    _keep_an_admin(gateway, access, {name})
    _revoke_credentials(gateway, name)  # first: they would return with a new user of this name
    if name in passwords.names() or name not in access.roles:  # certificate users have no password
        passwords.remove(name)
    try:
        with access.change():
            access.set_role(name, "")
            access.removed.add(name)
            access.rules = [rule for rule in access.rules if not (rule.allow and rule.username == name)]
    finally:
        gateway.reload_users()  # the password is gone in any case
    drop_former_login(gateway, name)
    return {"user": name, "removed": True, "sessions": _persistent_sessions(gateway, name)}


@operation("POST", "/users/role", ADMIN)
def set_role(gateway: Gateway, name: str, role: str) -> UserRole:
    """Set the role of a password or certificate user; "none" removes it."""
    name = login_of(gateway, name)
    _check_password(gateway, name, role, "")
    _set_role(gateway, name, role)
    setup_code.end_if_spent(Passwords(gateway.settings.passwords), Access(gateway.settings.access_file))
    gateway.reload_users()
    return {"user": name, "role": None if role == "none" else role}


@operation("GET", "/bans", READ_ONLY, control="bans")
def bans(gateway: Gateway) -> Bans:
    """List the manual bans and the temporary flapping bans."""
    manual = [{ban.kind: ban.value} for ban in Access(gateway.settings.access_file).bans]
    return {"bans": manual, "flapping": _flapping(gateway)}


@operation("POST", "/bans", ADMIN)
def ban(gateway: Gateway, name: str = "", client_id: str = "", address: str = "") -> dict[str, str | bool]:
    """Ban one of a user, a client id and an address, and disconnect matching clients. A banned user also loses the
    web UI, the API and its tokens.
    """
    banned, access = _ban(login_of(gateway, name), client_id, address), Access(gateway.settings.access_file)
    if name:
        _keep_an_admin(gateway, access, {admin for admin in access.admins if matches(admin, banned.value)})
    with access.change():
        if banned not in access.bans:
            access.bans.append(banned)
    gateway.reload_users()
    return {banned.kind: banned.value, "banned": True}


@operation("DELETE", "/bans", ADMIN)
def unban(gateway: Gateway, name: str = "", client_id: str = "", address: str = "") -> dict[str, str | bool]:
    """Remove a manual or flapping ban."""
    banned, access = _ban(name, client_id, address), Access(gateway.settings.access_file)
    if banned not in access.bans:
        banned = _ban(login_of(gateway, name), client_id, address)
    lifted = any(row["client_id"] == client_id for row in _flapping(gateway))
    if lifted:
        gateway.ask(commands.unban, client_id=client_id)
    if banned in access.bans or not lifted:
        with access.change():
            if banned not in access.bans:
                raise UsageError(f"{banned.value}: expected a {banned.kind} in forebay user bans")
            access.bans.remove(banned)
    gateway.reload_users()
    return {banned.kind: banned.value, "banned": False}


def login_of(gateway: Gateway, name: str) -> str:
    """Return the login of the device that was renamed to ``name``, or else ``name``. An existing user comes first."""
    settings = gateway.settings
    if not name or name in Passwords(settings.passwords).names() or name in Access(settings.access_file).roles:
        return name
    source = renamed_to(gateway, name)
    if source is None or source["input"]:
        return name
    return source["login"] or name


def _passwords(gateway: Gateway) -> Passwords:
    passwords = Passwords(gateway.settings.passwords)
    for line in passwords.damage:
        gateway.warn(line)
    return passwords


def _check_password(gateway: Gateway, name: str, role: str | None, new_password: str) -> None:
    """Refuse a password that is too weak for the role. With None, the user keeps its role."""
    passwords, access = Passwords(gateway.settings.passwords), Access(gateway.settings.access_file)
    if fault := password_fault(name, role or access.role_of(name), new_password, passwords, access):
        raise UsageError(fault)


def _set_role(gateway: Gateway, name: str, role: str) -> None:
    access = Access(gateway.settings.access_file)
    custom = {rule.role for rule in gateway.settings.acl + access.rules if rule.role} - {ANONYMOUS}
    known = {*ROLES, ADMIN, VIEWER, "none", *custom}
    if role not in known and role != STORED_VIEWER:
        raise UsageError(invalid("role", role, f"one of {', '.join(sorted(known))}"))
    is_custom_admin = role == ADMIN and ADMIN in custom and name not in access.admins
    if role == ADMIN and name == setup_code.USER and not setup_code.is_needed(_passwords(gateway), access):
        raise UsageError(f"{name}: reserved for the setup code, which ends with the first admin: expected another name")
    if role != ADMIN:
        _keep_an_admin(gateway, access, {name})
    with access.change():
        access.set_role(name, "" if role == "none" or is_custom_admin else stored_role(role, custom))
        if is_custom_admin:
            access.roles[name] = role
    if is_custom_admin:
        gateway.warn(f"ACL rules define a role named {ADMIN}: {name} has that role and cannot manage the gateway")
    if role == VIEWER and VIEWER in custom:
        gateway.warn(
            f"ACL rules define a role named {VIEWER}: {name} has that role and cannot log in to the web UI; "
            f"for that, give it the role {STORED_VIEWER}"
        )


def _keep_an_admin(gateway: Gateway, access: Access, leaving: set[str]) -> None:
    """Refuse a remote change that leaves no admin who can log in."""
    if not gateway.caller.address:
        return
    admins = access.unbanned_admins() & set(Passwords(gateway.settings.passwords).names())
    if admins and admins <= leaving:
        who = f"{min(admins)} is the only admin" if len(admins) == 1 else "no admin would be left"
        raise RefusedError(f"{who}: add another one first")


def _revoke_credentials(gateway: Gateway, user: str) -> None:
    if certificates.count_valid(gateway, user):
        certificates.revoke.function(gateway, user)
    if names := Tokens(gateway.data_dir / TOKENS).revoke_all_of(user):
        gateway.warn(f"revoked the API tokens that {user} has made: {first_few(names, _TOKENS_NAMED_MAX)}")


def _persistent_sessions(gateway: Gateway, user: str) -> list[str] | None:
    """List the client ids of a user's persistent sessions; None if the broker is not running."""
    try:
        rows = gateway.ask(commands.sessions)
    except NoBrokerError:
        return None
    return sorted(row["client_id"] for row in rows if row["persistent"] and row.get("user") == user)


def _flapping(gateway: Gateway) -> list[FlappingBan]:
    try:
        return list(gateway.ask(commands.bans)["flapping"])
    except NoBrokerError:
        return []


def _ban(name: str, client_id: str, address: str) -> Ban:
    given = {"username": name, "client_id": client_id, "address": address}
    chosen = {kind: value for kind, value in given.items() if value}
    if len(chosen) != 1:
        raise UsageError("expected one of a user, --client-id and --address")
    try:
        return read_ban(chosen)
    except ValueError:
        raise UsageError(f"--address {address}: expected an address or network such as 10.0.0.0/24") from None
