"""``forebay source copy``."""

from typing import Annotated

import typer

from gateway.cli.common.editing import Editing, edit_command
from gateway.cli.common.terminal import shown
from gateway.manage.operations import copies


@edit_command()
def copy(
    cli: Editing,
    name: Annotated[str, typer.Argument(help="Name of the source to copy.")],
    to: Annotated[str, typer.Argument(help="Name of the new machine.")],
    address: Annotated[str, typer.Option(metavar="URL", help="The address of the new PLC.")] = "",
    topic: Annotated[str, typer.Option("--topic", "-t", metavar="FILTER", help="The topics of the new machine.")] = "",
    node: Annotated[str, typer.Option(metavar="GROUP/NODE", help="The new Sparkplug edge node.")] = "",
    label: Annotated[str, typer.Option(metavar="TEXT", help="What people call the new machine.")] = "",
) -> None:
    """Add an identical machine, with all options and tags of another. Logins and passwords are not copied."""
    copied = cli.call(copies.copy, name, to, address, topic, node, label)
    cli.say(shown(f"{to}: added as a copy of {copied['original']}, on {copied['topic']}"), **copied)
