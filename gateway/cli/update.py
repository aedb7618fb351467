"""``forebay update``: A/B updates with automatic rollback."""

import json
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Annotated, Any

import typer

from gateway.appliance import rauc, sources
from gateway.appliance.bundle import Bundle, BundleError, read_bundle
from gateway.appliance.health import wait_for_health
from gateway.appliance.journal import Version, plain
from gateway.appliance.loader import LoaderError
from gateway.appliance.slots import TRIAL, NoApplianceError, appliance
from gateway.appliance.sources import SourceError
from gateway.appliance.updating import LEAVE, UNHEALTHY, Updates, Verdict, download_path, forget_download
from gateway.cli.common.control import RefusedError
from gateway.cli.common.options import ConfigOption, DataDirOption, settings_from
from gateway.cli.common.terminal import bar, shown, time_of
from gateway.cli.status import JsonOption, say
from gateway.store.db.migrations import MIGRATIONS, SCHEMA, min_reader_of
from gateway.system.clock import read_clocks

app = typer.Typer(help="Install and roll back appliance updates.", no_args_is_help=True)

SourceArgument = Annotated[
    str, typer.Argument(metavar="[SOURCE]", help="Bundle, folder or URL (default: a USB stick).")
]
RootOption = Annotated[Path, typer.Option("--root", metavar="DIR", help="Root folder of the appliance.")]
NoRollbackOption = Annotated[
    bool, typer.Option("--no-rollback", help="Allow an update whose data migration prevents rollback.")
]
RebootOption = Annotated[bool, typer.Option("--reboot", help="Reboot immediately.")]
ROOT = Path("/")


@app.command()
def check(
    source: SourceArgument = "",
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
    root: RootOption = ROOT,
) -> None:
    """Show the available update without installing it. Exit code 1 if it cannot be installed."""
    with _refusals():
        updates = _updates(root)
        reason = ""
        if sources.is_web(source) and not source.endswith(sources.SUFFIX):
            told = sources.newest(source, updates.where.compatible)
            version, name = told["version"], told["bundle"]
        else:
            with _bundle(updates, source) as bundle:
                version, name = bundle.holds.version, source or bundle.path.name
                try:
                    updates.require_fit(bundle, _data_min_reader(root, config, data_dir), False)
                except BundleError as error:
                    reason = str(error)
    running = updates.where.version
    if as_json:
        told = {"source": name, "version": version, "running": running, "same": version == running, "refused": reason}
        typer.echo(json.dumps(told))
    else:
        note = "already running" if version == running else f"this system runs {running}"
        typer.echo(reason or f"{shown(name)}: version {shown(version)}; {note}")
    if reason:
        raise typer.Exit(1)


@app.command()
def install(
    source: SourceArgument = "",
    no_rollback: NoRollbackOption = False,
    reboot: RebootOption = False,
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
    root: RootOption = ROOT,
) -> None:
    """Install a bundle in the inactive slot, to be tried at the next boot.

    The signature, payload and board are verified before anything is written. The update is kept if the gateway is
    healthy after the boot (forebay update confirm); otherwise it is rolled back automatically.
    """
    with _refusals():
        updates = _updates(root)
        updates.require_ready()
        try:
            with _bundle(updates, source) as bundle:
                updates.require_fit(bundle, _data_min_reader(root, config, data_dir), no_rollback)
                with bar("installing") as show:
                    updates.install(bundle, no_rollback, show)
        finally:
            forget_download(updates.where)
        version = bundle.holds.version
        say(as_json, f"version {version} boots next, and stays if it is healthy", boots_next=version)
        if reboot:
            _reboot()


@app.command()
def status(as_json: JsonOption = False, root: RootOption = ROOT) -> None:
    """Show the running version, the inactive slot and the update history."""
    with _refusals():
        updates = _updates(root)
        found = {**updates.status(), **plain(updates.journal)}
    if as_json:
        typer.echo(json.dumps(found, indent=2))
        return
    beside = found["other"]
    typer.echo(f"board     {found['board']}, {found['disk']}")
    typer.echo(f"running   {found['version']} (slot {found['slot']}{', on trial' if found['on_trial'] else ''})")
    name = beside["version"] or "unknown" if beside["can_boot"] else "not bootable"
    typer.echo(f"inactive  {name} (slot {beside['slot']})")
    typer.echo(f"next      slot {found['boots_next']}")
    if found["pending"] is not None:
        typer.echo(f"pending   {found['pending']['version']} is tried at the next boot")
    for row in reversed(found["ended"]):
        typer.echo(f"{row['at']}  {row['version']}: {row['outcome']}: {shown(row['reason'])}")


