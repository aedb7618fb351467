"""``forebay config export``, ``diff`` and ``apply``."""

import contextlib
import io
import json
from collections.abc import Mapping
from pathlib import Path
from typing import Annotated

import typer

from gateway.cli import fleet
from gateway.cli.common import rollout
from gateway.cli.common.command import Invocation, command
from gateway.cli.common.editing import DryRunOption
from gateway.cli.common.options import UsageError
from gateway.cli.common.remote import Remote
from gateway.cli.common.target import Local, Target
from gateway.cli.common.terminal import YesOption, confirm, json_text, print_error, shown
from gateway.cli.common.transfer import create
from gateway.cli.config import edit
from gateway.cli.config.fleet_file import settings_for
from gateway.cli.config.variables import VariableTable
from gateway.cli.fleet import PLACEHOLDER, Member
from gateway.common.errors import NoBrokerError, RefusedError, os_errors_as
from gateway.common.status.broker import Status
from gateway.common.util import toml_file
from gateway.common.util.files import replace
from gateway.manage.editing.difference_lines import difference_lines
from gateway.manage.operations import broker, desired_state
from gateway.manage.operations import config as operations
from gateway.manage.operations.desired_state import Applied

PruneOption = Annotated[
    bool, typer.Option("--prune", help="Also reset the settings that FILE does not have, except secrets.")
]
VariablesOption = Annotated[
    Path | None,
    typer.Option(
        "--vars", metavar="TABLE", help="CSV file or workbook with a row for each gateway. ${NAME} in FILE is a column."
    ),
]


@command()
def export(
    cli: Invocation,
    out: Annotated[Path | None, typer.Option("--out", "-o", help="File to create (default: stdout).")] = None,
    with_machine: Annotated[
        bool,
        typer.Option("--all", help="Include this gateway's name, files and addresses, which are otherwise comments."),
    ] = False,
    force: Annotated[bool, typer.Option("--force", help="With --out: overwrite an existing file.")] = False,
) -> None:
    """Print the settings, ACL rules and roles without secrets, for config diff and config apply."""
    gateway = cli.gateway
    text = gateway.call(desired_state.export, with_machine)
    if out is not None:
        if force and out.is_file():
            _overwrite(out, text, gateway)
        elif out.is_file():
            raise RefusedError(f"{out}: already exists; use --force to overwrite")
        else:
            create(out, [text.encode()], 0o666)
        cli.say(f"{out}: written", file=out)
    elif cli.as_json:
        typer.echo(json_text(toml_file.load(text.encode()), indent=2))
    else:
        typer.echo(text.encode(), nl=False)  # UTF-8 in any locale


def _overwrite(file: Path, text: str, gateway: Target) -> None:
    """Replace a file atomically, unless it is the gateway's settings file: an export lacks its secrets."""
    settings = gateway.gateway.sources.config if isinstance(gateway, Local) else None
    if settings is not None and file.samefile(settings):
        raise RefusedError(f"{file}: is the gateway's settings file, and an export has no secrets: choose another file")
    with os_errors_as(RefusedError, f"{file}: cannot be written"):
        replace(file.resolve(), text.encode(), file.stat().st_mode & 0o777)


@command()
def diff(
    cli: Invocation,
    file: Annotated[Path | None, typer.Argument(help="Compare the keys in this file instead.")] = None,
    variables: VariablesOption = None,
    prune: PruneOption = False,
) -> None:
    """Show where the running gateway differs from its settings file, or from FILE; exit code 1 when it does."""
    if file is None and (prune or variables):
        raise UsageError(f"{'--prune' if prune else '--vars'}: expected FILE as well")
    (member,) = fleet.members(cli.config, cli.data_dir)
    found: Mapping[str, object]
    if file is None:
        found = drifts = member.target.call(operations.diff)
        lines = [f"- {name} = {drift['running']}\n+ {name} = {drift['file']}" for name, drift in drifts.items()]
    else:
        content = settings_for(member, file, VariableTable(variables) if variables else None)
        found = differences = member.target.call(desired_state.compare, io.BytesIO(content), str(file), prune)
        lines = [shown(line) for line in difference_lines(differences)]
        with contextlib.suppress(NoBrokerError):
            if pending := member.target.call(broker.status)["restart_pending"]:
                print_error(f"saved, but not active until a restart: {', '.join(pending)}")
    for line in [json.dumps(found, indent=2)] if cli.as_json else lines:
        typer.echo(line)
    raise typer.Exit(1 if found else 0)


