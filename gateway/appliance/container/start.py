"""Prepare the volume as the appliance's boot does, print how to log in, and become the broker."""

import contextlib
import errno
import os
import re
import shutil
import socket
import sys
from pathlib import Path
from typing import Final

from gateway.appliance.container import paths
from gateway.appliance.provisioning import effects, identity, setup_code
from gateway.appliance.provisioning.effects import Places, hostname
from gateway.broker.net.binding import address_text
from gateway.common.auth import renewal
from gateway.common.auth.ca import CertificateError
from gateway.common.auth.certificates import read_chain
from gateway.common.auth.passwords import PASSWORD_CHARS_MIN, AuthError, Passwords
from gateway.common.auth.policy import ADMIN, Access, AccessError
from gateway.common.settings.entry import PREFIX
from gateway.common.settings.sources import read_secret
from gateway.common.settings.table import SettingsError, SettingsOrigins, load
from gateway.common.system.addresses import addresses
from gateway.common.system.clock import read_clocks, utc_now
from gateway.common.system.container import ADMIN_VARIABLE, HOSTS_VARIABLE, published_port
from gateway.common.util.files import replace, text_or_empty
from gateway.common.util.fingerprint import fingerprint
from gateway.common.util.hostname import is_address, is_host
from gateway.common.util.python_command import python_command

PLACES: Final = Places(paths.OWN, paths.OWN, paths.CONFIG, paths.DATA)
_ERRORS: Final = (SettingsError, CertificateError, AuthError, AccessError, OSError, ValueError)
_TEMPORARY: Final = paths.OWN / "tmp"  # uploads can be larger than the RAM
_FIRST_ADMIN: Final = "admin"
_BIND_TO: Final = ("0.0.0.0", "[::]")  # some port forwarders pass IPv6 on as IPv6


def main() -> int:
    can_read = os.access(paths.CONFIG, os.R_OK) and os.access(paths.DATA, os.R_OK | os.X_OK)
    was_set_up = can_read and os.path.exists(paths.OWN / "ready")
    environment = {**os.environ, "TMPDIR": str(_TEMPORARY)}
    for name in [name for name in os.environ if name.startswith(PREFIX)]:
        del os.environ[name]  # the file is written in steps, which the environment's settings may not fit yet
    try:
        _prepare(environment)
    except _ERRORS as error:
        is_denied = isinstance(error, PermissionError)
        hint = f"; the volume and its files must belong to user {os.getuid()}" if is_denied else ""
        hint += "; the volume is full" if getattr(error, "errno", 0) == errno.ENOSPC else ""
        print(f"forebay: {error}{hint}", file=sys.stderr, flush=True)
        if not was_set_up:  # otherwise management can run, and the admin can repair it
            return 2
    os.chdir(paths.DATA)
    os.execve(sys.executable, python_command("gateway", "run", "--config", str(paths.CONFIG)), environment)


def _prepare(environment: dict[str, str]) -> None:
    shutil.rmtree(_TEMPORARY, ignore_errors=True)
    for folder in (paths.DATA, _TEMPORARY):
        Path(os.path.realpath(folder)).mkdir(parents=True, exist_ok=True)
    stamp = utc_now().replace(":", "").replace("-", "")
    if not paths.CONFIG.exists():
        effects.first_settings(PLACES, stamp)
        effects.set_keys(PLACES, {"listen": [f"{host}:{effects.PORT}" for host in _BIND_TO]}, stamp)
    names = remember(PLACES, environment.get(HOSTS_VARIABLE, ""))
    effects.name_machine(PLACES, socket.gethostname())
    identity.make_certificate(PLACES, read_clocks().wall_ms, stamp, [*names, *(a.ip for a in addresses())], _BIND_TO)
    settings = load(SettingsOrigins(paths.CONFIG, folder=paths.DATA), environment)
    passwords, access = Passwords(settings.passwords), Access(settings.access_file)
    if environment.get(ADMIN_VARIABLE) and setup_code.is_needed(passwords, access):
        _add_admin(passwords, access, read_secret(ADMIN_VARIABLE, environment[ADMIN_VARIABLE]))
    code = setup_code.offer(text_or_empty(PLACES.code), passwords, access)
    PLACES.code.write_text(code)
    (paths.OWN / "ready").touch()
    if settings.tls_cert is not None and (chain := read_chain(settings.tls_cert)):
        print(f"Fingerprint: {fingerprint(chain[-1].der)}", flush=True)
    if code:
        print(f"Setup code: {code}", flush=True)
    for _, port in settings.http_listen_tls[:1]:
        address = address_text(names[0] if names else "localhost", published_port(port, environment))
        login = f"forebay login {address}" + (f" --setup-code {code}" if code else "")
        print(f"Open https://{address}/ in a browser, or log in with: {login}", flush=True)


def _add_admin(passwords: Passwords, access: Access, password: str) -> None:
    if len(password) < PASSWORD_CHARS_MIN:
        raise SettingsError(f"{ADMIN_VARIABLE}: expected a password of at least {PASSWORD_CHARS_MIN} characters")
    passwords.add(_FIRST_ADMIN, password.encode())  # first: an earlier password must not become an admin's
    with access.change():
        access.set_role(_FIRST_ADMIN, ADMIN)


def remember(places: Places, given: str) -> list[str]:
    """Store and return the hosts in ``given``; without any, return those that were given last.

    A new container is easily started without the variable, and devices that verify a name would then be locked out.
    Call this before the new container's host name is stored. Raises OSError.
    """
    path, hosts = places.own / "hosts", []
    for word in given.replace(",", " ").split():
        if is_address(word.strip("[]")) or (is_host(word) and re.fullmatch(r"(\*\.)?[\w.-]+", word)):
            hosts.append(word.strip("[]").encode("idna").decode())  # a certificate holds only ASCII
        else:
            print(f"forebay: {HOSTS_VARIABLE}: {word} is ignored: expected a host name or IP address", file=sys.stderr)
    if hosts:
        replace(path, "\n".join(hosts).encode())
        return hosts
    with contextlib.suppress(FileNotFoundError):
        return path.read_text().split()
    # An old volume has the names only in its certificate. The renewal keeps former addresses itself.
    own = renewal.machine_names(hostname(places), ())
    return [host for host in renewal.automatic_hosts(places.data / "ca") if host not in own and not is_address(host)]


if __name__ == "__main__":
    sys.exit(main())
