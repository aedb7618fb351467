"""The values of a settings file, with a stand-in for each secret."""

import hashlib
import json
import tomllib
from typing import Any, Final

from gateway.common.settings import sources
from gateway.common.settings.earlier_settings import RETIRED_SETTINGS, is_retired
from gateway.common.settings.effects import TagTable
from gateway.common.settings.kinds import ValueKind
from gateway.common.settings.row_kinds import Rows
from gateway.common.settings.table import TABLE
from gateway.common.util.masking import MASK

type Values = dict[str, Any]
"""TOML values by dotted name."""

FINGERPRINT: Final = "$secret"  # the key of a stand-in. It tells that a secret has changed, and is never shown.
SHOWN: Final = "shown"
_FINGERPRINT_BYTES: Final = 4


def values_of(text: str) -> Values:
    """Return the values of a settings text, secrets included. Raises SettingsError if it is no TOML."""
    values = sources.flat(sources.parse(text.encode(), "the settings"), TABLE)
    return dict(json.loads(json.dumps(values, default=str)))  # as they are stored: TOML also has dates


def snapshot(values: Values, secrets: dict[str, Any] | None = None) -> Values:
    """Replace each secret by a stand-in. ``secrets`` collects them by their fingerprints."""
    found = {} if secrets is None else secrets
    return {name: _masked_setting(name, value, found) for name, value in values.items()}


def is_stand_in(value: object) -> bool:
    return isinstance(value, dict) and FINGERPRINT in value


def public(value: Any) -> Any:
    """Return a snapshot's value as the settings are shown, with ``***`` for a secret."""
    if is_stand_in(value):
        return value[SHOWN]
    if isinstance(value, dict):
        return {key: public(inner) for key, inner in value.items()}
    return [public(inner) for inner in value] if isinstance(value, list) else value


def digest(value: object, size: int = 8) -> str:
    return hashlib.blake2b(json.dumps(value, sort_keys=True).encode(), digest_size=size).hexdigest()


def _masked_setting(name: str, value: Any, secrets: dict[str, Any]) -> Any:
    """A retired key is no secret. Stored changes have its plain value."""
    if name in RETIRED_SETTINGS:
        return value
    return _masked(TABLE[name].kind if name in TABLE else None, value, secrets, table=name)


def _masked(kind: ValueKind | None, value: Any, secrets: dict[str, Any], table: str = "") -> Any:
    if isinstance(kind, Rows) and isinstance(value, list) and all(isinstance(row, dict) for row in value):
        kinds = {name: key.kind for name, key in kind.keys.items()}

        def of_key(name: str, inner: Any) -> Any:
            return inner if is_retired(table, name, inner) else _masked(kinds.get(name), inner, secrets)

        return [{name: of_key(name, inner) for name, inner in row.items()} for row in value]
    if isinstance(kind, TagTable) or (isinstance(value, int | float) and kind is not None):
        return value
    try:
        text = f'"{MASK}"' if kind is None else kind.show(kind.parse(value))
    except ValueError:
        text = f'"{MASK}"'  # an unknown key or an invalid value may be a secret in the wrong place
    if MASK not in text:
        return value
    shown = tomllib.loads(f"value = {text}")["value"]
    if shown == value:  # such as the label "*** spare ***"
        return value
    fingerprint = digest(value, _FINGERPRINT_BYTES)
    secrets[fingerprint] = value
    return {FINGERPRINT: fingerprint, SHOWN: shown}
