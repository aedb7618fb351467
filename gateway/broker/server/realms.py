"""Build the users and ACLs of the gateway and of its realms from the settings and the user files."""

from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final, final

from gateway.broker.machines.owners import owners_of
from gateway.broker.net.admission import Logins
from gateway.broker.net.binding import is_loopback
from gateway.common.auth.passwords import Passwords
from gateway.common.auth.policy import HEALTH_ID, Access
from gateway.common.base.acl import DEVICE, Realm
from gateway.common.base.identity import UNVERIFIED, Users
from gateway.common.base.limits import Collector, Limits, is_client_id_enough
from gateway.common.settings.earlier_settings import rows_of
from gateway.common.settings.ports import ports_of
from gateway.common.settings.realm_kinds import UNIX_SOCKET, RealmRow
from gateway.common.settings.table import Settings

REALMS_KEY: Final = "realms.own_users"  # in the store: the ids of the realms that have had a password file of their own
FORMER_REALMS_MAX: Final = 100


@final
class UserFiles:
    """The password files and the access file. Reading raises AuthError and AccessError."""

    def __init__(self, settings: Settings, matches: Callable[[str, bytes], bool]) -> None:
        self.passwords = Passwords(settings.passwords, matches)
        self.access = Access(settings.access_file)
        self._realms = settings.realm  # they change only with a restart
        paths = {row.password_file for row in self._realms if row.password_file not in (None, settings.passwords)}
        self._others = {path: Passwords(path, matches) for path in paths if path is not None}
        self._former_realms: list[int] = []

    def recall_realms(self, meta: Mapping[str, int | str]) -> dict[str, int | str]:
        """Find the removed realms that had users of their own, and return the rows to store for the next start."""
        stored = [int(word) for word in str(meta.get(REALMS_KEY, "")).split() if word.isdecimal()]
        present = {row.id for row in self._realms}
        self._former_realms = [realm for realm in stored if realm not in present][-FORMER_REALMS_MAX:]
        with_own_users = [*self._former_realms, *(row.id for row in self._realms if row.password_file in self._others)]
        return {} if with_own_users == stored else {REALMS_KEY: " ".join(map(str, with_own_users))}

    def reread(self) -> None:
        """Reload all user files or none, because a new user loaded without its role would be unrestricted."""
        files = [self.passwords, *self._others.values()]
        contents = [file.read() for file in files]
        self.access.reload()
        for file, content in zip(files, contents, strict=True):
            file.adopt(content)

    def damage(self) -> list[str]:
        missing = [f"{path}: this realm's password file is missing" for path in self._others if not path.exists()]
        others = [line for file in self._others.values() for line in file.damage]
        return self.passwords.damage + self.access.damage + others + missing

    def fill(self, limits: Limits, settings: Settings) -> None:
        """Set the users, ACL and realms of ``limits``."""
        limits.acl = self.access.acl(settings.acl)
        limits.users = self._users(settings, self.passwords)
        limits.owners = owners_of(settings, set(self.passwords.names()), self.access.roles)
        users = {path: self._users(settings, file) for path, file in self._others.items()}
        limits.realms = {row.id: self._realm(row, settings, limits.users, users) for row in self._realms}
        limits.former_users = dict.fromkeys(self._former_realms, _without_passwords(limits.users))
        limits.declared = [
            collector._replace(keep_queue=False) if _may_be_anonymous(collector, limits, settings) else collector
            for collector in limits.declared
        ]

    def logins(self, settings: Settings) -> dict[int, Logins]:
        """Return how each realm authenticates."""
        found = {}
        for row in self._realms:
            file = self.passwords if settings.passwords.exists() and row.check_passwords is not False else None
            if row.password_file in self._others:
                file = self._others[row.password_file]
            mode = row.certificate_user or settings.tls_certificate_user
            found[row.id] = Logins(None, mode) if file is None else Logins(file.verify, mode, file.verify_at_once)
        return found

    def _realm(self, row: RealmRow, settings: Settings, own: Users, others: dict[Path, Users]) -> Realm:
        rules = settings.acl if row.acl is None else row.acl
        realm = Realm(others[row.password_file] if row.password_file in others else own, self.access.acl(rules))
        realm.trusts_names = row.check_passwords is False
        realm.foreign_users = row.has_other_users(self.passwords.path)
        realm.is_on_network = any(address != UNIX_SOCKET and not is_loopback(address[0]) for address in row.listeners)
        realm.foreign_acl = self.access.acl_for_others(rules)
        return realm

    def _users(self, settings: Settings, file: Passwords) -> Users:
        """Describe the users of one password file for the core. Only the gateway's own file has devices, inputs and
        outputs.
        """
        users, names, is_own = Users(), set(file.names()), file is self.passwords
        users.passwords = names if not is_own or settings.passwords.exists() else None
        modes = {settings.tls_certificate_user, *(row.certificate_user or "off" for row in self._realms)}
        users.certificates = settings.tls_client_ca is not None and modes != {"off"}
        users.removed = self.access.removed - names - set(self.passwords.names())
        users.devices = {user for user, role in self.access.roles.items() if role == DEVICE and is_own}
        collectors = [row for row in settings.collector if row.client_id and row.name in self.passwords.names()]
        # Client id patterns that only one user may use; "" = no user of this file.
        users.reserved = {row.client_id: row.name if is_own else "" for row in collectors}
        users.reserved |= {HEALTH_ID: "", f"{HEALTH_ID}-publisher": ""}
        users.inputs = {row.user_name: row.topic for row in settings.input if is_own}
        users.outputs = {row.client_id for row in settings.output if is_own}
        users.reserved |= {name: name for name in (*users.inputs, *users.outputs)}
        return users


def _without_passwords(own: Users) -> Users:
    """Describe a password file that is gone. Its sessions then stay closed to the gateway's users of the same names."""
    users = Users()
    users.passwords, users.certificates, users.removed = set(), own.certificates, own.removed
    return users


def _may_be_anonymous(collector: Collector, limits: Limits, settings: Settings) -> bool:
    """Tell whether a kept queue, which admits only its user, could lock out a collector that connects without a login.

    An owner who writes ``keep_queue`` into the row accepts that.
    """
    if is_client_id_enough(limits) or limits.users.proof_for(collector.user) != UNVERIFIED:
        return False
    rows = rows_of(settings.destination_tables.get("collector"))
    is_chosen = any(row["name"] == collector.user and "keep_queue" in row for row in rows)
    return not is_chosen and _admits_anonymous(settings)


def _admits_anonymous(settings: Settings) -> bool:
    if settings.allow_anonymous == "true" or settings.listeners_anonymous:
        return True
    hosts = [port.host for port in ports_of(settings) if not port.is_management]
    has_local = settings.listeners_unix is not None or any(map(is_loopback, hosts))
    return settings.allow_anonymous == "auto" and has_local
