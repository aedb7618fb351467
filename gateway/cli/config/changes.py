"""``forebay changes`` and ``forebay undo``."""

from typing import Annotated

import typer

from gateway.cli.common.command import Invocation, command
from gateway.cli.common.editing import Editing, edit_command
from gateway.cli.common.target import chosen_remote, for_target
from gateway.cli.common.terminal import shown, time_of
from gateway.cli.config.edit import confirm_listener, print_outcome
from gateway.common.changes.records import RECORDS_MAX
from gateway.manage.draft import Change
from gateway.manage.operations import changes as operations


@command()
def changes(
    cli: Invocation,
    number: Annotated[int | None, typer.Argument(help="Show every value of this change.")] = None,
    count: Annotated[int, typer.Option("--count", "-n", min=1, max=RECORDS_MAX, help="Number of changes.")] = 20,
) -> None:
    """List who changed which settings, and from what to what, newest last."""
    if number is not None:
        change = cli.call(operations.show, number)
        if not cli.printed_json(change):
            lines = dict.fromkeys(difference["text"] for difference in change["differences"])
            lasting = [f"After an undo: {line}" for line in change["lasting"]]
            _print(change, [*lines, *change["effects"], *change["not_returned"], *lasting])
        return
    found = cli.call(operations.list_, count)
    if cli.printed_json(found):
        return
    for change in found:
        _print(change, change["lines"])
    if not found:
        typer.echo("No change is recorded.")


def _print(change: Change, lines: list[str]) -> None:
    heading = f"{change['number']}  {time_of(change['time_ms'])}  {change['author']}"
    if change["undoes"]:
        heading += f", undoing {change['undoes']}"
    if undone_by := change.get("undone_by"):
        heading += f"  (undone by {undone_by})"
    typer.echo("\n    ".join(map(shown, [heading, *lines])))


@edit_command()
def undo(
    cli: Editing,
    number: Annotated[
        int | None,
        typer.Argument(help="From forebay changes. Default: the last that is not undone."),
    ] = None,
    discard: Annotated[bool, typer.Option("--discard", help="Allow it to delete queued messages.")] = False,
) -> None:
    """Take back one change of the settings, and keep the later ones."""
    result = cli.call(operations.undo, number, discard)
    if "confirm_within_s" in result and (remote := chosen_remote()) is not None:
        confirm_listener(remote, result)
    if cli.printed_json(result):
        raise typer.Exit(1 if result["fault"] else 0)
    cli.say(f"Change {result['undone']} is undone.")
    if resends := result["resends"]:
        cli.say("\n".join([operations.OWN_ROWS, *(f"  {shown(for_target(command))}" for command in resends)]))
    if result["diff"]:
        print_outcome(result)
