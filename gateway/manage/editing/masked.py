"""Put a gateway's secrets back into values that it printed with ``***`` in their place."""

import json
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from gateway.common.errors import ForbiddenError
from gateway.common.settings.groups.input import InputRow
from gateway.common.settings.groups.output import SECRETS, OutputRow
from gateway.common.settings.groups.uplink import FIELDS, UplinkRow
from gateway.common.settings.row_kinds import Rows
from gateway.common.settings.table import TABLE
from gateway.common.util.masking import MASK, mask_urls
from gateway.manage.gateway import Gateway

_PEER: Final = ("addresses", "proxy", "insecure", "verify_name", "ca", "server_name")  # who receives a password
_QUERY: Final = f"?{MASK}"
_LOGIN: Final = f"://{MASK}"  # an "@" in a path or a query is masked like a login


def has_mask(value: object) -> bool:
    return MASK in json.dumps(value, default=str)


def unmasked(gateway: Gateway, name: str, value: Any, missing: list[str]) -> Any:
    """Return a setting's TOML value with the gateway's secrets. An uplink, input or output that names no
    password keeps its own.

    Each secret that the gateway lacks is named in ``missing`` and gets a valid stand-in, which must not be saved.
    """
    own = getattr(gateway.settings, TABLE[name].field)
    if isinstance(value, str) and name.startswith("alarms.") and (value == MASK or value.endswith(f"/{MASK}")):
        if json.loads(TABLE[name].kind.show(own)) == value:
            return own
        missing.append(name)
        return value.replace(MASK, "missing")
    kind = TABLE[name].kind
    if isinstance(kind, Rows) and kind.unique == "name" and isinstance(value, list):
        by_name = {row.name: row for row in own}
        value = [_with_own_texts(kind, row, by_name) if isinstance(row, dict) else row for row in value]
    if name not in ("uplink", "input", "output") or not isinstance(value, list):
        return _url(value, [own] if isinstance(own, str) else [], name, missing)
    rows = {row.name: row for row in own}
    restorers: dict[str, Callable[..., dict[str, Any]]] = {
        "uplink": partial(_uplink, gateway),
        "input": with_input_password,
        "output": _output,
    }
    restore = restorers[name]
    return [restore(row, rows.get(str(row.get("name"))), missing) if isinstance(row, dict) else row for row in value]


def _with_own_texts(kind: Rows[Any], row: dict[str, Any], own_rows: dict[str, Any]) -> dict[str, Any]:
    """A text that is no secret, such as a label, is masked too if it has an address with a login or a query."""
    own, texts = own_rows.get(str(row.get("name"))), {}
    for name, key in kind.keys.items():
        text = getattr(own, key.field or name, None)
        is_masked_form = isinstance(text, str) and row.get(name) == mask_urls(text)
        if is_masked_form and not key.secret and has_mask(row[name]):
            texts[name] = text
    return row | texts


def with_input_password(row: dict[str, Any], own: InputRow | None, missing: list[str]) -> dict[str, Any]:
    if row.get("password", MASK) == MASK and own is not None and own.password and row.get("user") == own.user:
        return row | {"password": own.password}
    if row.get("password") == MASK:
        missing.append(f"input.{row.get('name')}.password")
    return row


def _output(row: dict[str, Any], own: OutputRow | None, missing: list[str]) -> dict[str, Any]:
    row = dict(row)
    for key in SECRETS:
        user = "proxy_user" if key == "proxy_password" else "user"
        is_same_login = own is not None and row.get(user, "") == getattr(own, user) and row.get("type") == own.type
        if row.get(key, MASK) == MASK and is_same_login and getattr(own, key):
            row[key] = getattr(own, key)
        elif row.get(key) == MASK:
            missing.append(f"output.{row.get('name')}.{key}")
    return row


def _url(value: Any, own: list[str], name: str, missing: list[str]) -> Any:
    if not isinstance(value, str) or not (value.endswith(_QUERY) or _LOGIN in value) or "://" not in value:
        return value
    for url in own:
        if mask_urls(url) == value:
            own.remove(url)  # two addresses may look the same when masked
            own.append(url)
            return url
    missing.append(name)
    return value.replace(_QUERY, "?missing").replace(f"{_LOGIN}@", "://").replace(_LOGIN, "://missing")


def _uplink(gateway: Gateway, row: dict[str, Any], own: UplinkRow | None, missing: list[str]) -> dict[str, Any]:
    at, row = f"uplink.{row.get('name')}", dict(row)
    if isinstance(row.get("addresses"), list):
        urls = [] if own is None else [str(address) for address in own.addresses]
        row["addresses"] = [_url(address, urls, f"{at}.addresses", missing) for address in row["addresses"]]
    if row.get("password", MASK) != MASK:
        return row
    if own is not None and own.password and row.get("user") == own.user and not row.get("password_file"):
        if not gateway.caller.is_admin and not _is_same_peer(row, own):
            raise ForbiddenError(f"{at}: sending its stored password to another broker requires the admin role")
        row["password"] = own.password
    elif "password" in row:
        missing.append(f"{at}.password")
    return row


def _is_same_peer(row: dict[str, Any], own: UplinkRow) -> bool:
    try:
        return all(FIELDS[key].kind.parse(row.get(key, FIELDS[key].default)) == getattr(own, key) for key in _PEER)
    except ValueError:
        return False


def complaint(missing: list[str]) -> str:
    return (
        f"{', '.join(missing)}: {MASK} stands for the gateway's own secret, but it has none for this: give the value, "
        "or name a file that has it; nothing was changed"
    )
