"""Read the settings that 0.9.0 or an earlier release has used. The file stays as it is, since it may be read-only.

Some keys of a destination are its *shape*: they decide its stored series, the input of its program, or the safety of
its link. In those releases, an absent key meant another shape than today. A destination that ran with them keeps its
shape, which ``gateway.broker.upgrade.destinations`` records in the data folder.
"""

import json
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from gateway.common.base.limits import UNSET, ClientRule
from gateway.common.settings.groups.collector import CollectorRule
from gateway.common.settings.groups.output import SHAPE_KEYS as OUTPUT_SHAPE_KEYS
from gateway.common.settings.groups.output import offered
from gateway.common.settings.groups.replay import lacks_commands_key, with_commands_key
from gateway.common.settings.products import PRODUCTS
from gateway.common.settings.uplink_presets import NO_PRESET, PRESETS

Row = Mapping[str, Any]
Shapes = dict[str, dict[str, dict[str, object]]]
"""The keys that destinations keep, by table and by name. A key in the row itself takes precedence."""

_COMMANDS: Final = "sparkplug.commands"
SHAPES_FILE: Final = "kept_shapes.json"  # in the data folder
SHAPE_KEYS: Final = {
    "collector": ("values", "exact_times", "sparkplug_values"),
    "output": (*OUTPUT_SHAPE_KEYS, "strict_link"),
    "uplink": ("status_topics", _COMMANDS),
}
RETIRED_SETTINGS: Final = ("store.format",)

_STORE_FILE: Final = "forebay.db"
_FORMER_DRAIN_RATE: Final = 100
_MARK_OF_ADD: Final = "grow_window"  # a retired key, which ``collector add`` wrote into each row


def shapes_in(data_dir: Path, tables: Mapping[str, object]) -> Shapes:
    """Return the shapes that apply. A store without a record has not been upgraded yet, so all rows keep theirs."""
    recorded = recorded_shapes(data_dir)
    if recorded is not None:
        return recorded
    return former_shapes(tables) if os.path.exists(data_dir / _STORE_FILE) else {}


def recorded_shapes(data_dir: Path) -> Shapes | None:
    """Return None if the record is missing or unreadable."""
    try:
        tables = json.loads((data_dir / SHAPES_FILE).read_bytes())
        return {table: {name: dict(keys) for name, keys in rows.items()} for table, rows in tables.items()}
    except OSError, ValueError, TypeError, AttributeError:
        return None


def former_shapes(tables: Mapping[str, object]) -> Shapes:
    """Return what the absent keys of each destination meant in 0.9.0. ``tables`` has the TOML values by name."""
    return {
        table: {str(row.get("name")): _former_shape(table, row) for row in rows_of(tables.get(table))}
        for table in SHAPE_KEYS
    }


def rows_of(value: object) -> list[Row]:
    """Return the rows of a table that has not been validated yet."""
    return [row for row in value if isinstance(row, dict)] if isinstance(value, list) else []


def brought_forward(table: str, row: Row, shapes: Shapes) -> dict[str, Any]:
    """Return a destination's row with the keys that it keeps, and without retired ones."""
    kept, former = shapes.get(table, {}).get(str(row.get("name")), {}), _former_shape(table, row)
    # A kept key lapses once the row leaves no room for it, as with a preset or another type of database.
    present = {key: value for key, value in kept.items() if key in former or key not in SHAPE_KEYS[table]} | dict(row)
    if table == "collector" and _MARK_OF_ADD in row:  # also on another gateway, which has no record of it
        present = former | present
    if table == "uplink" and present.pop(_COMMANDS, False):
        present = with_commands_key(present, True)
    return {key: value for key, value in present.items() if not is_retired(table, key, value)}


def is_retired(table: str, key: str, value: object) -> bool:
    """Tell whether a row's key, or this value of it, has no effect any more."""
    return (table, key) == ("collector", _MARK_OF_ADD) or (table, key, value) == ("uplink", "catch_up", "undecided")


def without_former_rate(client_types: list[ClientRule], collectors: list[CollectorRule]) -> list[ClientRule]:
    """Drop the fixed drain rate that ``collector add`` wrote for a product which now has a pace."""
    paced = {rule.name for rule in collectors if rule.traits.needs_pace}
    return [
        rule._replace(drain_rate=UNSET) if rule.username in paced and rule.drain_rate == _FORMER_DRAIN_RATE else rule
        for rule in client_types
    ]


def _former_shape(table: str, row: Row) -> dict[str, object]:
    former: dict[str, object] = {}
    if table == "collector":
        takes_points = PRODUCTS.get(str(row.get("product")), PRODUCTS["other"]).takes_points
        if row.get("values", False) is not False:
            former = {"exact_times" if takes_points else "sparkplug_values": False}
        elif takes_points:
            former = {"values": False}
    elif table == "output":
        former = dict.fromkeys(offered(row.get("type"), SHAPE_KEYS["output"]), False)
    elif table == "uplink":
        if "status_topics" not in PRESETS.get(str(row.get("preset")), NO_PRESET).defaults():
            former["status_topics"] = "both"
        if lacks_commands_key(row):
            former[_COMMANDS] = True
    return {key: value for key, value in former.items() if key not in row}
