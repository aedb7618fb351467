"""``--watch``: refresh a result until Ctrl-C."""

import time
from collections.abc import Callable
from typing import Annotated, Any

import typer
lazy from rich.console import RenderableType
lazy from rich.live import Live

from gateway.cli.common.terminal import json_text, stdout

WatchOption = Annotated[
    float, typer.Option("--watch", "-w", min=0, metavar="SECONDS", help="Refresh interval; 0 = print once.")
]


def show(ask: Callable[[], Any], draw: Callable[[Any], RenderableType], as_json: bool, every_s: float) -> None:
    """Print the result of ``ask``, repeating every ``every_s`` seconds if set. Repeated JSON results take one line
    each.
    """
    if not every_s:
        answer = ask()
        if as_json:
            typer.echo(json_text(answer, indent=2))
        else:
            stdout().print(draw(answer))
        return
    console = stdout()
    try:
        if as_json:
            while True:
                typer.echo(json_text(ask()))
                time.sleep(every_s)
        with Live(draw(ask()), console=console, auto_refresh=False, screen=console.is_terminal) as live:
            while True:
                time.sleep(every_s)
                live.update(draw(ask()), refresh=True)
                if not console.is_terminal:  # nothing can be drawn over there: each answer below the last
                    console.print(live.renderable)
    except KeyboardInterrupt:
        raise typer.Exit(0) from None
