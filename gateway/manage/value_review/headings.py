"""Find a list of names that belongs to rows whose cells are named by their position."""

from typing import Any, Final

from gateway.common.base.value_options import COLUMNS_CHARS_MAX, Options
from gateway.manage.value_review.fields import LEAVES_MAX, SIBLINGS_MAX, Parsed
from gateway.manage.value_review.transient import looks_generated
from gateway.values import roles
from gateway.values.roles import NAME, words_of
from gateway.values.scalars import (
    is_number,
)

_HEADING_WORDS: Final = frozenset("names fields columns cols labels header headers keys channels tags".split())
_LISTS_MAX: Final = 200


def review_headings(own: Parsed, messages: list[Parsed], options: Options) -> None:
    """Suggest the names as columns, unless they would also rename another list, or differ between messages."""
    last_levels = {value.name.rpartition("/")[2] for value in own.result.values[:LEAVES_MAX] if is_number(value.value)}
    if options.columns or "1" not in last_levels:
        return
    lists = _lists_in(own)
    for key, items in lists:
        names = _headings(key, items)
        row_keys = {other for other, row in lists if len(row) == len(names) and any(is_number(cell) for cell in row)}
        if len(names) < 2 or not row_keys:
            continue
        doubt = own.result.doubt("name_table").concerns(key)
        columns = ",".join(names)
        can_be_typed = len(columns) <= COLUMNS_CHARS_MAX and columns.split(",") == names
        if can_be_typed and len(row_keys) == 1 and all(_agrees(parsed, key, names) for parsed in messages):
            own.result.doubts.pop("unnamed_columns", None)
            doubt.suggest("columns", columns)
        return


def _agrees(parsed: Parsed, key: str, names: list[str]) -> bool:
    return all(_headings(key, items) == names for other, items in _lists_in(parsed) if other == key)


def _lists_in(parsed: Parsed) -> list[tuple[str, list[Any]]]:
    """Return the first lists with their keys. A list under a date has the key of its object."""
    found: list[tuple[str, list[Any]]] = []
    _add_lists(parsed.document, "", found)
    return found


def _add_lists(content: Any, key: str, found: list[tuple[str, list[Any]]]) -> None:
    if len(found) >= _LISTS_MAX:
        return
    if isinstance(content, list):
        found.append((key, content[:LEAVES_MAX]))
        for item in content[:SIBLINGS_MAX]:
            _add_lists(item, key, found)
    elif isinstance(content, tuple):
        for inner_key, inner in content[:SIBLINGS_MAX]:
            _add_lists(inner, key if looks_generated(inner_key) else inner_key, found)


def _headings(key: str, items: list[Any]) -> list[str]:
    """Return the names in a list of texts or of named objects, or none if it is another list."""
    if _HEADING_WORDS.isdisjoint(words_of(key)[-1:]):
        return []
    names = [_name_of(item) for item in items]
    return names if all(names) and len(set(names)) == len(names) else []


def _name_of(item: Any) -> str:
    if isinstance(item, tuple):
        names = [content for key, content in item if roles.usual_role(key).kind == NAME]
        return _name_of(names[0]) if names else ""
    return item if isinstance(item, str) and not is_number(item) else ""
