"""The key ``values``, which sources, collectors, uplinks and mappings share (docs/reference/values.md)."""

import contextlib
import functools
import re
from collections.abc import Callable
from datetime import datetime, timedelta, timezone, tzinfo
from typing import Final, final
lazy import zoneinfo

from gateway.common.base.value_options import COLUMNS_CHARS_MAX, DEFAULTS, Options
from gateway.common.settings.kinds import Boolean, String, ValueKind
from gateway.common.settings.row_kinds import Key, parse_table, show_table

type Given = bool | dict[str, object]  # the key's TOML value

_EPOCH: Final = datetime(1970, 1, 1)
_OFFSET: Final = re.compile(r"([+-])([01][0-9]):([0-5][0-9])")


@functools.lru_cache(maxsize=64)  # so that equal settings compare equal
def zone_named(name: str) -> Callable[[int], int | None]:
    """Return the function that converts a zone's local times to UTC. Raises ValueError."""
    zone: tzinfo | None = None
    if found := _OFFSET.fullmatch("+00:00" if name == "UTC" else name):
        zone = timezone(timedelta(hours=int(found[1] + found[2]), minutes=int(found[1] + found[3])))
    else:
        with contextlib.suppress(zoneinfo.ZoneInfoNotFoundError, OSError):
            zone = zoneinfo.ZoneInfo(name)
    if zone is None:
        raise ValueError(name)

    def in_utc(local_ms: int) -> int | None:
        local = (_EPOCH + timedelta(milliseconds=local_ms)).replace(tzinfo=zone)
        offset = local.utcoffset()
        if offset is None or offset != local.replace(fold=1).utcoffset():
            return None
        return local_ms - offset // timedelta(milliseconds=1)

    return in_utc


_FIELD: Final = String("the name of a JSON field", lambda name: len(name) <= 256)
_ZONE: Final = String(
    'a time zone such as "Europe/Berlin", "UTC" or "+01:00"', lambda name: not name or zone_named(name)
)
_MARKERS: Final = String("markers in quotes, joined by commas", lambda markers: len(markers) <= 256)
_COLUMNS: Final = String("names in quotes, joined by commas", lambda names: len(names) <= COLUMNS_CHARS_MAX)
_ORDER: Final = String('"dmy", "mdy" or "ymd"', lambda order: order in ("", "dmy", "mdy", "ymd"))
KEYS: Final = {
    "arrival_time": Key(Boolean(), False, "Date values by their arrival, and ignore the device's times."),
    "own_times": Key(Boolean(), False, "Keep the device's times, although its clock seems wrong."),
    "time_zone": Key(_ZONE, "", "Zone of device times that have none, such as Europe/Berlin or +01:00."),
    "decimal_comma": Key(Boolean(), False, "Read 21,5 as 21.5."),
    "name_field": Key(_FIELD, "", "JSON field with a tag's name, or several, such as line,tag."),
    "value_field": Key(_FIELD, "", "JSON field with a tag's value."),
    "time_field": Key(_FIELD, "", "JSON field with the time; also a path, such as header/sent, or date,time."),
    "quality_field": Key(_FIELD, "", "JSON field with a tag's quality."),
    "unit_field": Key(_FIELD, "", "JSON field with a tag's unit."),
    "good_quality": Key(String("a quality in quotes"), "", "The only quality that means good, or several: 128,192."),
    "quoted_numbers": Key(Boolean(), False, 'Read "21.5" and "21.5 kW" as numbers.'),
    "quoted_json": Key(Boolean(), False, "Read the JSON within a text."),
    "no_value": Key(_MARKERS, "", "What the device sends in place of a reading, such as -9999, or several: -9999,n/a."),
    "device_field": Key(_FIELD, "", "JSON field with the device's name, or its path, such as info/serial."),
    "date_order": Key(_ORDER, "", "Order of day, month and year in a date such as 02/03/2026: dmy, mdy or ymd."),
    "split_text": Key(Boolean(), False, "Read delimited or labelled text, such as t=21.5;h=40, as several values."),
    "columns": Key(_COLUMNS, "", "Names of the cells of a row or a delimited payload, such as time,value,quality."),
}


@final
class _Values(ValueKind):
    allowed = f"true, false, or a table with any of {', '.join(KEYS)}"

    def parse(self, value: object) -> Options | None:
        """Return the options, or None if payloads are not read as values."""
        if isinstance(value, bool):
            return DEFAULTS if value else None
        if not isinstance(value, dict):
            raise ValueError
        options = parse_table(Options, KEYS, value)
        return options._replace(zone=zone_named(options.time_zone)) if options.time_zone else options

    def show(self, value: object) -> str:
        return "false" if value is None else "true" if value == DEFAULTS else show_table(KEYS, value)


VALUES: Final = _Values()
