"""``forebay uplink test``: test a connection step by step."""

from typing import Annotated

import typer

from gateway.cli.common import completion
from gateway.cli.common.options import ConfigOption, DataDirOption, SetOption
from gateway.cli.common.target import gateway_at
from gateway.cli.common.terminal import JsonOption, json_text, shown
from gateway.manage.operations import uplinks


def check_uplink(
    name: Annotated[
        str,
        typer.Argument(
            help="Name of the uplink in the settings.", show_default=False, autocompletion=completion.uplinks
        ),
    ],
    topics: Annotated[
        list[str] | None,
        typer.Option(
            "--publish", metavar="TOPIC", help="Also send an empty message on this local topic, mapped by the rules."
        ),
    ] = None,
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    sets: SetOption = None,
    as_json: JsonOption = False,
) -> None:
    """Test every address of an uplink, whether or not it is running. Exit code 1 if any fails.

    Connects as the uplink does, with its will, heartbeat, status message and subscriptions.
    """
    results = gateway_at(config, data_dir, sets).call(uplinks.test, name, topics or None)
    if as_json:
        typer.echo(json_text(results, indent=2))
    for result in () if as_json else results:
        typer.echo(result["address"])
        for step in result["steps"]:
            typer.echo(f"  {step['step']:<10} ok      {shown(step['result'])}")
        if not result["works"]:
            typer.echo(f"  {result['failed']:<10} FAILED  {shown(result['error'] or '')}")
    if not all(result["works"] for result in results):
        raise typer.Exit(1)
