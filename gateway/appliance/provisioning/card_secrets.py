"""Erase the secrets in a value of the card, and put the stored ones back where the card has only their blanks.

A password or token becomes "". An address keeps its host, and has *** in place of its secret part.
"""

from typing import Any, Final

from gateway.common.util.masking import MASK, mask_path, mask_urls

PASSWORD: Final = "password"
_WEBHOOKS: Final = ("webhook", "teams_url", "slack_url", "heartbeat_url")  # the path of these is their secret


def is_secret(key: str) -> bool:
    return key.lower() == "token" or (PASSWORD in key.lower() and not key.endswith("_file"))


def erased(key: str, value: Any) -> Any:
    if isinstance(value, dict):
        return {inner_key: erased(inner_key, inner) for inner_key, inner in value.items()}
    if isinstance(value, list):
        return [erased(key, item) for item in value]
    if not isinstance(value, str):
        return value
    if is_secret(key):
        return ""
    if key.rpartition(".")[2] in _WEBHOOKS:
        return mask_path(value)
    return mask_urls(value) if key in ("addresses", "proxy") else value


def restored(key: str, value: Any, stored: Any) -> Any:
    """Return the card's value with the secrets of the ``stored`` one. Raises LookupError for one that is missing."""
    if isinstance(value, dict):
        known = stored if isinstance(stored, dict) else {}
        return {inner_key: restored(inner_key, inner, known.get(inner_key)) for inner_key, inner in value.items()}
    if isinstance(value, list):
        return [restored(key, item, _counterpart(key, item, stored)) for item in value]
    if isinstance(stored, str) and value == erased(key, stored):
        return stored
    if isinstance(value, str) and "://" in value and value.endswith(MASK):
        raise LookupError(key)
    return value


def _counterpart(key: str, item: Any, stored: Any) -> Any:
    """Find the stored item of a list: a table by its name, and an address by what is left of it."""
    for other in stored if isinstance(stored, list) else ():
        if isinstance(item, dict) and isinstance(other, dict) and other.get("name") == item.get("name"):
            return other
        if isinstance(item, str) and erased(key, other) == item:
            return other
    return None
