"""``forebay resend``."""

import shlex
import sys
import threading
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Annotated, Final

import typer

from gateway.cli.common.command import Invocation, command
from gateway.cli.common.options import SinceOption
from gateway.cli.common.target import Local
from gateway.cli.common.terminal import YesOption, bar, confirm, json_text, print_error, shown, time_of
from gateway.cli.monitor.report import period_arguments
from gateway.common.base.destinations import describe
from gateway.common.errors import NoBrokerError, RefusedError, UsageError
from gateway.common.status.history import HoleRow
from gateway.common.status.report import RESTORE, GapRow
from gateway.common.status.resend import Difference, Resend, names_sources
from gateway.manage.operations import history
from gateway.manage.operations import resend as operations
from gateway.manage.wording.history_text import difference_parts, doubling, hole_cause, place_of_old_rows

_POLL_S: Final = 1.0


@command()
def resend(
    cli: Invocation,
    destination: Annotated[
        str, typer.Argument(help="The name of a destination, or the client id of a subscriber.")
    ] = "",
    since: SinceOption = "",
    until: Annotated[str, typer.Option(metavar="TIME", help="End, in the same forms; the default is now.")] = "",
    force: Annotated[bool, typer.Option("--force", help="Also send to a user with the role device.")] = False,
    yes: YesOption = False,
    correct_times: Annotated[
        bool,
        typer.Option(
            "--correct-times", help="Correct the times from before the clock was set. Delete those rows first."
        ),
    ] = False,
    from_folder: Annotated[
        str,
        typer.Option(
            metavar="FOLDER",
            help="Deliver the history and queues of another data folder: by default all, to all destinations.",
        ),
    ] = "",
    reread: Annotated[
        list[str] | None,
        typer.Option(
            metavar="SOURCE",
            help="Correct the past: resend only this source, with today's reading options and tags; '*' for all. "
            "Repeatable.",
        ),
    ] = None,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Print only the preview, and queue nothing.")] = False,
) -> None:
    """Queue a period again from the history, to write the same rows. Exit code 1 unless all of it was queued."""
    times = period_arguments(since, until)
    if not from_folder and not (destination and since):
        raise UsageError("expected a destination and --since, or --from-folder")
    if from_folder and correct_times:
        raise UsageError("--correct-times is for this gateway's own history, not for --from-folder")
    if from_folder and reread:
        raise UsageError("--reread is for this gateway's own history, not for --from-folder")
    folder = str(Path(from_folder).absolute()) if from_folder and isinstance(cli.gateway, Local) else from_folder
    if dry_run:
        _print_preview(cli, destination, times, folder, reread)
        return
    asks = not yes and not cli.as_json and sys.stdin.isatty()
    # Where nobody can agree, the gateway's refusal names the folder's risks.
    risks = _risks(cli, destination, times[0] or "0", folder if yes or asks else "")
    if reread:
        risks += _differences(cli, destination, times, reread)
    for risk in risks:
        print_error(risk)
    if risks and asks:
        confirm("Resend anyway?")
        yes = True
    if from_folder:
        found = _with_progress(cli, lambda: cli.call(operations.from_folder, folder, destination, *times, force, yes))
    else:
        found = _with_progress(
            cli,
            lambda: cli.call(operations.resend, destination, *times, force, correct_times, reread or None),
        )
    switches = {"--correct-times": correct_times, "--force": force}
    flags = [flag for flag, is_given in switches.items() if is_given] + [
        f"--reread {shlex.quote(name)}" for name in reread or ()
    ]
    typer.echo(json_text(found, indent=2) if cli.as_json else "\n".join(_lines(found, _holes(cli, found), flags)))
    lacking = found["not_stored"] or found["gaps"] or found.get("unlogged")
    if lacking or found["expired"] or found["unnamed"] or found["error"]:
        raise typer.Exit(1)


def _print_preview(
    cli: Invocation, destination: str, times: Sequence[str], folder: str, reread: list[str] | None
) -> None:
    """No resend follows that would report a refusal, so a refusal ends the command here."""
    risks = cli.call(operations.risks, destination, times[0] or "0")
    differences: list[Difference] = []
    if folder:
        risks = [*risks, *cli.call(operations.folder_risks, folder, destination)]
    elif reread:
        differences = cli.call(operations.preview, destination, times[0], times[1], reread)
    if not cli.printed_json({"risks": risks, "differences": differences, "dry_run": True}):
        lines = [*map(shown, risks), *_difference_lines(differences)] or ["the preview has found nothing to warn of"]
        if reread and names_sources(reread):
            lines.append(f"only the messages of {shown(', '.join(reread))} would be resent")
        typer.echo("\n".join([*lines, "dry run: nothing was queued"]))


def _risks(cli: Invocation, destination: str, since: str, folder: str) -> list[str]:
    try:
        risks = cli.call(operations.risks, destination, since)
        if folder:
            risks += [shown(risk) for risk in cli.call(operations.folder_risks, folder, destination)]
    except RefusedError, UsageError:  # the resend reports the same
        return []
    return risks


