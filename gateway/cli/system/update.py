"""``forebay update``: A/B updates with automatic rollback."""

import io
import json
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Annotated, NoReturn

import typer

from gateway.appliance.updates.update_history import CONFIRMED
from gateway.cli import fleet
from gateway.cli.common import rollout
from gateway.cli.common.command import Invocation, command
from gateway.cli.common.options import ConfigOption, DataDirOption
from gateway.cli.common.other_systems import is_linux
from gateway.cli.common.remote import Remote
from gateway.cli.common.target import chosen_remote
from gateway.cli.common.terminal import JsonOption, YesOption, bar, shown
from gateway.cli.common.terminal import confirm as ask
from gateway.cli.common.transfer import open_upload
from gateway.common.errors import NoBrokerError, RefusedError, UsageError, reraised
from gateway.manage.operation import Operation
from gateway.manage.operations import broker, machine, updates
lazy from gateway.appliance.updates import authorities
lazy from gateway.appliance.updates.choice import updater_for
lazy from gateway.appliance.updates.update_steps import LEAVE, UNHEALTHY
lazy from gateway.appliance.updates.updater import UpdateError, Updater

ROOT = Path("/")
TRIAL_S = 2400.0  # an unconfirmed version reboots after 30 minutes
POLL_S = 2.0

app = typer.Typer(help="Install and roll back appliance updates.")

SourceArgument = Annotated[
    str, typer.Argument(metavar="SOURCE", help="Bundle file, URL, or locally a folder (default: a USB stick).")
]
RootOption = Annotated[Path, typer.Option("--root", metavar="DIR", help="Root folder of the appliance.")]
NoRollbackOption = Annotated[
    bool, typer.Option("--no-rollback", help="Allow an update whose data migration prevents rollback.")
]
RebootOption = Annotated[bool, typer.Option("--reboot", help="Reboot immediately.")]


@command(app)
def check(cli: Invocation, source: SourceArgument = "", *, root: RootOption = ROOT) -> None:
    """Show the available update without installing it. Exit code 1 if it cannot be installed."""
    if (remote := chosen_remote()) is not None:
        found = _send(remote, source, updates.check, updates.check_upload)
    else:
        with _local(root, cli.config, cli.data_dir) as updater, bar("checking") as show:
            found = updater.check(source, show)
    if cli.as_json:
        typer.echo(json.dumps(found))
    else:
        note = "already running" if found["same"] else f"this system runs {found['running']}"
        typer.echo(found["refused"] or f"{shown(found['source'])}: version {shown(found['version'])}; {note}")
    if found["refused"]:
        raise typer.Exit(1)


@command(app)
def install(
    cli: Invocation,
    source: SourceArgument = "",
    no_rollback: NoRollbackOption = False,
    reboot: RebootOption = False,
    rolling: Annotated[
        bool, typer.Option("--rolling", help="Update and reboot one gateway at a time; stop if one is not healthy.")
    ] = False,
    wait: rollout.WaitOption = 120,
    *,
    root: RootOption = ROOT,
) -> None:
    """Install a bundle in the inactive slot, to be tried at the next boot.

    The signature, payload and board are verified before anything is written. The update is kept if the gateway is
    healthy after the boot (forebay update confirm); otherwise it is rolled back automatically.
    """
    if rolling:
        _roll(source, no_rollback, wait, cli.as_json)
    if (remote := chosen_remote()) is not None:
        version = _send(remote, source, updates.install, updates.install_upload, no_rollback=no_rollback)["boots_next"]
    else:
        with _local(root, cli.config, cli.data_dir) as updater, bar("installing") as show:
            version = updater.install(source, no_rollback, show)["boots_next"]
    cli.say(f"version {version} boots next, and stays if it is healthy", boots_next=version)
    if reboot:
        _reboot(root)


