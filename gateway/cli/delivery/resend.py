"""``forebay resend``."""

from typing import Annotated

import typer

from gateway.cli.common.options import ConfigOption, DataDirOption
from gateway.cli.common.target import gateway_at
from gateway.cli.common.terminal import JsonOption, json_text, shown, time_of
from gateway.cli.monitor.report import time_argument
from gateway.manage.operations import resend as operations
from gateway.status.resend import Resend


def resend(
    destination: Annotated[str, typer.Argument(help="A persistent session, collector, uplink or Sparkplug host.")],
    since: Annotated[
        str, typer.Option(metavar="TIME", help="Start: a duration before now, or a time such as 2026-01-31T06:00.")
    ],
    until: Annotated[str, typer.Option(metavar="TIME", help="End, in the same forms; the default is now.")] = "",
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
) -> None:
    """Queue a period again from what the log keeps. Exit code 1 if part of it could not be queued."""
    times = time_argument(since), time_argument(until)
    found = gateway_at(config, data_dir).call(operations.resend, destination, *times)
    typer.echo(json_text(found, indent=2) if as_json else "\n".join(_lines(found)))
    if found["not_stored"] or found["expired"] or found["unnamed"] or found["error"]:
        raise typer.Exit(1)


def _lines(found: Resend) -> list[str]:
    queues = shown(" and ".join(found["queues"]))
    lines = [
        f"queued {found['messages']} messages for {queues}, from {time_of(found['from'])} to {time_of(found['to'])}"
    ]
    left_out = (
        (found["pending"], "are still in the queue"),
        (found["own"], "may have come from the destination itself"),
        (found["commands"], "are Sparkplug commands, which are never resent"),
        (found["expired"], "have passed their message expiry"),
        (found["unnamed"], "have Sparkplug values that no stored birth names"),
    )
    lines += [f"left out: {count} that {why}" for count, why in left_out if count]
    lines += [f"no longer stored: {time_of(one['from'])} to {time_of(one['to'])}" for one in found["not_stored"]]
    if found["not_stored"]:
        lines.append("application_log.keep_bytes and keep_age set how far the log reaches back")
    if found["stopped_at"] is not None:
        lines.append(f"stopped: {shown(found['error'])}; continue later with --since {found['stopped_at']:011d}")
    return lines
