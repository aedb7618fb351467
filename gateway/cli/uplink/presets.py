"""``forebay uplink presets``: show the limits of known remote brokers."""

import typer

from gateway.cli.common.terminal import JsonOption, json_text, stdout, table
from gateway.settings.uplink_presets import PRESETS


def list_presets(as_json: JsonOption = False) -> None:
    """List the presets with their limits, the keys that they set, and their sources."""
    if as_json:
        found = {name: [fact._asdict() for fact in preset.facts] for name, preset in PRESETS.items()}
        typer.echo(json_text(found, indent=2))
        return
    rows = [
        (name, fact.subject, fact.text, f"{fact.key} = {json_text(fact.value)}" if fact.key else "", fact.source)
        for name, preset in PRESETS.items()
        for fact in preset.facts
    ]
    stdout().print(table(("preset", "subject", "limit", "sets", "source"), rows))