@app.command()
def status(as_json: JsonOption = False, root: RootOption = ROOT) -> None:
    """Show the running version, the inactive slot and the update history."""
    if (remote := chosen_remote()) is not None:
        found = remote.call(updates.status)
    else:
        with _local(root) as updater:
            found = updater.status()
    if as_json:
        typer.echo(json.dumps(found, indent=2))
        return
    beside = found["other"]
    typer.echo(f"board     {found['board']}, {found['disk']}")
    typer.echo(f"running   {found['version']} (slot {found['slot']}{', on trial' if found['on_trial'] else ''})")
    name = beside["version"] or "unknown" if beside["can_boot"] else "not bootable"
    typer.echo(f"inactive  {name} (slot {beside['slot']})")
    typer.echo(f"next      slot {found['boots_next']}")
    typer.echo(f"trust     the signers are {'locked' if found.get('publishers_locked') else 'not locked'}")
    if found["pending"] is not None:
        typer.echo(f"pending   {found['pending']['version']} is tried at the next boot")
    for row in reversed(found["ended"]):
        typer.echo(f"{row['at']}  {row['version']}: {row['outcome']}: {shown(row['reason'])}")


@command(app)
def rollback(cli: Invocation, reboot: RebootOption = False, *, root: RootOption = ROOT) -> None:
    """Boot the version in the other slot next. Data is not changed."""
    if (remote := chosen_remote()) is not None:
        version = remote.call(updates.rollback)["boots_next"]
    else:
        with _local(root, cli.config, cli.data_dir) as updater:
            version = updater.rollback()["boots_next"]
    cli.say(f"version {version} boots next", boots_next=version)
    if reboot:
        _reboot(root)


@command(app)
def trusted(cli: Invocation, *, root: RootOption = ROOT) -> None:
    """List the CAs whose updates the gateway installs."""
    if (remote := chosen_remote()) is not None:
        found = remote.call(updates.trusted)
    else:
        with _local(root) as updater:
            found = updater.trusted()
    if cli.as_json:
        typer.echo(json.dumps(found, indent=2))
        return
    for authority in found:
        typer.echo(shown(authority["name"] + (" (built in)" if authority["built_in"] else "")))
        typer.echo(shown(f"  {authority['fingerprint']}"))


@command(app)
def trust(
    cli: Invocation,
    file: Annotated[Path, typer.Argument(help="The CA's certificate, such as a release's signing-ca.crt.")],
    yes: YesOption = False,
    *,
    root: RootOption = ROOT,
) -> None:
    """Also install the updates of another CA, such as published releases on a gateway that you built yourself."""
    with open_upload(file) as opened:
        content = opened.read(updates.CERTIFICATE_BYTES_MAX)
    with reraised(authorities.AuthorityError, as_=UsageError, about=file):
        offered = authorities.describe(authorities.parse(content))
    if not yes:
        typer.echo(shown(f"{offered['name']} has the SHA-256 fingerprint"), err=True)
        typer.echo(f"  {offered['fingerprint']}", err=True)
        ask("Its owner can replace the gateway's whole system. Is this the fingerprint that the signer gave you?")
    if (remote := chosen_remote()) is not None:
        added = remote.call(updates.trust, io.BytesIO(content))
    else:
        with _local(root) as updater:
            added = updater.trust(content)
    cli.say(f"the gateway now installs updates that are signed by {added['name']}", **added)


@command(app)
def distrust(
    cli: Invocation,
    fingerprint: Annotated[str, typer.Argument(help="The CA's fingerprint, from forebay update trusted.")],
    *,
    root: RootOption = ROOT,
) -> None:
    """Stop installing the updates of a CA. The installed versions stay."""
    if (remote := chosen_remote()) is not None:
        remote.call(updates.distrust, fingerprint)
    else:
        with _local(root) as updater:
            updater.distrust(fingerprint)
    cli.say("the gateway no longer installs updates of that CA", removed=fingerprint)


@command(app)
def lock(cli: Invocation, yes: YesOption = False, *, root: RootOption = ROOT) -> None:
    """Lock the list of trusted CAs, so that an intruder cannot add one. Only the setup file or root can unlock it."""
    if not yes:
        ask("Only the setup file or root can lift the lock. Lock?")
    if (remote := chosen_remote()) is not None:
        remote.call(updates.lock)
    else:
        with _local(root) as updater:
            updater.lock_publishers()
    cli.say("the signers of updates are locked", publishers_locked=True)


@command(app)
def unlock(cli: Invocation, *, root: RootOption = ROOT) -> None:
    """Lift the lock on the trusted CAs. Run this as root on the gateway itself."""
    with _local(root) as updater:
        updater.unlock_publishers()
    line = "the signers of updates are unlocked; lock_publishers = true in the setup file locks them at the next boot"
    cli.say(line, publishers_locked=False)


