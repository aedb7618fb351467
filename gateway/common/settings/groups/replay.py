"""The settings of the Sparkplug replay: ``[uplink.sparkplug]`` and ``[primary_host]`` (docs/reference/sparkplug.md)."""

import dataclasses
import json
from collections.abc import Mapping
from typing import Final, final

from gateway.common.settings.entry import RowError, group, setting
from gateway.common.settings.groups.bridge import TOPIC_LEVEL
from gateway.common.settings.kinds import Boolean, Choice, Duration, Integer, Strings
from gateway.common.settings.row_kinds import keys_of, parse_table, row_key, show_table
from sparkplug.topic import check_id

LIVE_FIRST: Final = "live_first"
IN_ORDER: Final = "in_order"
AUTO: Final = -1  # of primary_host.max_rate
NODE_TOPICS: Final = "spBv1.0/+/+/+/#"  # messages of edge nodes and commands to them; not STATE

_HISTORY: Final = Choice(LIVE_FIRST, IN_ORDER)
_WINDOW: Final = Duration(0, 86400, ms=True)
_HISTORY_HELP: Final = "After an outage: send live values at once and history beside them, or all history first."
_WINDOW_HELP: Final = "Data sent this long before the loss of the host or the link is sent again."
_STAND_IN_HELP: Final = "Tell local nodes that the host is online while the gateway can store their data."


def _is_node_name(name: str) -> bool:
    return name.isprintable() and all(check_id("", level) for level in name.split("/", 1))


NODE_NAMES: Final = Strings(
    'a list of groups or edge nodes, such as ["Plant", "Yard/crane"]', _is_node_name, frozen=True
)


@final
@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class SparkplugRow:
    """The ``[uplink.sparkplug]`` table of an uplink."""

    primary_host: str = row_key(TOPIC_LEVEL, "")  # "" = send whenever the link is up
    legacy_state: bool = row_key(Boolean(), False)
    history: str = row_key(_HISTORY, LIVE_FIRST)
    replay_window_ms: int = row_key(_WINDOW, "2m", name="replay_window")
    commands: bool = row_key(Boolean(), False)
    stand_in: bool = row_key(Boolean(), False)
    nodes: tuple[str, ...] = row_key(NODE_NAMES, [])  # empty = all
    keep_timestamps: bool = row_key(Boolean(), False)
    unlimited: bool = False  # the uplink's max_rate says so explicitly


KEYS: Final = keys_of(SparkplugRow)


def lacks_commands_key(uplink: Mapping[str, object]) -> bool:
    """Tell whether an uplink's row forwards Sparkplug, and does not say whether the host may write."""
    table = uplink.get("sparkplug")
    return table is True or (isinstance(table, dict) and "commands" not in table)


def with_commands_key(uplink: Mapping[str, object], commands: bool) -> dict[str, object]:
    """Write the choice out, unless the row has made it."""
    if not lacks_commands_key(uplink):
        return dict(uplink)
    table = uplink["sparkplug"]
    return {**uplink, "sparkplug": (table if isinstance(table, dict) else {}) | {"commands": commands}}


@final
class SparkplugTable:
    """The setting type of ``[uplink.sparkplug]``: a table, which may be empty, or false for none."""

    allowed = f"a table with the optional keys {', '.join(KEYS)}"

    def parse(self, value: object) -> SparkplugRow | None:
        if isinstance(value, bool):
            return self.parse({}) if value else None
        if not isinstance(value, dict):
            raise ValueError
        row = parse_table(SparkplugRow, KEYS, value)
        if (row.stand_in or row.legacy_state) and not row.primary_host:
            raise RowError(".primary_host", "", "a host id, since stand_in or legacy_state is set")
        return row

    def from_text(self, text: str) -> object:
        try:
            return json.loads(text)
        except ValueError, RecursionError:
            return text

    def show(self, value: object) -> str:
        return "false" if value is None else show_table(KEYS, value)


@group("Sparkplug replay")
class ReplaySettings:
    primary_host_id: str = setting(
        "primary_host.id",
        TOPIC_LEVEL,
        "",
        "Id of a Sparkplug primary host that connects to this gateway and gets the data it missed; empty = none.",
    )
    primary_host_history: str = setting("primary_host.history", _HISTORY, LIVE_FIRST, _HISTORY_HELP)
    primary_host_replay_window: int = setting("primary_host.replay_window", _WINDOW, "2m", _WINDOW_HELP)
    primary_host_max_rate: int = setting(
        "primary_host.max_rate",
        Integer(0, 1_000_000, {"unlimited": 0, "auto": AUTO}),
        "auto",
        "Maximum messages per second of history; auto = 1,000 beyond the live traffic, and 1 MiB.",
    )
    primary_host_keep_timestamps: bool = setting(
        "primary_host.keep_timestamps",
        Boolean(),
        False,
        "Keep each payload's original timestamp, for a host that ignores those of the metrics.",
    )
    primary_host_stand_in: bool = setting("primary_host.stand_in", Boolean(), False, _STAND_IN_HELP)
