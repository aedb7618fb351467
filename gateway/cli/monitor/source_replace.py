"""``forebay source replace``."""

import shlex
from typing import Annotated

import typer

from gateway.cli.common.editing import Editing, edit_command
from gateway.cli.common.target import for_target
from gateway.cli.common.terminal import shown
from gateway.common.errors import UsageError
from gateway.manage.operations import replacement


@edit_command()
def replace(
    cli: Editing,
    name: Annotated[str, typer.Argument(help="Name of the source.")],
    topic: Annotated[
        str, typer.Option("--topic", "-t", metavar="FILTER", help="A filter or a topic of the new device.")
    ] = "",
    node: Annotated[str, typer.Option(metavar="GROUP/NODE", help="The new Sparkplug edge node.")] = "",
    address: Annotated[str, typer.Option(metavar="URL", help="The address of the new PLC.")] = "",
    field: Annotated[
        list[str] | None, typer.Option(metavar="OLD=NEW", help="A field that now has another name. Repeatable.")
    ] = None,
    counter: Annotated[
        list[str] | None,
        typer.Option(metavar="NAME", help="Continue this count from the former device's last value. Repeatable."),
    ] = None,
    added: Annotated[
        str, typer.Option(metavar="NAME", help="The new device, if it was added as a source or has its own login.")
    ] = "",
) -> None:
    """Continue a source's series with a new device, or with a field that its firmware has renamed."""
    fields = {}
    for given in field or ():
        former, separator, new = given.partition("=")
        if not separator:
            raise UsageError(f"--field {given}: expected OLD=NEW, such as ai1=analog1")
        fields[former.strip()] = new.strip()
    replaced = cli.call(replacement.replace, name, topic, node, address, fields or None, counter or None, added)
    lines = [f"{replaced['name']}: its values continue the series of {replaced['series']}", *replaced["notes"]]
    lines += [f"  {for_target(command)}" for command in replaced["resends"]]
    for found in replaced["counters"]:
        command = shlex.join(["forebay", "source", "replace", replaced["name"], "--counter", found["name"]])
        lines += [f"{replacement.counter_offer(found)} After the swap, run:", f"  {for_target(command)}"]
    cli.say("\n".join(map(shown, lines)), **replaced)
