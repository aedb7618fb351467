"""``forebay sparkplug probe``: how a live node behaves when its link fails."""

import dataclasses
import sys
import zlib
from pathlib import Path
from typing import Annotated, Any

import typer

from gateway.cli.common.options import ConfigOption, DataDirOption, UsageError
from gateway.cli.common.target import for_target, gateway_at
from gateway.cli.common.terminal import json_text, print_note, shown
from gateway.common.errors import RefusedError, os_errors_as
from gateway.common.util.json_schema import check
from gateway.manage.commission.probe import Question
from gateway.manage.commission.probe_plan import STEPS, ProbePlan
from gateway.manage.commission.probe_verdict import name_of
from gateway.manage.commission.profiles import as_toml, schema
from gateway.manage.operations import nodes, probe_runs
from gateway.manage.operations.probe_runs import run_probe

SECONDS_MAX = 604_800  # a week; nan and inf are rejected too


def _seconds(name: str, minimum: float, help: str) -> Any:
    return typer.Option(name, metavar="SECONDS", min=minimum, max=SECONDS_MAX, help=help)


OverflowOption = Annotated[float, _seconds("--overflow", 0, "Also test its buffer capacity with an outage this long.")]
ReconnectOption = Annotated[float, _seconds("--reconnect", 1, "Time allowed for the node to reconnect.")]
SettleOption = Annotated[float, _seconds("--settle", 0.1, "Time without late data after which a replay is complete.")]
OutageOption = Annotated[float, _seconds("--outage", 0, "Length of the outage.")]


def probe(
    node: Annotated[str, typer.Argument(metavar="GROUP/NODE")],
    client_id: Annotated[str, typer.Option(help="MQTT client id, if the will does not identify the node.")] = "",
    counter: Annotated[str, typer.Option(help="An incrementing metric; use DEVICE/METRIC for a device's metric.")] = "",
    step: Annotated[
        list[str] | None,
        typer.Option("--step", metavar="STEP", help=f"Run only this step; may be repeated: {', '.join(STEPS)}."),
    ] = None,
    overflow: OverflowOption = 0.0,
    reconnect: ReconnectOption = 180.0,
    settle: SettleOption = 10.0,
    outage: OutageOption = 20.0,
    out: Annotated[Path | None, typer.Option("--out", "-o", help="Profile file to write (default: NAME.toml).")] = None,
    force: Annotated[
        bool, typer.Option("--force", help="Overwrite a file that was edited or is not from a probe.")
    ] = False,
    install: Annotated[bool, typer.Option(help="Install the profile on the gateway, where it applies at once.")] = True,
    yes: Annotated[
        bool, typer.Option("--yes", help="Disrupt the device without asking, and skip manual steps.")
    ] = False,
    as_json: Annotated[bool, typer.Option("--json", help="Print findings and verdict as JSON.")] = False,
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
) -> None:
    """Test what a live node retransmits after link failures, and install the result as its profile.

    It first says how long it takes and how much data it may cost, and asks.
    All injected faults are removed on exit, even after an error.
    """
    plan = dataclasses.replace(_plan(step, counter, overflow, reconnect, settle, outage), is_attended=not yes)
    if node.count("/") != 1 or not all(node.split("/")):
        raise UsageError(f"{node}: expected GROUP/NODE")
    target = out if out is not None else Path(f"{name_of(node)}.toml")
    if target.exists() and not force and not _is_unedited(target):
        raise UsageError(f"{target}: already exists; use --force to overwrite")
    gateway = gateway_at(config, data_dir)
    result = run_probe(gateway.call, node, client_id, plan, _tell, lambda question: _ask(question, yes))
    findings, judged = result.findings, result.judged
    if as_json:
        seen = dataclasses.asdict(findings) | {"client_ids": sorted(findings.client_ids)}
        typer.echo(json_text({"node": node, **dataclasses.asdict(judged), "findings": seen}, indent=2))
    else:
        typer.echo(f"{shown(node)}: {judged.verdict}, confidence {judged.confidence}")
        for line in judged.evidence:
            typer.echo(f"  {shown(line)}")
    if result.profile is None:
        raise typer.Exit(1)
    try:
        if install:
            _tell(f"installed on the gateway as the profile {probe_runs.install(gateway.call, node, result)}")
    finally:
        _write(result.profile | ({} if out is None else {"name": out.stem}), target)
    if install and not as_json:
        (row,) = gateway.call(nodes.ladder, node)
        typer.echo(f"{shown(row['answer'])}\nnext: {shown(for_target(row['next_step']))}")


def _tell(line: str) -> None:
    print_note(line, prefix="")


def _plan(
    steps: list[str] | None, counter: str, overflow: float, reconnect: float, settle: float, outage: float
) -> ProbePlan:
    for name in steps or ():
        if name not in STEPS:
            raise UsageError(f"--step {name}: expected one of {', '.join(STEPS)}")
    chosen = tuple(steps) if steps else STEPS[:-1]
    if overflow and "overflow" not in chosen:
        chosen += ("overflow",)
    probe_plan = dataclasses.replace(ProbePlan(), overflow_ms=round(overflow * 1000)) if overflow else ProbePlan()
    return dataclasses.replace(
        probe_plan,
        steps=chosen,
        counter=counter or None,
        reconnect_ms=round(reconnect * 1000),
        settle_ms=round(settle * 1000),
        outage_ms=round(outage * 1000),
        margin_ms=min(ProbePlan().margin_ms, round(settle * 1000)),
    )


def _ask(question: Question, yes: bool) -> bool:
    if yes:
        if not question.is_extra:
            _tell(f"{question.text} yes")
        return not question.is_extra
    typer.echo(f"{shown(question.text)} [y/N] ", err=True, nl=False)  # stdout is for the result
    line = sys.stdin.readline()
    if not line:
        raise typer.Abort
    return line.strip().lower() in ("y", "yes")


def _heading(text: str) -> str:
    checksum = zlib.crc32(text.encode())
    return f"# Written by forebay sparkplug probe ({checksum:08x}). To install it, run forebay profile add FILE.\n"


def _is_unedited(path: Path) -> bool:
    """Tell whether a file is unchanged since an earlier probe wrote it, so that replacing it loses no manual edits."""
    try:
        heading, _, text = path.read_text(encoding="utf-8").partition("\n")
    except OSError, ValueError:
        return False
    return heading + "\n" == _heading(text)


def _write(values: dict[str, Any], path: Path) -> None:
    text = as_toml(values)
    with os_errors_as(RefusedError, f"{path}: cannot be written"):
        path.write_text(_heading(text) + text, encoding="utf-8")
    for fault in check(values, schema()):
        typer.echo(f"forebay: {path}: {fault}", err=True)  # of a name that --out gave
    print_note(f"{path}: written", prefix="")
