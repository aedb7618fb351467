"""``forebay appliance``: boot and console commands for a flashed gateway."""

import contextlib
import getpass
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final

import typer

from gateway import __version__
from gateway.appliance.provisioning import emergency as emergencies
from gateway.appliance.provisioning import pair_section, ssh
from gateway.appliance.provisioning.applying import ERRORS, Outcome, has_card_errors
from gateway.appliance.provisioning.boot_steps import FAT, PLACES, ask_for_reset, start
from gateway.appliance.provisioning.console import Actions, View, addresses, answer, screen
from gateway.appliance.provisioning.console_login import ConsoleLogin
from gateway.appliance.provisioning.effects import add_user, hostname, offer_setup_code, valid_setup_code
from gateway.appliance.provisioning.firewall import sides
from gateway.appliance.provisioning.host import damaged_networks, read_host
from gateway.appliance.provisioning.identity import served_authority
from gateway.appliance.provisioning.network import MANAGEMENT
from gateway.appliance.systemd import reboot
from gateway.appliance.updates import usb
from gateway.appliance.updates.network_check import FIREWALL_STATE
from gateway.broker.net import control_client as control
from gateway.broker.server import last_good, start_check
from gateway.cli.common.terminal import confirm
from gateway.cli.common.terminal import shown as printable
from gateway.common.auth.passwords import AuthError
from gateway.common.auth.policy import AccessError
from gateway.common.errors import NoBrokerError, NotStartedError, RefusedError
from gateway.common.installation import pair
from gateway.common.installation.facts import Facts, about, read
from gateway.common.settings.file import stamp
from gateway.common.settings.ports import ports_of
from gateway.common.settings.table import Settings, SettingsError, Sources
from gateway.common.system.addresses import interfaces
from gateway.common.system.clock import read_clocks
from gateway.common.system.impersonate import as_owner_of
from gateway.common.util.fingerprint import fingerprint

_ANSWER_S: Final = 3.0

app = typer.Typer(
    help="Manage the appliance: provisioning, console and factory reset.",
    no_args_is_help=True,
    pretty_exceptions_enable=False,
)


def _facts() -> Facts:
    try:
        found = read()
    except ValueError as error:
        found, why = None, str(error)
    else:
        why = "this machine was not booted from a Forebay image"
    if found is None:
        typer.echo(f"forebay: {why}", err=True)
        raise typer.Exit(1)
    return found


@app.command()
def provision() -> None:
    """Prepare the disk and apply forebay.toml from the boot partition. Runs at every boot."""
    steps: Callable[[Facts, int, str, Callable[[str], None]], Outcome] = start
    if (PLACES.own / pair_section.FOLDER).exists() or pair_section.is_on_card(FAT):
        from gateway.appliance.pair import boot  # a single gateway does not load it

        steps = boot.start
    outcome = steps(_facts(), read_clocks().wall_ms, stamp(), lambda line: typer.echo(f"forebay: {line}", err=True))
    if outcome.applied:
        typer.echo(f"forebay: forebay.toml applied, {len(outcome.errors)} errors", err=True)


@app.command()
def console() -> None:
    """Show the gateway's addresses and a local recovery menu. Runs on screens and serial ports."""
    login = ConsoleLogin(PLACES)
    actions = Actions(_shown, _add_user, reboot, _reset, lambda: login.author(_ask), login.record)
    typer.echo(_shown())
    while True:
        try:
            line = _line("> ")
        except EOFError:  # no terminal attached
            time.sleep(10)
            continue
        except KeyboardInterrupt:
            continue
        try:
            # A standby has neither the users nor the setting that asks for a login.
            typer.echo(_shown() if pair.is_standby() else answer(line, _ask, actions))
        except (OSError, EOFError, AuthError, AccessError, RefusedError, SettingsError) as error:
            typer.echo(f"forebay: {error}")


@app.command()
def reset(
    yes: bool = typer.Option(False, "--yes", help="Do not ask for confirmation."),
) -> None:
    """Factory reset: delete all messages, sessions, users and settings, then reboot."""
    _facts()
    if not yes:
        confirm("Delete all messages, sessions, users and settings?")
    _reset()


@app.command()
def emergency() -> None:
    """Show on the consoles why the boot failed, then reboot. Replaces the emergency root shell."""
    _facts()
    emergencies.stay(emergencies.show, _leave, reboot)


def _leave(why: str) -> None:
    # a separate process, so that no failure in it can prevent the reboot
    subprocess.run([sys.executable, "-P", "-m", "gateway", "update", "confirm", "--failed", why], check=False)


