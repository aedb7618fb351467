"""``forebay uplink presets``: show the limits of known remote brokers."""

import typer
from rich.table import Table

from gateway.cli.common.terminal import JsonOption, json_text, stdout
from gateway.settings.uplink_presets import PRESETS


def list_presets(as_json: JsonOption = False) -> None:
    """List the presets with their limits, the keys that they set, and their sources."""
    if as_json:
        found = {name: [fact._asdict() for fact in preset.facts] for name, preset in PRESETS.items()}
        typer.echo(json_text(found, indent=2))
        return
    table = Table(box=None, pad_edge=False)
    for heading in ("preset", "subject", "limit", "sets", "source"):
        table.add_column(heading, overflow="fold")
    for name, preset in PRESETS.items():
        for fact in preset.facts:
            sets = f"{fact.key} = {json_text(fact.value)}" if fact.key else ""
            table.add_row(name, fact.subject, fact.text, sets, fact.source)
    stdout().print(table)
