"""Find out, without starting the gateway, what would keep its broker or its management from working."""

import errno
import os
import socket
import ssl
import time
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import Final, NamedTuple

from gateway.broker.net.binding import ListenError, bind
from gateway.broker.net.tls import Files, TlsError
from gateway.common.auth import trust
from gateway.common.auth.passwords import AuthError, Passwords
from gateway.common.auth.policy import Access, AccessError
from gateway.common.settings.kinds import KEYS
from gateway.common.settings.ports import Port, ports_of
from gateway.common.settings.table import TABLE, Settings, SettingsError, SettingsOrigins, load
lazy from gateway.broker.imports.mosquitto_db import MAGIC

IMPORT: Final = "import.mosquitto_db"
_NOT_FILES: Final = ("data_dir", "listeners.unix")
_SYSTEMD: Final = Path("/run/systemd/system")

# Causes. The first two may hold only for the user who checks, and not for the broker.
UNWRITABLE: Final = "unwritable"
UNREADABLE: Final = "unreadable"
NO_SUCH_ADDRESS: Final = "no_such_address"


class Problem(NamedTuple):
    """A start-up problem. With ``can_pass``, it clears once a file or an address appears, and the gateway starts
    meanwhile.
    """

    key: str
    text: str
    port: Port | None = None
    can_pass: bool = False
    cause: str = ""  # one of the codes above, if callers treat it differently

    @property
    def may_be_own_rights(self) -> bool:
        """Whether the broker, which runs as another user, may not have this problem."""
        return self.cause in (UNWRITABLE, UNREADABLE)

    def __str__(self) -> str:
        return f"{self.key}: {self.text}"


def problems(settings: Settings, own: Collection[Port] | None) -> list[Problem]:
    """Check files and ports. ``own`` are the ports that the running gateway might hold; with None, no port is tried."""
    found = [*_clashes(settings), *_folders(settings), *_files(settings), *_users(settings), *tls(settings)]
    return found + ([] if own is None else list(unavailable(ports_of(settings), own)))


def added(
    old: Settings | None, new: Settings, own: Collection[Port] | None, trusts_clock: bool = True
) -> list[Problem]:
    """List the start-up problems that a change would add. Existing problems are ignored, so that they can be repaired
    one at a time.
    """
    if old is None:
        return problems(new, own) + lockouts(new, trusts_clock)
    known = problems(old, None) + lockouts(old, trusts_clock)
    unchanged = ports_of(old)
    found = problems(new, None) + lockouts(new, trusts_clock)
    if own is not None:
        found += unavailable([port for port in ports_of(new) if port not in unchanged], own)
    return [problem for problem in found if problem not in known]


def after_restore(path: Path, folder: Path | None = None) -> list[str]:
    """List the problems of a restored settings file and the files that it names, resolving paths from ``folder``."""
    try:
        settings = load(SettingsOrigins(path, folder=folder), {})
    except SettingsError as error:
        return [str(error)]
    found = problems(settings, None) + lockouts(settings)
    return [str(problem) for problem in found if problem.key != IMPORT and problem.cause != UNWRITABLE]


def admins(settings: Settings) -> set[str]:
    """Return the admins who have a password; none if the files cannot be read."""
    try:
        return Access(settings.access_file).admins & set(Passwords(settings.passwords).names())
    except AuthError, AccessError:
        return set()


def _clashes(settings: Settings) -> Iterator[Problem]:
    ports = ports_of(settings)
    for number, port in enumerate(ports):
        if other := next(filter(port.overlaps, ports[:number]), None):
            yield Problem(port.key, f"{port} is also used by {other.key} ({other}): expected another port", port)


def unavailable(ports: list[Port], own: Collection[Port]) -> Iterator[Problem]:
    """Try to bind each port. An entry of ``own`` without a host is a socket from systemd."""
    for port in ports:
        try:
            for sock in bind(port.host, port.number):
                sock.close()
        except ListenError as error:
            code = getattr(error.__cause__, "errno", None)
            holders = [own_port for own_port in own if own_port.number == port.number]
            if code == errno.EADDRNOTAVAIL and any(not holder.host for holder in holders):
                continue  # systemd has bound it in advance
            if code == errno.EADDRINUSE and holders:
                if all(holder.is_management != port.is_management for holder in holders):
                    why = f"{port} is still in use for {holders[0].key}: free it and restart the gateway first"
                    yield Problem(port.key, why, port)
            elif code != errno.EACCES or port.is_management or not _SYSTEMD.is_dir():  # systemd opens low MQTT ports
                is_absent = code == errno.EADDRNOTAVAIL or isinstance(error.__cause__, socket.gaierror)
                hint = " (this machine does not have that address)" if is_absent else ""
                yield Problem(
                    port.key,
                    f"{error}{hint}",
                    port,
                    is_absent and port.is_management,
                    NO_SUCH_ADDRESS if is_absent else "",
                )


