"""Replace a mosquitto: take over its settings, users, certificates and database."""

import contextlib
import hashlib
import os
import tempfile
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, BinaryIO, Final

from gateway.broker.imports import mosquitto_db
from gateway.broker.imports.table import ImportFileError
from gateway.common.auth.passwords import Passwords
from gateway.common.auth.policy import Access
from gateway.common.auth.tokens import ADMIN
from gateway.common.base.name_patterns import matches
from gateway.common.base.wording import first_few
from gateway.common.control import commands
from gateway.common.errors import RefusedError, UsageError, reraised
from gateway.common.installation import privileged
from gateway.common.settings import file
from gateway.common.settings.kinds import Addresses
from gateway.common.settings.lock import settings_lock
from gateway.common.settings.ports import MQTT_KEYS, Port
from gateway.common.settings.sources import parse
from gateway.common.settings.table import TABLE, Settings
from gateway.common.system import container
from gateway.common.util.files import locked, replace
from gateway.manage.access.first_password import warning_of_lockout
from gateway.manage.editing.overrides import OVERRIDDEN, overridden
from gateway.manage.editing.settings_edit import UPLOADS, Saved, is_active, save
from gateway.manage.gateway import Gateway
from gateway.manage.imports import archive
from gateway.manage.imports.archive import DATABASE
from gateway.manage.operation import operation
lazy from gateway.broker.imports.mosquitto_state import sessions_of  # these load the core
lazy from gateway.broker.server.state_import import require_room

_LISTENERS: Final = (*MQTT_KEYS, "listeners.unix", "listeners.anonymous", "allow_anonymous")
_CLIENT_TLS: Final = ("tls.client_ca", "tls.crl", "tls.certificate_user", "tls.optional_client_certificate")
_ANY_HOST: Final = ("0.0.0.0", "::")


class ImportResult(Saved):
    users: list[str]
    database: str | None  # a summary of its content


@operation("PUT", "/import/mosquitto", ADMIN, slow=True, upload_bytes_max=archive.BYTES_MAX, edits=True)
def mosquitto(gateway: Gateway, upload: BinaryIO, keep_users: bool = False, dry_run: bool = False) -> ImportResult:
    """Apply an archive from `forebay config import mosquitto`, all of it or nothing, and restart the gateway.

    With `keep_users`, users that the gateway already knows are left out instead of refused.
    """
    spare = container.spare_memory()
    try:
        mosquitto_db.require_memory(upload.seek(0, os.SEEK_END), spare)
    except ImportFileError as error:
        raise RefusedError(f"mosquitto.db: {error}; nothing was changed") from None
    with reraised(ImportFileError, as_=UsageError):
        values, files = archive.read(upload)
    path = gateway.settings_file
    with settings_lock(path):
        old, before = gateway.settings, file.read(path)
        gateway.ask(commands.status)  # a broker that cannot start must be repaired first
        hashes = _new_users(gateway, files.get(values.pop("password_file", ""), b""), keep_users)
        with _stored(gateway, values, files, keep=not dry_run) as stored:
            changes = _changes(old, stored, parse(before.encode(), str(path)))
            text = file.planned(path, changes)
            new = file.check(path, text, gateway.sources)
            given = overridden(gateway.sources) & changes.keys()
            if fixed := sorted(name for name in given if not is_active(new, name, changes[name])):
                raise RefusedError(f"{', '.join(fixed)}: {OVERRIDDEN}, and differs from mosquitto; nothing was changed")
            content = _check_database(gateway, new, files[values[DATABASE]], spare) if values.get(DATABASE) else None
            _warn_of_lost_access(gateway, old, new, hashes)
            # Settings first: without their ACL, the users would be unrestricted. No reload, because the old listeners
            # would get the new rules, and an uplink would queue messages before its own are imported.
            passwords = Passwords(old.passwords)
            gateway.draft.lasting.append("Imported users, files, sessions and messages stay.")
            with warning_of_lockout(gateway, hashes):
                result = save(gateway, text, dry_run, also=lambda: passwords.put(hashes), reload=False)
    if not dry_run:
        _restart(gateway)
    return {**result, "users": sorted(hashes), "database": content}


def _restart(gateway: Gateway) -> None:
    try:
        privileged.restart()  # it also moves systemd's sockets
    except privileged.PrivilegedError:
        gateway.ask(commands.restart)


def _new_users(gateway: Gateway, content: bytes, keep_users: bool) -> dict[str, str]:
    """Return the hashes to add. An imported user must neither replace a local one nor inherit its permissions."""
    with tempfile.TemporaryDirectory() as folder:
        (Path(folder) / "passwd").write_bytes(content)
        given, damage = Passwords(Path(folder) / "passwd").read()
    if damage:
        raise UsageError(f"password_file: {damage[0].partition(': ')[2]}; nothing was changed")
    own, _ = Passwords(gateway.settings.passwords).read()
    access = Access(gateway.settings.access_file)
    granted = [rule.username or "*" for rule in access.rules if rule.allow and not rule.role]
    known = [
        name
        for name, hashed in given.items()
        if own.get(name) != hashed
        and (name in own or name in access.roles or any(matches(name, pattern) for pattern in granted))
    ]
    names = first_few(known, 10)
    if known and not keep_users:
        raise RefusedError(
            f"the gateway already has a password, role or ACL rule for these users of mosquitto: {names}. Remove them "
            "from the gateway, or use --keep-users to import only the others; nothing was changed"
        )
    if known:
        gateway.warn(f"not imported, so mosquitto's password does not work for: {names}")
    return {name: hashed for name, hashed in given.items() if name not in known}


