"""The options with which collectors and uplinks get the arrival time."""

from typing import Annotated, NamedTuple

import typer

from gateway.cli.common.options import UsageError
from gateway.common.base.stamp import ISO8601, NO_STAMP, OFF, PAYLOAD, PROPERTY, UNIX_MS
from gateway.common.settings.groups.timestamps import FIELD, keys_of

_PROPERTY_HELP = "Send the arrival time as the MQTT 5 user property forebay-received."
_FIELD_HELP = "Name of the payload field; the default is timestamp."
_FORMAT_HELP = f"Format of that field: {UNIX_MS} (default) or {ISO8601}."

NoTimestampOption = Annotated[bool, typer.Option("--no-timestamp", help="Send no arrival time.")]


class TimestampOptions(NamedTuple):
    on: Annotated[bool, typer.Option("--timestamp", help="Add each message's arrival time to its payload.")] = False
    as_property: Annotated[bool, typer.Option("--timestamp-property", help=_PROPERTY_HELP)] = False
    field: Annotated[str, typer.Option("--timestamp-field", metavar="NAME", help=_FIELD_HELP)] = ""
    format: Annotated[str, typer.Option("--timestamp-format", metavar="FORMAT", help=_FORMAT_HELP)] = ""

    def settings(self) -> dict[str, str]:
        """Return the settings keys for these options. A field or a format implies ``--timestamp``."""
        on, as_property, field, format = self
        if as_property:
            if field or format:
                raise UsageError(
                    "--timestamp-field and --timestamp-format apply to the payload, not to --timestamp-property"
                )
            return keys_of(NO_STAMP._replace(place=PROPERTY))
        if not (on or field or format):
            return {}
        if format not in ("", UNIX_MS, ISO8601):
            raise UsageError(f"--timestamp-format {format}: expected {UNIX_MS} or {ISO8601}")
        try:
            FIELD.parse(field or NO_STAMP.field)
        except ValueError:
            raise UsageError(f"--timestamp-field {field}: expected {FIELD.allowed}") from None
        return keys_of(NO_STAMP._replace(place=PAYLOAD, field=field or NO_STAMP.field, format=format or UNIX_MS))

    def changes(self, turn_off: bool) -> dict[str, str]:
        """Return the keys that are given for an existing row, even those with a default value."""
        place = self.settings().get("timestamp")
        if place and turn_off:
            raise UsageError("--no-timestamp: expected no other timestamp option")
        given = {
            "timestamp": OFF if turn_off else place,
            "timestamp_field": self.field,
            "timestamp_format": self.format,
        }
        return {key: value for key, value in given.items() if value}