def _folders(settings: Settings) -> Iterator[Problem]:
    yield from _folder("data_dir", settings.data_dir)
    if (path := settings.listeners_unix) is not None:
        if os.path.lexists(path) and not path.is_socket():
            yield Problem("listeners.unix", f"{path}: exists and is not a socket")
        elif not os.path.isdir(path.parent):
            yield Problem("listeners.unix", f"{path.parent}: there is no such folder")
        elif not os.path.lexists(path):
            yield from _folder("listeners.unix", path.parent)


def folder_problem(folder: Path) -> str:
    """Return why this process could not create the folder or write in it, or ""."""
    return next((problem.text for problem in _folder("", folder)), "")


def _folder(key: str, folder: Path) -> Iterator[Problem]:
    existing = next(path for path in (folder.absolute(), *folder.absolute().parents) if os.path.lexists(path))
    if not os.path.isdir(existing):
        yield Problem(key, f"{existing}: not a folder")
    elif not os.access(existing, os.W_OK | os.X_OK, effective_ids=os.access in os.supports_effective_ids):
        yield Problem(key, f"{existing}: the gateway cannot write to this folder", cause=UNWRITABLE)


def _files(settings: Settings) -> Iterator[Problem]:
    for key, entry in TABLE.items():
        path = getattr(settings, entry.field)
        if isinstance(path, Path) and key not in _NOT_FILES and _exists_but_is_no_file(path):
            yield Problem(key, f"{path}: not a regular file")
    database = settings.import_mosquitto_db
    if database is not None and not _exists_but_is_no_file(database):
        try:
            with database.open("rb") as file:
                if file.read(len(MAGIC)) not in (MAGIC, b""):
                    yield Problem(IMPORT, f"{database}: not a mosquitto database")
        except OSError as error:
            yield Problem(IMPORT, f"{database}: cannot be read: {error.strerror}", cause=UNREADABLE)


def _exists_but_is_no_file(path: Path) -> bool:
    return os.path.exists(path) and not os.path.isfile(path) and not path.is_char_device()


def _is_hidden(path: Path) -> bool:
    """Return whether this is one of root's key files, which only the service can read."""
    return path.parent == KEYS and not os.access(KEYS, os.X_OK, effective_ids=os.access in os.supports_effective_ids)


def _users(settings: Settings) -> Iterator[Problem]:
    files = [("password_file", settings.passwords), *(("realm", row.password_file) for row in settings.realm)]
    for key, path in files:
        if path is None or _is_hidden(path) or (key != "realm" and _exists_but_is_no_file(path)):
            continue
        try:
            if _exists_but_is_no_file(path):
                yield Problem(key, f"{path}: not a regular file")
            elif key == "realm" and not os.path.exists(path):
                yield Problem(key, f"{path}: there is no such file", can_pass=True)
            elif (users := Passwords(path)).damage and not users.names():
                yield Problem(key, f"{path}: not a password file: expected lines of NAME:HASH")
        except AuthError as error:
            yield Problem(key, str(error), cause=_unreadable(error))


def _unreadable(error: Exception) -> str:
    """Return UNREADABLE if the error was raised because the system refused to read a file."""
    origin = error.__cause__ or error.__context__
    return UNREADABLE if isinstance(origin, OSError) and not isinstance(origin, ssl.SSLError) else ""


def lockouts(settings: Settings, trusts_clock: bool = True) -> list[Problem]:
    """List the listeners' trust files that reject every client. This never prevents a start, since expiry alone can
    cause it.
    """
    files = {"tls.client_ca": settings.tls_client_ca, "tls.crl": settings.tls_crl}
    now_s = time.time_ns() // 1_000_000_000
    texts = {key: trust.lockout(key, path, now_s, trusts_clock=trusts_clock) for key, path in files.items() if path}
    return [Problem(key, text) for key, text in texts.items() if text]


def tls(settings: Settings) -> Iterator[Problem]:
    """Load the files of the TLS listeners."""
    cert, key, ca, crl = settings.tls_cert, settings.tls_key, settings.tls_client_ca, settings.tls_crl
    named = {"tls.cert": cert, "tls.key": key, "tls.client_ca": ca, "tls.crl": crl}
    absent = {name: path for name, path in named.items() if path is not None and not os.path.isfile(path)}
    for name, path in absent.items():
        if not _exists_but_is_no_file(path) and not _is_hidden(path):
            yield Problem(name, f"{path}: there is no such file", can_pass=True)
    if cert is not None and key is not None and not absent:
        try:
            Files(cert, key, ca, crl, settings.tls_min_version, settings.tls_ciphers).context(required=True)
        except TlsError as error:
            yield Problem("tls", str(error), cause=_unreadable(error))