@contextlib.contextmanager
def _stored(
    gateway: Gateway, values: Mapping[str, Any], files: Mapping[str, bytes], keep: bool
) -> Iterator[dict[str, Any]]:
    """Store the files, and yield the settings with their paths. The names depend on the content, so that no file in use
    is replaced. The new files are deleted if the block fails.
    """
    folder, created = gateway.data_dir.absolute() / UPLOADS, list[Path]()
    had_folder = folder.exists()

    def store(name: str) -> str:
        digest = hashlib.sha256(files[name]).hexdigest()
        path = folder / f"import-{digest[:12]}-{name.partition('-')[2] or name}"
        created.extend(() if path.exists() else (path, path.with_name(f"{path.name}.new")))
        if not path.exists() or (keep and name == values.get(DATABASE) and _digest(path) != digest):  # a damaged copy
            with locked(path):
                replace(path, files[name])
        return str(path)

    try:
        yield archive.with_files(values, store)
    except BaseException:
        keep = False
        raise
    finally:
        for path in () if keep else created:
            path.unlink(missing_ok=True)
        if not keep and not had_folder:
            with contextlib.suppress(OSError):
                folder.rmdir()


def _digest(path: Path) -> str:
    with path.open("rb") as source:
        return hashlib.file_digest(source, "sha256").hexdigest()


def _changes(old: Settings, values: dict[str, Any], present: Mapping[str, Any]) -> dict[str, Any]:
    """Return the changes to the settings file, whose tables are ``present``. The MQTT listeners become mosquitto's,
    because any other would admit its users in a way that mosquitto did not.
    """
    for name in ("acl", "realm"):
        if getattr(old, name) and getattr(old, name) != TABLE[name].kind.parse(values.get(name, [])):
            raise RefusedError(
                f"the gateway has its own {name} setting, which cannot be merged safely with mosquitto's rules: "
                f"run forebay config unset {name} first; nothing was changed"
            )
    changes = dict.fromkeys((*_LISTENERS, *(_CLIENT_TLS if "tls.cert" in values else ()))) | values
    if harmless := _harmless_tls_listeners(old, values):
        changes["listeners.tls"] = harmless
    if "uplink" in values:
        own = [row for row in present.get("uplink", []) if row not in values["uplink"]]
        for name in {row["name"] for row in own} & {row["name"] for row in values["uplink"]}:
            raise RefusedError(f"the gateway already has an uplink named {name}: remove it first; nothing was changed")
        changes["uplink"] = own + values["uplink"]
    return changes


def _harmless_tls_listeners(old: Settings, values: Mapping[str, Any]) -> list[str]:
    """List the gateway's TLS listeners that only add encryption to a plain listener of mosquitto's. Remote commands
    such as ``forebay sub`` need one.
    """
    if "tls.cert" in values or "realm" in values:
        return []
    theirs = [Port(key, *address) for key in MQTT_KEYS for address in Addresses().parse(values.get(key, []))]
    own = [Port("listeners.tls", *address) for address in old.listeners_tls]
    return [
        str(port)
        for port in own
        if any(other.host in (port.host, *_ANY_HOST) for other in theirs) and not any(map(port.overlaps, theirs))
    ]


def _check_database(gateway: Gateway, new: Settings, data: bytes, spare: int) -> str:
    """Refuse a database that the next start would refuse or ignore, and otherwise describe its content."""
    try:
        if gateway.ask(commands.has_import):
            raise ImportFileError("this gateway has already imported a database, and can do so only once")
        require_room(new, len(data), gateway.ask(commands.status)["store"]["used_bytes"])
        database = mosquitto_db.parse(data, spare)
        names = sessions_of(database, new)
        for row in gateway.ask(commands.sessions):
            if row["client_id"] in names and (count := row["queue_messages"] + row["inflight"]):
                raise ImportFileError(
                    f"the session {row['client_id']!r} already exists here, with {count} queued messages; collect them"
                )
    except ImportFileError as error:
        raise RefusedError(f"mosquitto.db: {error}; nothing was changed") from None
    return database.summary()


def _warn_of_lost_access(gateway: Gateway, old: Settings, new: Settings, imported: Mapping[str, str]) -> None:
    acl = Access(old.access_file).acl(new.acl)
    if acl is not None and acl.closed and not old.acl:
        users = [name for name in Passwords(old.passwords).names() if name not in imported and not acl.names(name)]
        if users:
            gateway.warn(f"mosquitto's ACL now also restricts these users, which have no role: {', '.join(users)}")
    if old.listeners_tls and not new.listeners_tls:
        gateway.warn("listeners.tls is now empty: forebay pub, sub and collect need it with --gateway")
    if not imported and not new.realm and new.allow_anonymous == "true":
        gateway.warn("a client that sends a user name needs a password here: add it with forebay user add")
