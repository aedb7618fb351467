"""Read the value of a setting as a person types or pastes it."""

import contextlib
import json

from gateway.common.settings.kinds import ValueKind
from gateway.manage.toml_text import from_toml


def typed_value(kind: ValueKind, text: str) -> object:
    """Read a value as ``config get`` prints it, or in the setting's short form."""
    readings = []
    for read in (from_toml, json.loads) if text.startswith(('"', "[", "{")) else ():
        with contextlib.suppress(ValueError, RecursionError):
            readings.append(json.loads(json.dumps(read(text), default=str)))
    if readings and isinstance(readings[0], str):
        return readings[0]
    readings.append(kind.from_text(text))
    for value in readings:
        with contextlib.suppress(ValueError):
            kind.parse(value)
            return value
    return readings[0]
