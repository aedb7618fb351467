"""Save the settings file and apply it, for every operation that changes settings."""

import dataclasses
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

from gateway.appliance import facts
from gateway.manage.errors import ForbiddenError, NoBrokerError, RefusedError
from gateway.manage.gateway import Gateway
from gateway.server import listener_trial
from gateway.settings.file import changed_lines, check, read, stamp, write
from gateway.settings.kinds import KEYS
from gateway.settings.table import Settings, SettingsError, Sources, load

UPLOADS: Final = "certs"  # in the data folder
_DATA_PARTITION: Final = Path("/data")  # of a flashed gateway: /var and /etc/forebay are mounted from it
_USER_SETTINGS: Final = ("data_dir", "password_file", "realm")  # they decide who is a user or an admin


def save(gateway: Gateway, text: str, dry_run: bool = False) -> dict[str, Any]:
    """Validate, write and apply new content for the settings file. Raises SettingsError and RefusedError.

    In the result, ``later`` names the settings that need a restart, and ``fault`` is the broker's objection.
    ``confirm_within_s`` is present if the change reverts unless someone reaches the management listener.
    """
    path = gateway.settings_file
    before = read(path)
    new = check(path, text)
    result: dict[str, Any] = {"file": str(path), "diff": changed_lines(before, text, path), "later": [], "fault": ""}
    old = _valid(path) if gateway.caller.address else None
    if not gateway.caller.is_admin:
        _check_rights(gateway, old, new)
    if dry_run:
        return result
    on_trial = (
        old is not None
        and bool(gateway.caller.user or gateway.caller.token)
        and listener_trial.begin(gateway.data_dir, before, old, new)
    )
    write(path, text, stamp())
    gateway.reread_settings()
    try:
        result |= {"running": True, "later": gateway.ask("reload")}
    except NoBrokerError:
        result["running"] = False
    except RefusedError as error:
        if on_trial:  # the next start would fail to open the listener
            write(path, before, stamp())
            listener_trial.end(gateway.data_dir)
            raise
        result |= {"running": True, "fault": str(error)}
    if on_trial:
        result["confirm_within_s"] = gateway.settings.http_confirm_within
        result["listen_tls"] = [list(address) for address in gateway.settings.http_listen_tls]
    return result


def _valid(path: Path) -> Settings | None:
    try:
        return load(Sources(path))
    except SettingsError:
        return None


def _check_rights(gateway: Gateway, old: Settings | None, new: Settings) -> None:
    """Keep an operator from becoming an admin by moving the users, or by sending a secret file to another host."""
    needs = f"{gateway.caller.name} is {gateway.caller.role}:"
    if old is None:
        raise ForbiddenError(f"{needs} repairing an invalid settings file requires the admin role")
    for name in _USER_SETTINGS:
        if getattr(old, name) != getattr(new, name):
            raise ForbiddenError(f"{needs} changing {name} requires the admin role")
    uploads = gateway.data_dir.resolve() / UPLOADS  # it also holds the password files from the card
    paths = [path for _, path in set(files_of(new)) - set(files_of(old)) if not _real(path).is_relative_to(uploads)]
    for path in paths + [path for _, path in _passwords_sent(new) - _passwords_sent(old)]:
        if _is_secret(gateway, old, _real(path)):
            raise ForbiddenError(f"{needs} using {path} in a setting requires the admin role")


def _passwords_sent(settings: Settings) -> set[tuple[object, Path]]:
    """Pair each password file with the peer that receives its content."""
    uses: set[tuple[object, Path]] = set()
    for row in settings.uplink:
        peer = (row.addresses, row.proxy, row.insecure, row.ca, row.server_name)
        files = {"broker": row.password_file, "proxy": row.proxy_password_file}
        uses |= {((to, peer), path) for to, path in files.items() if path}
    servers = (
        settings.application_log_engine, settings.application_log_nats_servers, settings.application_log_kafka_servers,
        settings.application_log_kafka_tls, settings.application_log_engine_ca,
    )  # fmt: skip
    logins = (settings.application_log_engine_password_file, settings.application_log_nats_creds)
    return uses | {(repr(servers), path) for path in logins if path}


def _is_secret(gateway: Gateway, settings: Settings, real: Path) -> bool:
    """Return whether a resolved path leads to the gateway's own secrets, also through a bind mount."""
    realms = [row.password_file.resolve() for row in settings.realm if row.password_file]
    for file in (gateway.settings_file.resolve(), settings.passwords.resolve(), *realms):
        for one in (real, *real.parents):  # the file, its history and its copies
            if (one.name == file.name or one.name.startswith(f"{file.name}.")) and _is_same(one.parent, file.parent):
                return True
    folders = [gateway.data_dir.resolve(), KEYS, Path(os.environ.get("CREDENTIALS_DIRECTORY") or KEYS), Path("/proc")]
    if facts.PATH.exists():
        folders.append(_DATA_PARTITION)
    return any(_is_same(one, folder) for one in (real, *real.parents) for folder in folders)


def _real(path: Path) -> Path:
    return Path(os.path.realpath(path))  # unlike resolve, it accepts a loop of links


def _is_same(one: Path, other: Path) -> bool:
    try:
        return one == other or one.samefile(other)
    except OSError:
        return False


def files_of(value: object, key: str = "") -> Iterator[tuple[str, Path]]:
    """Yield each path in the settings with the name of its field."""
    if isinstance(value, Path):
        yield key, value
    elif dataclasses.is_dataclass(value) and not isinstance(value, Sources):
        for field in dataclasses.fields(value):
            yield from files_of(getattr(value, field.name), f"{key}.{field.name}")
    elif isinstance(value, list | tuple):
        for item in value:
            yield from files_of(item, key)
