"""A machine's first label, pause or tags come with a new ``[[source]]``, but the owner has changed only these keys."""

from collections.abc import Mapping
from typing import Any, Final

from gateway.common.changes.differences import ROW, Difference, compare
from gateway.common.settings.groups.source import LINKS, has_only_tags

_IDENTITY: Final = ("name", "silence", *LINKS)  # in a row without topics, whose silence is never


def by_key(difference: Difference) -> list[Difference]:
    """Split the addition or removal of a row that only holds such keys. Return [] for any other difference."""
    path, before, after = difference["path"], difference["before"], difference["after"]
    row = before if after is None else after
    if len(path) != ROW or path[0] != "source" or not isinstance(row, dict):
        return []
    if not _has_topics(row):
        bare = {key: value for key, value in row.items() if key in _IDENTITY}
    elif before is None and has_only_tags(row):
        bare = {key: value for key, value in row.items() if key != "tags"}
    else:
        return []
    return compare({"source": [before or bare]}, {"source": [after or bare]})


def _has_topics(row: Mapping[str, Any]) -> bool:
    return bool(row.get("topic") or row.get("node"))