def _reset() -> None:
    if pair.is_member():
        raise RefusedError("nothing was deleted, since the other box has a copy: to reset a pair, flash both boxes")
    ask_for_reset()
    reboot()


def _ask(question: str, secret: bool) -> str:
    return getpass.getpass(f"{question}: ") if secret else _line(f"{question}: ")


def _line(prompt: str) -> str:
    """Read a line or raise EOFError. ``input`` would write its prompt to stderr, which is the journal here."""
    typer.echo(prompt, nl=False)
    line = sys.stdin.readline()
    if not line:
        raise EOFError
    return line.rstrip("\r\n")


def _add_user(name: str, password: str, role: str) -> None:
    with as_owner_of(PLACES.data):
        add_user(PLACES, name, password, role)
    offer_setup_code(PLACES)
    with as_owner_of(PLACES.data):
        tell_broker(last_good.for_management(Sources(PLACES.settings)))


def tell_broker(settings: Settings) -> None:
    """Reload access control in the broker, if it is running. Raises RefusedError."""
    with contextlib.suppress(NoBrokerError):  # its next start reads what was written
        control.ask(settings.control_socket, {"cmd": "reload_users"})


def _broker_notes() -> list[str]:
    """Say why the broker does not run, or does not run as configured."""
    with as_owner_of(PLACES.data):
        try:
            faults = control.ask(PLACES.data / "control.sock", {"cmd": "status"}, _ANSWER_S)["settings_faults"]
        except NotStartedError as error:
            return [printable(str(error)), "management still works: log in and correct the settings, or edit the card"]
        except (NoBrokerError, RefusedError, ValueError):
            return ["the broker is not running; it may still be starting"]
    return [printable(row["text"]) for row in faults if row["source"] != "card"]


def _shown() -> str:
    facts, notes = _facts(), []
    if not facts.is_writable:
        notes.append(f"data partition {facts.data_state}: {facts.data_reason}")
    needs_login = ConsoleLogin(PLACES).is_required()
    broker_notes = [] if pair.is_standby() else _broker_notes()
    if needs_login and broker_notes:  # they can quote the settings
        broker_notes = ["the broker does not run as configured: log in to the web UI to see the cause"]
    notes += broker_notes
    if has_card_errors(FAT):
        notes.append(f"forebay.toml has errors: see {ERRORS} next to it on the card")
    if ssh.ACTIVE_KEYS.exists():
        notes.append("SSH is on for root, with the public keys on the card")
    if not Path("/", FIREWALL_STATE).exists():
        notes.append("the network is off, because the firewall could not be loaded; it is retried every 30 s")
    if damaged := bool(damaged_networks(PLACES.own)):
        notes.append("the stored network is damaged, so some ports offer no services: put [network] on the card")
    if result := usb.last_result():
        notes.append(f"USB update: {result}")
    board, floating = str(about().get("board", "")), []
    if status := pair.read_status():
        floating = [f"{ip} (floating)" for ip in status["addresses"]]
        notes.append(f"the pair is {status['state']}: {status['reason']}".removesuffix(": "))
    if pair.is_standby():
        notes.append("this box of a pair is not active: manage the gateway at its floating address")
        return screen(View(hostname(PLACES), __version__, board, addresses(), "", notes, web_port=None, has_menu=False))
    code, port = "", None
    try:
        code = "" if needs_login else valid_setup_code(PLACES)
        with as_owner_of(PLACES.data):
            settings = last_good.for_management(Sources(PLACES.settings))
            port = next((port for _, port in settings.http_listen_tls), None)
            ports = ports_of(settings)
            notes += [
                str(problem)
                for problem in start_check.unavailable(ports, ports)
                if problem.cause == start_check.NO_SUCH_ADDRESS
            ]
    except (AuthError, AccessError, SettingsError) as error:
        notes.append("the settings or the users cannot be read" if needs_login else str(error))
    authority = served_authority(PLACES)
    shown = fingerprint(authority) if authority else ""
    allowed = sides(read_host(PLACES.own).networks, damaged)
    closed = [name for name in interfaces() if MANAGEMENT not in allowed.get(name, allowed["*"])]
    return screen(
        View(hostname(PLACES), __version__, board, [*floating, *addresses()], code, notes, shown, port, closed)
    )


if __name__ == "__main__":  # without the other commands it starts faster
    sys.exit(app(prog_name="forebay appliance"))
