"""Show how a gateway differs from a settings file: a line for each key and each tag, and no secret."""

from collections.abc import Iterator, Mapping
from typing import Any, NotRequired, TypedDict

from gateway.common.settings.effects import TagTable
from gateway.common.settings.row_kinds import Rows
from gateway.common.settings.table import TABLE
from gateway.manage.toml_text import from_toml, inline, is_list_of_tables, key_text


class Difference(TypedDict):
    """A key's two values, as TOML without secrets; None = not set."""

    gateway: str | None
    file: str | None
    secrets: NotRequired[list[str]]  # the keys of a list whose difference is masked, such as uplink.cloud.password


def difference_lines(differences: Mapping[str, Difference]) -> Iterator[str]:
    """A line begins with - for the gateway's value, with + for the file's, and with ~ if neither is shown."""
    for name, sides in differences.items():
        old, new = (None if text is None else from_toml(text) for text in (sides["gateway"], sides["file"]))
        yield from _lines(name, TABLE[name].kind if name in TABLE else None, old, new)
        for secret in sides.get("secrets") or ([name] if old == new else []):
            yield f"~ {secret}: a secret differs"


def _lines(path: str, kind: object, old: Any, new: Any) -> Iterator[str]:
    if old == new:
        return
    if isinstance(kind, TagTable):
        yield from _of_items(path, _tags(kind, old), _tags(kind, new))
    elif isinstance(kind, Rows) and kind.unique:
        yield from _of_named_rows(path, kind, old or [], new or [])
    elif is_list_of_tables(old) or is_list_of_tables(new):
        yield from _of_items(path, _unnamed_rows(old), _unnamed_rows(new))
    elif isinstance(old, dict) and isinstance(new, dict):
        yield from _of_keys(path, {}, old, new)
    else:
        yield from (f"{sign} {path} = {inline(value)}" for sign, value in (("-", old), ("+", new)) if value is not None)


def _of_keys(path: str, kinds: Mapping[str, object], old: dict[str, Any], new: dict[str, Any]) -> Iterator[str]:
    for key in old | new:
        yield from _lines(f"{path}.{key_text(key)}", kinds.get(key), old.get(key), new.get(key))


def _of_named_rows(path: str, kind: Rows[Any], old: list[dict[str, Any]], new: list[dict[str, Any]]) -> Iterator[str]:
    kinds = {name: key.kind for name, key in kind.keys.items()}
    before, after = ({row[kind.unique]: row for row in rows} for rows in (old, new))
    for name in before | after:
        yield from _of_keys(f"{path}.{key_text(name)}", kinds, before.get(name, {}), after.get(name, {}))
    yield from _of_order(path, before, after)


def _tags(kind: TagTable, text: str | None) -> dict[str, str]:
    return {kind.name_of(tag): inline(tag) for tag in kind.cells(text or "")}


def _unnamed_rows(rows: list[object] | None) -> dict[str, str]:
    return {text: text for text in map(inline, rows or [])}


def _of_items(path: str, before: dict[str, str], after: dict[str, str]) -> Iterator[str]:
    """Compare the texts of tags or rules, which are given by their identities."""
    for identity in before | after:
        if before.get(identity) != after.get(identity):
            sides = (("-", before), ("+", after))
            yield from (f"{sign} {path}: {items[identity]}" for sign, items in sides if identity in items)
    yield from _of_order(path, before, after)


def _of_order(path: str, before: Mapping[str, object], after: Mapping[str, object]) -> Iterator[str]:
    if [name for name in before if name in after] != [name for name in after if name in before]:
        yield f"~ {path}: the order differs"
