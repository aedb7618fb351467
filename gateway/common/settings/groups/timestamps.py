"""The settings for arrival times: the keys that ``[[collector]]`` and ``[[uplink]]`` share, and whose times to trust.

See docs/reference/values.md.
"""

from collections.abc import Mapping
from typing import Final

from gateway.common.base.stamp import ISO8601, NO_STAMP, OFF, PAYLOAD, PROPERTY, UNIX_MS, Stamp
from gateway.common.settings.entry import core_setting, group
from gateway.common.settings.kinds import Choice, Strings
from gateway.common.settings.row_kinds import Key, parse_table
from gateway.common.settings.uplink_kinds import Text

PLACE: Final[Choice] = Choice(OFF, PAYLOAD, PROPERTY)
FIELD: Final[Text] = Text(
    'a name of 1 to 64 characters other than "value"', lambda name: 0 < len(name) <= 64 and name != "value"
)
FORMAT: Final[Choice] = Choice(UNIX_MS, ISO8601)
KEYS: Final = {
    "timestamp": Key(PLACE, NO_STAMP.place, field="place"),
    "timestamp_field": Key(FIELD, NO_STAMP.field, field="field"),
    "timestamp_format": Key(FORMAT, NO_STAMP.format, field="format"),
}


def stamp_of(row: Mapping[str, object]) -> Stamp:
    """Read the timestamp keys of a table. Raises RowError."""
    return parse_table(Stamp, KEYS, {name: row[name] for name in KEYS if name in row})


def keys_of(stamp: Stamp) -> dict[str, str]:
    """Return the keys that differ from their defaults."""
    return {key: value for key, value, default in zip(KEYS, stamp[:3], NO_STAMP[:3], strict=True) if value != default}


@group("Arrival time")
class TimestampSettings:
    timestamp_trusted_users: list[str] = core_setting(
        "timestamp.trusted_users",
        Strings('a list of user names such as ["line-4"]', bool),
        "trusted_time_users",
        "Users, such as those of other gateways' uplinks, whose forebay-received property becomes the arrival time.",
    )