def _differences(cli: Invocation, destination: str, times: Sequence[str], reread: list[str]) -> list[str]:
    """Say what today's rules do to the rows that were written by others."""
    try:
        found = cli.call(operations.preview, destination, times[0], times[1], reread)
    except RefusedError, UsageError:  # as for the risks
        return []
    return _difference_lines(found)


def _difference_lines(found: list[Difference]) -> list[str]:
    lines = []
    for difference in found:
        heading = f"{shown(difference['source'] or 'all sources')} until {time_of(difference['to'])}"
        lines.append(f"{heading}: {shown('; '.join(difference_parts(difference)))}")
        if twice := doubling(difference):
            place = shown(place_of_old_rows(difference))
            lines.append(f"{heading}: {shown(twice)}, unless you first delete their old rows{place}")
    return lines


def _with_progress(cli: Invocation, run: Callable[[], Resend]) -> Resend:
    target = cli.gateway
    with bar("resending") as show:
        if isinstance(target, Local):
            target.gateway.progress = show
            return run()
        finished = threading.Event()

        def poll() -> None:  # a remote gateway answers the resend only at its end
            while not finished.wait(_POLL_S):
                with suppress(RefusedError, UsageError, NoBrokerError):
                    for state in target.call(operations.progress):
                        show(state["percent"], f"{state['messages']} messages")

        if sys.stderr.isatty():
            threading.Thread(target=poll, daemon=True).start()
        try:
            return run()
        finally:
            finished.set()


def _holes(cli: Invocation, found: Resend) -> list[HoleRow]:
    try:
        return cli.call(history.show)["holes"] if found["not_stored"] else []
    except RefusedError, UsageError, NoBrokerError:  # the result stands without the causes of its holes
        return []


def _is_certain(gap: GapRow) -> bool:
    """Tell whether the log lacks a gap's messages. It can have those of the others, for another subscriber."""
    return gap["messages"] is not None or gap["cause"] == RESTORE


def _lines(found: Resend, holes: list[HoleRow], flags: list[str]) -> list[str]:
    queues = shown(" and ".join(describe(queue).label for queue in found["queues"]))
    messages = f"messages of {shown(', '.join(found['reread']))}" if "only_topics" in found else "messages"
    beginning = time_of(found["from"]) if found["from"] else "the beginning"
    lines = [f"queued {found['messages']} {messages} for {queues}, from {beginning} to {time_of(found['to'])}"]
    sent_unnamed = found.get("unnamed_as_gaps", 0)
    left_out = (
        (found["pending"], "are still in the queue"),
        (found["own"], "may have come from the destination itself"),
        (found["commands"], "are Sparkplug commands, which are never resent"),
        (found["expired"], "have passed their message expiry"),
        (found["unnamed"] - sent_unnamed, "have Sparkplug values that no stored birth names"),
    )
    lines += [f"left out: {count} that {why}" for count, why in left_out if count]
    if sent_unnamed:
        lines.append(f"still a gap: {sent_unnamed} that have Sparkplug values that no stored birth names")
    causes = [hole_cause(period, holes, found) for period in found["not_stored"]]
    for period, cause in zip(found["not_stored"], causes, strict=True):
        times = f"{time_of(period['from'])} to {time_of(period['to'])}"
        if cause:
            lines.append(f"messages may be missing from {times}: {shown(cause)}")
        elif period["to"] == min(found.get("kept_since", 0), found["to"]):
            lines.append(f"not stored for all of its topics: {times}")
        else:
            lines.append(f"no longer stored: {times}")
    if kept_since := found.get("kept_since"):
        lines.append(f"values from before {time_of(kept_since)} may be missing: Forebay did not keep them all")
    elif not all(causes):
        lines.append("`forebay history show` tells how far the history reaches back")
    lines += [
        f"{'not' if _is_certain(gap) else 'possibly not'} in the history: {shown(gap['source'])} from "
        f"{time_of(gap['from'])} to {time_of(gap['to'])} ({gap['cause']})"
        for gap in found["gaps"]
    ]
    if unlogged := found.get("unlogged"):
        lines.append(
            f"possibly not in the history: {unlogged} messages that were sent at QoS 0 in these hours; "
            "the history keeps such messages for a destination with queue_qos0"
        )
    if fills := found.get("fills"):
        lines.append(f"{fills} of the report's gaps will close when the destination has acknowledged the copies")
    if found["error"] and "folder" in found:
        lines.append(f"incomplete: {shown(found['error'])}")
    elif found["stopped_at"] is not None:
        rest = " ".join([f"--since {found['stopped_at']:011d} --until {found['to']:011d}", *flags])
        lines.append(f"stopped: {shown(found['error'])}; continue later with {rest}")
    elif not found["messages"] and len(lines) == 1:
        lines.append("the history has nothing of this period that the destination's subscriptions and ACL include")
    return lines
