"""The settings for arrival times: the keys that ``[[collector]]`` and ``[[uplink]]`` share, and whose times to trust.

See docs/reference/arrival-time.md.
"""

from collections.abc import Mapping
from typing import Final, final

from gateway.core.base.stamp import ISO8601, NO_STAMP, OFF, PAYLOAD, PROPERTY, UNIX_MS, Stamp
from gateway.settings.entry import core_setting, group
from gateway.settings.kinds import Choice, listed, quoted
from gateway.settings.row_kinds import Key, parse_table
from gateway.settings.uplink_kinds import Text

PLACE: Final = Choice(OFF, PAYLOAD, PROPERTY)
FIELD: Final = Text(
    'a name of 1 to 64 characters other than "value"', lambda name: 0 < len(name) <= 64 and name != "value"
)
FORMAT: Final = Choice(UNIX_MS, ISO8601)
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
    return {key: value for key, value, default in zip(KEYS, stamp, NO_STAMP, strict=True) if value != default}


@final
class UserNames:
    """A list of user names. As text: NAME,NAME."""

    allowed = 'a list of user names such as ["line-4"]'

    def parse(self, value: object) -> list[str]:
        if not isinstance(value, list) or not all(isinstance(name, str) and name for name in value):
            raise ValueError
        return list(value)

    def from_text(self, text: str) -> object:
        return listed(text)

    def show(self, value: object) -> str:
        assert isinstance(value, list)
        return "[" + ", ".join(quoted(name) for name in value) + "]"


@group("Arrival time")
class TimestampSettings:
    timestamp_trusted_users: list[str] = core_setting(
        "timestamp.trusted_users",
        UserNames(),
        "trusted_time_users",
        "Users, such as those of other gateways' uplinks, whose forebay-received property becomes the arrival time.",
    )
