"""The boot steps that change the machine: grow the disk, apply the card, and set up SSH, host name and sockets."""

import dataclasses
import socket
import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Final
lazy import pwd  # a card is also checked on Windows

from gateway.appliance import systemd
from gateway.appliance.fat_mount import writable
from gateway.appliance.provisioning import ssh
from gateway.appliance.provisioning.applying import Outcome, Scope, apply
from gateway.appliance.provisioning.disk_growth import GrowthError, grow
from gateway.appliance.provisioning.effects import Places, give, hold_listeners, hostname
from gateway.appliance.service_install import SOCKET
from gateway.common.installation.facts import Facts, about
from gateway.common.settings.table import SettingsError
from gateway.common.system.addresses import has_cable, interfaces, switched_on, wired_ports
from gateway.common.util.files import make_folder

DATA: Final = Path("/data")
FAT: Final = Path("/settings")
PLACES: Final = Places(FAT, DATA / "appliance", Path("/etc/forebay/forebay.toml"), Path("/var/lib/forebay"))
HELD: Final = Path("/run/systemd/system") / f"{SOCKET}.d" / "listen.conf"
USER: Final = "forebay"
RESET_FLAG: Final = "factory-reset"
_CABLE_S: Final = 5  # for Ethernet auto-negotiation
_PORT_S: Final = 15  # for a port on USB to appear


def start(
    facts: Facts, now_ms: int, stamp: str, say: Callable[[str], None], scope: Scope = Scope.ALL, data_bytes: int = 0
) -> Outcome:
    """Run all steps for one boot. The data partition grows to ``data_bytes``, by default to the end of the disk."""
    if facts.is_writable:
        try:
            for line in grow(facts.disk, facts.data, DATA, str(about().get("disk_id", "")), uuid.uuid4, data_bytes):
                say(line)
        except GrowthError as error:
            say(f"data partition: {error}")
    else:
        say(f"data partition: {facts.data_state}: {facts.data_reason}")
    with _reporting_failure(say):
        make_folder(PLACES.data, 0o700)
    with _reporting_failure(say):
        if not give_all():
            say(f"there is no user {USER}")
    places = dataclasses.replace(PLACES, ports=_ports_at_boot, links=_links_at_boot)
    outcome = apply(places, lambda: writable(FAT), now_ms, stamp, facts.is_writable, scope)
    with _reporting_failure(say):
        ssh.enable(outcome.ssh_keys)
    with _reporting_failure(say):
        make_folder(PLACES.own / "network")  # /etc/systemd/network links to it
    with _reporting_failure(say):
        name = hostname(PLACES)
        socket.sethostname(name)
        Path("/etc/hostname").write_text(name + "\n")
    for line in outcome.errors:
        say(line)
    _hold_sockets(say)
    return outcome


def _ports_at_boot() -> list[str]:
    """Wait until udev has named the wired ports and they have detected their cables.

    The ports go down again afterwards, because the firewall is not loaded yet.
    """
    with suppress(OSError), ExitStack() as probing:
        systemd.run("udevadm", "settle", "--timeout=60")
        ports = wired_ports()
        if len(ports) > 1:
            for port in ports:
                probing.enter_context(switched_on(port))
            end = time.monotonic() + _CABLE_S
            while not has_cable(min(ports)) and time.monotonic() < end:
                time.sleep(0.2)
            return wired_ports()  # only a port that is up shows its cable
    return wired_ports()


def _links_at_boot(expected: set[str]) -> list[str]:
    with suppress(OSError):
        systemd.run("udevadm", "settle", "--timeout=60")
    end = time.monotonic() + _PORT_S
    while not expected <= set(interfaces()) and time.monotonic() < end:
        time.sleep(0.2)
    return interfaces()


def _hold_sockets(say: Callable[[str], None]) -> None:
    """Let systemd hold the listening sockets, so that they stay open while the broker starts or restarts."""
    try:
        try:
            hold_listeners(PLACES, HELD)
        finally:  # a pair has changed other units too
            systemd.run("systemctl", "daemon-reload")
    except (SettingsError, OSError) as error:
        say(f"{SOCKET}: {error}")


@contextmanager
def _reporting_failure(say: Callable[[str], None]) -> Iterator[None]:
    """Run a step and report its failure, so that a full or bad disk cannot stop the boot."""
    try:
        yield
    except OSError as error:
        say(str(error))


def give_all() -> bool:
    """Make the gateway's user own the files that root wrote. Return False if that user does not exist."""
    try:
        entry = pwd.getpwnam(USER)
    except KeyError:
        return False
    give(PLACES.data, entry.pw_uid, entry.pw_gid)
    for path in (PLACES.settings, PLACES.settings.with_name(PLACES.settings.name + ".history")):
        if path.exists():
            give(path, entry.pw_uid, entry.pw_gid)
    return True


def ask_for_reset(folder: Path = FAT) -> None:
    """Request a factory reset, which deletes all data at the next boot. Raises OSError."""
    with writable(folder):
        (folder / RESET_FLAG).write_bytes(b"")