@command()
def apply(
    cli: Invocation,
    file: Annotated[Path, typer.Argument(help="Settings as config export prints them; {gateway} stands for the name.")],
    variables: VariablesOption = None,
    prune: PruneOption = False,
    yes: YesOption = False,
    dry_run: DryRunOption = False,
    wait: rollout.WaitOption = 60,
    discard: edit.DiscardOption = False,
) -> None:
    """Show how the gateway differs from FILE, ask, and apply all of it or nothing.

    Several gateways are all checked first. They then change one at a time, until one is not healthy afterwards.
    """
    members = fleet.members(cli.config, cli.data_dir)
    table = VariableTable(variables) if variables else None
    contents = {member.name: settings_for(member, Path(member.fill(str(file))), table) for member in members}

    _require_own_names(contents, file)
    effects: dict[str, list[str]] = {}  # on the data of each gateway

    def send(member: Member, dry_run: bool, digest: str = "") -> Applied:
        upload = io.BytesIO(contents[member.name])
        target = member.target.observed(print_error, lambda change: effects.update({member.name: change["effects"]}))
        return target.call(desired_state.apply, upload, member.fill(str(file)), prune, dry_run, digest, discard)

    def change(member: Member) -> Applied:
        plan, gateway, before = plans[member.name], member.target, None
        if dry_run:
            return plan
        with contextlib.suppress(NoBrokerError):
            before = gateway.call(broker.status)
        result = send(member, False, plan["digest"]) if plan["differences"] else plan
        if "confirm_within_s" in result and isinstance(gateway, Remote):
            gateway = edit.confirm_listener(gateway, result)
        if result["fault"]:
            raise RefusedError(f"saved, but the running gateway refused it: {result['fault']}")
        if plan["differences"] and not cli.as_json:
            edit.print_outcome(result | {"file": member.name, "running": result.get("running", before is not None)})
        if before is not None or isinstance(gateway, Remote):
            rollout.require_healthy(gateway, before, wait, _uplinks_at_stake(member.name, plans, statuses))
        return result

    plans = rollout.check_all(members, lambda member: send(member, True), cli.as_json)
    _require_own_client_ids(plans, file)
    statuses: dict[str, Status] = {}
    if len(members) > 1:  # a single gateway may be changed while its broker is down, which can repair it
        statuses = rollout.check_all(members, lambda member: member.target.call(broker.status), cli.as_json)
    changing = [name for name, plan in plans.items() if plan["differences"]]
    for name, plan in plans.items():
        warnings = [*effects.get(name, ()), *plan["grants"]]
        lines = [*difference_lines(plan["differences"]), *(f"warning: {line}" for line in warnings)]
        for line in ([f"== {name} =="] if len(plans) > 1 else []) + (lines or ["no differences"]):
            typer.echo(shown(line), err=cli.as_json)
    if changing and not yes and not dry_run:
        confirm(f"Apply this to {', '.join(changing)}?")
    rollout.roll_out(members, change, cli.as_json)


def _uplinks_at_stake(gateway: str, plans: Mapping[str, Applied], statuses: Mapping[str, Status]) -> set[str]:
    """Name the connected uplinks of the gateways after this one whose uplinks will change."""
    order = list(plans)
    later = [name for name in order[order.index(gateway) + 1 :] if "uplink" in plans[name]["differences"]]
    return {uplink for name in later for uplink in rollout.connected_uplinks(statuses[name])}


def _require_own_names(contents: Mapping[str, bytes], file: Path) -> None:
    """Raise UsageError if two gateways would get one name, under which their rows would replace each other."""
    owners: dict[str, str] = {}
    for gateway, content in contents.items():
        name = str(toml_file.load(content).get("name", ""))
        if name and (other := owners.setdefault(name, gateway)) != gateway:
            raise UsageError(
                f"{file}: {other} and {gateway} would both have the name {name}: "
                f"put {PLACEHOLDER} or a variable in name; nothing was changed"
            )


def _require_own_client_ids(plans: Mapping[str, Applied], file: Path) -> None:
    """Raise UsageError if two gateways would take over each other's session on a remote broker."""
    owners: dict[tuple[str, str], str] = {}
    for name, plan in plans.items():
        for address, client_id in plan["remote_clients"]:
            if (other := owners.setdefault((address, client_id), name)) != name:
                raise UsageError(
                    f"{file}: {other} and {name} would both have the client id {client_id} at {address}: "
                    f"put {PLACEHOLDER} in client_id, or leave it out; nothing was changed"
                )
