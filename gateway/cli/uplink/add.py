"""``forebay uplink add``: validate an ``[[uplink]]`` and add it to the settings file."""

from pathlib import Path
from typing import Annotated

import typer

from gateway.cli.common.control import NoBrokerError, RefusedError, ask
from gateway.cli.common.options import ConfigOption, DataDirOption, UsageError
from gateway.cli.config.edit import stamp
from gateway.cli.status import JsonOption, say
from gateway.settings.entry import RowError
from gateway.settings.file import read, write
from gateway.settings.rows import with_rows
from gateway.settings.table import Sources, load
from gateway.settings.uplink import FIELDS, parsed

Filters = list[str] | None


def add(
    name: Annotated[str, typer.Argument(help="Name of the uplink.", show_default=False)],
    addresses: Annotated[
        list[str],
        typer.Argument(
            metavar="ADDRESS...", help="mqtt://, mqtts://, ws:// or wss:// URLs, in failover order.", show_default=False
        ),
    ],
    out: Annotated[Filters, typer.Option("--out", metavar="FILTER", help="Send these topics; may be repeated.")] = None,
    inward: Annotated[
        Filters, typer.Option("--in", metavar="FILTER", help="Receive these topics from the remote broker.")
    ] = None,
    both: Annotated[
        Filters, typer.Option("--both", metavar="FILTER", help="Forward these topics in both directions.")
    ] = None,
    local_prefix: Annotated[str, typer.Option(help="Topic prefix on the local broker, for all rules.")] = "",
    remote_prefix: Annotated[str, typer.Option(help="Topic prefix on the remote broker.")] = "",
    qos: Annotated[int, typer.Option(min=0, max=2, help="Maximum QoS.")] = 1,
    sets: Annotated[
        list[str] | None, typer.Option("--set", metavar="KEY=VALUE", help="Set another uplink key; may be repeated.")
    ] = None,
    config: ConfigOption = None,
    data_dir: DataDirOption = None,
    as_json: JsonOption = False,
) -> None:
    """Add an uplink to the settings file and apply it to the running broker."""
    if config is None:
        raise UsageError("no settings file to write to: expected --config FILE or FOREBAY_CONFIG")
    rules: list[dict[str, object]] = []
    for direction, filters in (("out", out), ("in", inward), ("both", both)):
        for filter in filters or ():
            rule: dict[str, object] = {"direction": direction, "filter": filter, "qos": qos}
            given = {"local_prefix": local_prefix, "remote_prefix": remote_prefix}
            rules.append(rule | {key: value for key, value in given.items() if value})
    row: dict[str, object] = {"name": name, "addresses": addresses, **_others(sets or []), "rules": rules}
    if not rules:
        raise UsageError("no rule: expected --out, --in or --both with a topic filter")
    try:
        parsed(row, "")
    except RowError as error:
        raise UsageError(f"uplink{error}") from None
    write(config, with_rows(config, read(config), {"uplink": [row]}), stamp())
    state = _apply(config, data_dir, name)
    say(as_json, f"{name}: added to {config}, {state}", name=name, file=config, state=state.removeprefix("but "))


def _others(sets: list[str]) -> dict[str, object]:
    found: dict[str, object] = {}
    for item in sets:
        key, equals, text = item.partition("=")
        if not equals or key not in FIELDS or key in ("name", "addresses", "rules"):
            keys = ", ".join(key for key in FIELDS if key not in ("name", "addresses", "rules"))
            raise UsageError(f"--set: {key}: expected KEY=VALUE with one of the keys {keys}")
        found[key] = FIELDS[key].kind.from_text(text)
    return found


def _apply(config: Path, data_dir: str | None, name: str) -> str:
    """Reload a running broker and return the new uplink's state."""
    options: tuple[tuple[str, object], ...] = () if data_dir is None else (("data_dir", data_dir),)
    path = load(Sources(config, (), options)).control_socket
    try:
        ask(path, {"cmd": "reload"})
        rows = ask(path, {"cmd": "uplinks"})
    except NoBrokerError:
        return "applies at the next start"
    except RefusedError as error:
        return f"but the running broker could not apply it: {error}"
    if any(row["name"] == name for row in rows):
        return "applied"
    return "but the running broker reads other settings"