@app.command()
def confirm(
    wait: Annotated[float, typer.Option(min=0, help="Seconds to wait for the gateway to become healthy.")] = 300,
    failed: Annotated[
        str, typer.Option(metavar="REASON", help="Skip the health check and fail with this reason.")
    ] = "",
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    root: RootOption = ROOT,
) -> None:
    """Confirm a trial version if a QoS 1 round trip through the broker and disk succeeds.

    Otherwise reboot into the previous version (exit code 1). forebay update status shows the reason.
    """
    with _local(root, config, data_dir) as updater:
        verdict = updater.confirm(wait, failed)
        typer.echo(f"{verdict.result}{': ' if verdict.reason else ''}{verdict.reason}", err=True)
        if verdict.result == LEAVE:
            updater.reboot()
    if verdict.result in (LEAVE, UNHEALTHY):
        raise typer.Exit(1)


@app.command(hidden=True)  # only RAUC runs it
def backend(
    what: Annotated[str, typer.Argument()],
    slot: Annotated[str, typer.Argument()] = "",
    state: Annotated[str, typer.Argument()] = "",
    root: RootOption = ROOT,
) -> None:
    """Act as RAUC's custom boot loader backend (bootloader=custom)."""
    with _local(root) as updater:
        if answer := updater.backend(what, slot, state):
            typer.echo(answer)


@contextmanager
def _local(root: Path, config: Path | None = None, data_dir: str | None = None) -> Iterator[Updater]:
    """Yield this machine's updater. The root service uses the same updater for remote commands."""
    if not is_linux():
        raise UsageError("this machine is no gateway: use --gateway NAME after forebay login")
    with reraised(UpdateError, as_=RefusedError):
        yield updater_for(root, config, data_dir)


def _send[R](
    remote: Remote, source: str, fetching: Operation[..., R], uploading: Operation[..., R], **options: object
) -> R:
    """Upload a local bundle file. For a URL or a USB stick, the gateway fetches the bundle itself."""
    if not source or source.startswith(("http://", "https://")):
        return remote.call(fetching, source, **options)
    with open_upload(Path(source)) as file:
        return remote.call(uploading, file, **options)


def _roll(source: str, no_rollback: bool, wait_s: float, as_json: bool) -> NoReturn:
    def update(member: fleet.Member) -> dict[str, str]:
        remote = member.target
        assert isinstance(remote, Remote)
        before, file = remote.call(broker.status), member.fill(source)
        version = _send(remote, file, updates.install, updates.install_upload, no_rollback=no_rollback)["boots_next"]
        typer.echo(shown(f"{member.name}: version {version} is installed; rebooting"), err=as_json)
        remote.call(machine.reboot)
        ended = _end_of_trial(remote)
        if ended["outcome"] != CONFIRMED:
            raise RefusedError(f"version {ended['version']}: {ended['outcome']}: {ended['reason']}")
        rollout.require_healthy(remote, before, wait_s)
        typer.echo(shown(f"{member.name}: version {version} is confirmed and healthy"), err=as_json)
        return {"version": version}

    if chosen_remote() is None:
        raise UsageError("--rolling: expected --gateway as well")
    members = fleet.members(None, None)
    rollout.check_all(
        members, lambda member: (member.target.call(broker.status), member.target.call(updates.status)), as_json
    )
    rollout.roll_out(members, update, as_json)


def _end_of_trial(remote: Remote) -> dict[str, str]:
    """Wait until the pending update is confirmed or rolled back, and return its entry in the history."""
    end = time.monotonic() + TRIAL_S
    while time.monotonic() < end:
        with suppress(NoBrokerError, RefusedError):  # while it boots
            if (found := remote.call(updates.status))["pending"] is None and found["ended"]:
                return dict(found["ended"][-1])
        time.sleep(POLL_S)
    raise NoBrokerError(f"the update was neither confirmed nor rolled back within {TRIAL_S / 60:g} minutes")


def _reboot(root: Path) -> None:
    if (remote := chosen_remote()) is not None:
        remote.call(machine.reboot)
    else:
        with _local(root) as updater:
            updater.reboot()