@app.command()
def rollback(
    reboot: RebootOption = False,
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
    root: RootOption = ROOT,
) -> None:
    """Boot the version in the other slot next. Data is not changed."""
    with _refusals():
        updates = _updates(root)
        version = updates.roll_back(_data_min_reader(root, config, data_dir))
        say(as_json, f"version {version} boots next", boots_next=version)
        if reboot:
            _reboot()


@app.command()
def confirm(
    wait: Annotated[
        float, typer.Option("--wait", min=0, help="Seconds to wait for the gateway to become healthy.")
    ] = 300,
    failed: Annotated[
        str, typer.Option("--failed", metavar="REASON", help="Skip the health check and fail with this reason.")
    ] = "",
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    root: RootOption = ROOT,
) -> None:
    """Confirm a trial version if a QoS 1 round trip through the broker and disk succeeds.

    Otherwise reboot into the previous version (exit code 1). forebay update status shows the reason.
    """
    with _refusals():
        updates = _updates(root)

        def problem() -> str:
            return failed or wait_for_health(_settings(root, config, data_dir).control_socket, wait)

        verdict: Verdict = updates.confirm(problem)
        typer.echo(f"{verdict.result}{': ' if verdict.reason else ''}{verdict.reason}", err=True)
        if verdict.result == LEAVE:
            _reboot()
        else:
            (root / TRIAL).unlink(missing_ok=True)
    if verdict.result in (LEAVE, UNHEALTHY):
        raise typer.Exit(1)


@app.command()
def backend(
    what: Annotated[str, typer.Argument()],
    slot: Annotated[str, typer.Argument()] = "",
    state: Annotated[str, typer.Argument()] = "",
    root: RootOption = ROOT,
) -> None:
    """Act as RAUC's custom boot loader backend (bootloader=custom)."""
    with _refusals():
        updates = _updates(root)
        if what == "get-primary":
            typer.echo(updates.loader.primary())
        elif what == "get-state":
            typer.echo("good" if updates.loader.is_good(slot) else "bad")
        elif what == "set-primary":
            updates.place(slot)
        elif what == "set-state" and state in ("good", "bad"):
            updates.mark(slot, state == "good")
        else:
            raise RefusedError(f"{what} {slot} {state}: unknown RAUC request")


@contextmanager
def _refusals() -> Iterator[None]:
    """Convert update errors to RefusedError."""
    try:
        yield
    except (BundleError, LoaderError, NoApplianceError, SourceError) as error:
        raise RefusedError(str(error)) from None
    except OSError as error:
        raise RefusedError(f"{error.filename}: {error.strerror}" if error.filename else str(error)) from None


def _updates(root: Path) -> Updates:
    where = appliance(root)
    own = Version(where.version, SCHEMA, MIGRATIONS[-1][1])
    return Updates(where, own, lambda: time_of(read_clocks().wall_ms))


def _settings(root: Path, config: Path | None, data_dir: str | None) -> Any:
    usual = root / "etc/forebay/forebay.toml"
    return settings_from(config or (usual if usual.exists() else None), data_dir, tell=False)


def _data_min_reader(root: Path, config: Path | None, data_dir: str | None) -> int:
    return min_reader_of(_settings(root, config, data_dir).data_dir / "forebay.db")


@contextmanager
def _bundle(updates: Updates, source: str) -> Iterator[Bundle]:
    """Fetch a bundle and verify its signature and payload."""
    where = updates.where
    conf = rauc.write_conf(where)
    if sources.is_web(source):
        address = sources.newest(source, where.compatible)["bundle"]
        with bar("fetching") as show:
            sources.download(
                address, download_path(where), lambda done, total: show(100 * done // (total or done or 1), "")
            )
        yield read_bundle(download_path(where), (f"--conf={conf}",))
        return
    if source:
        path: Path | None = Path(source)
        if os.path.isdir(source):
            path = sources.on_stick(Path(source), where.compatible)
            if path is None:
                raise SourceError(f"{source}: no bundle for {where.compatible} in it")
        assert path is not None
        yield read_bundle(path, (f"--conf={conf}",))
        return
    with sources.stick(where.compatible) as path:
        yield read_bundle(path, (f"--conf={conf}",))


def _reboot() -> None:
    words = ["systemctl", "reboot"]
    done = subprocess.run(words, capture_output=True, text=True, check=False)
    if done.returncode:
        raise RefusedError(f"{' '.join(words)}: {' '.join(done.stderr.split())}")
