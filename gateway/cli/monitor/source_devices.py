"""``forebay source devices``."""

from typing import Annotated

import typer

from gateway.cli.common.command import Invocation, command
from gateway.cli.common.terminal import YesOption, confirm, print_error, shown, stdout, table, time_of
from gateway.common.errors import UsageError
from gateway.manage.operations import device_question
from gateway.manage.operations.device_question import ONE, SEVERAL


@command()
def devices(
    cli: Invocation,
    topic: Annotated[str, typer.Argument(help="The topic that the health asks about.")],
    several: Annotated[bool, typer.Option("--several", help=f"{SEVERAL}.")] = False,
    one: Annotated[bool, typer.Option("--one", help=f"{ONE}.")] = False,
    field: Annotated[
        str, typer.Option(metavar="NAME", help="The field that tells them apart, if the health does not ask about it.")
    ] = "",
    yes: YesOption = False,
) -> None:
    """Show a topic's rows as several devices and as one. An answer also corrects the rows that the history has."""
    if several and one:
        raise UsageError("expected either --several or --one")
    found = cli.call(device_question.answers, topic, field)
    for caution in found["cautions"]:
        print_error(caution)
    if several or one:
        if found["cautions"] and not yes:
            confirm("Answer anyway?")
        settled = cli.call(device_question.answer, topic, "several" if several else "one", field)
        cli.say("\n".join(map(shown, settled["lines"])), **settled)
        raise typer.Exit(0 if settled["is_complete"] else 1)
    if not cli.printed_json(found):
        typer.echo(shown(found["question"]))
        for title, metrics in ((f"{SEVERAL}: --several", found["several"]), (f"{ONE}: --one", found["one"])):
            typer.echo(f"\n{title}")
            rows = [(metric["name"], metric["value"], time_of(metric["timestamp"] or 0)) for metric in metrics]
            stdout().print(table(("name", "value", "time"), rows))
