"""Put differences into words, such as "oven: scale of Zone150 from 0.1 to 0.01"."""

import contextlib
import json
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Any, Final

from gateway.common.base.wording import first_few, plural
from gateway.common.changes.differences import (
    CELL,
    KEY,
    ROW,
    SETTING,
    TAG,
    Difference,
    Path,
    key_at,
    may_be_kept,
    tags_at,
)
from gateway.common.changes.machine_keys import by_key
from gateway.common.changes.snapshot import is_stand_in, public
from gateway.common.messages import message
from gateway.common.settings.effects import DELETES_ROWS, Cells
from gateway.common.settings.groups.source import LINKS
from gateway.common.settings.row_kinds import Unset
from gateway.common.settings.table import TABLE

LINES_MAX: Final = 20  # of a summary
_NAMES_MAX: Final = 5
_VALUE_CHARS_MAX: Final = 200
ROWS_STAY_DELETED: Final = (
    "Rows that the retention has deleted do not come back. Once the retention is long enough again, a resend "
    "restores those that the gateway's history still has. Older rows need a backup of the database."
)


def summary(differences: Sequence[Difference]) -> list[str]:
    """Return a few lines. The tags that a PLC gains share one line, and so do those that it loses."""
    groups: dict[object, list[Difference]] = {}
    for number, difference in enumerate(_told(differences)):
        path = difference["path"]
        is_whole_tag = len(path) == TAG and path[0] == "input" and tags_at(path)  # a device's row is an edit of a value
        groups.setdefault((*path[:KEY], difference["after"] is None) if is_whole_tag else number, []).append(difference)
    if len(groups) > LINES_MAX and len(merged := _once_for_alike(list(groups.values()))) <= LINES_MAX:
        return merged
    shown, rest = list(groups.values())[:LINES_MAX], list(groups.values())[LINES_MAX:]
    lines = [_of_tags(group) if len(group) > 1 else line(group[0]) for group in shown]
    lines = list(dict.fromkeys(lines))  # a source and its declaration are renamed together
    return [*lines, f"and {sum(map(len, rest))} more"] if rest else lines


def _once_for_alike(groups: list[list[Difference]]) -> list[str]:
    """Give the things with the same change one line, such as "m1, m2 and 98 more: tag Power set"."""
    things: dict[str, dict[str, None]] = {}
    for group in groups:
        thing, _, what = (_of_tags(group) if len(group) > 1 else line(group[0])).partition(": ")
        things.setdefault(what, {})[thing] = None
    return [": ".join(filter(None, (first_few(list(names), _NAMES_MAX), what))) for what, names in things.items()]


def _told(differences: Sequence[Difference]) -> Iterator[Difference]:
    """Yield what the owner has changed, without the keys that the gateway writes down along with it."""
    edits = [one["path"] for one in differences if len(one["path"]) >= KEY and one["path"][0] == "source"]
    edited = {path[ROW - 1] for path in edits if path[KEY - 1] not in LINKS}
    edits_of = Counter(path[ROW - 1] for path in edits)
    with_new_topics = {path[ROW - 1] for path in edits if path[KEY - 1] in ("topic", "node")}
    had_topics = {one["path"][ROW - 1] for one in differences if _is_of_topics(one) and one["before"]}
    for difference in differences:
        path, values = difference["path"], (difference["before"], difference["after"])
        if len(path) == KEY and path[0] == "source":
            name, key = path[ROW - 1], path[-1]
            if key in LINKS and name in edited and values in ((None, name), (name, None)):  # that is the default
                continue
            if key in ("own_levels", "former_logins") and edits_of[name] > 1:
                continue
            if key == "silence" and name in with_new_topics and values in ((None, "never"), ("never", None)):
                continue  # a source without topics has no silence alarm either
            if key == "silence" and name in with_new_topics - had_topics and difference["before"] is None:
                difference = difference | {"before": "never"}
        yield from by_key(difference) or (difference, *_first_tags(difference))


def _is_of_topics(difference: Difference) -> bool:
    path = difference["path"]
    return len(path) == KEY and path[0] == "source" and path[-1] in ("topic", "node")


def _first_tags(difference: Difference) -> list[Difference]:
    """List the tags of a new source."""
    path, row = difference["path"], difference["after"]
    is_new_source = len(path) == ROW and path[0] == "source" and difference["before"] is None
    if is_new_source and isinstance(row, dict) and (tags := tags_at([*path, "tags"])):
        with contextlib.suppress(ValueError):
            return [
                Difference(path=[*path, "tags", tags.name_of(tag)], before=None, after=tag)
                for tag in tags.cells(str(row.get("tags", "")))
            ]
    return []


def effects(differences: Sequence[Difference]) -> list[str]:
    """Say what the differences do to the data, once for all things that share an effect."""
    things: dict[str, dict[str, None]] = {}
    for difference in differences:
        if "effect" in difference:
            things.setdefault(difference["effect"], {})[thing_of(difference["path"])] = None
    return [f"{first_few(list(names), _NAMES_MAX)}: {effect}" for effect, names in things.items()]


def deletes_rows(difference: Difference) -> bool:
    return difference.get("effect") == DELETES_ROWS.text


def line(difference: Difference) -> str:
    if "text" in difference:
        return difference["text"]
    path, before, after = difference["path"], difference["before"], difference["after"]
    thing = thing_of(path)
    if "is_order" in difference:
        return f"{thing}: order of the {path[-1] if len(path) == KEY else 'rows'} changed"
    if told := _as_action(difference):
        return f"{thing}: {told}"
    if len(path) == ROW and (keys := by_key(difference)) and len(keys[0]["path"]) == KEY:
        return "; ".join(map(line, keys))
    if len(path) == ROW:
        return f"{thing}: {path[0].replace('_', ' ')} {_verb(difference)}{_keys(after or before, path)}"
    if len(path) == TAG and tags_at(path):
        return f"{thing}: tag {path[-1]} {_verb(difference)}{_keys(after or before, path)}"
    if len(path) == KEY and path[-1] == "name":
        return f"{before}: {path[0]} renamed to {after}"
    if len(path) == CELL and path[-1] == "name" and path[TAG - 1] == after and before:
        return f"{thing}: tag {before} renamed to {after}"
    return _from_to(path, before, after)


def _of_counts(before: list[Cells], after: list[Cells]) -> str:
    added, removed = (
        [str(count.get("field")) for count in own if count not in other]
        for own, other in ((after, before), (before, after))
    )
    if added and not removed:
        return f"count of {first_few(added, _NAMES_MAX)} continued"
    return (
        f"count of {first_few(removed, _NAMES_MAX)} no longer continued" if removed and not added else "counts changed"
    )


def _as_action(difference: Difference) -> str:
    """Word a difference whose key would tell the owner little, or return ""."""
    path, before, after = difference["path"], difference["before"], difference["after"]
    if len(path) == KEY and (path[0], path[-1]) == ("output", "paused") and bool(before) != bool(after):
        return "delivery paused" if after else "delivery resumed"
    if len(path) == KEY and path[-1] == "counts" and path[0] in ("source", "input"):
        return _of_counts(before or [], after or [])
    if path[0] != "source":
        return ""
    if len(path) == KEY and path[-1] in ("login", "input") and None in (before, after):
        return f"linked to the {path[-1]} {after}" if after else f"no longer linked to the {path[-1]} {before}"
    if len(path) == KEY and path[-1] == "also":
        return _of_parts(after or [])
    if len(path) == KEY and path[-1] == "series" and not (before and after):
        return f"stored under {after}" if after else f"stored under its own topic again, in place of {before}"
    is_store_cell = len(path) == CELL and path[-1] == "store"
    is_only_left_out = len(path) == TAG and tags_at(path) and _only_leaves_out(after or before)
    if is_store_cell or is_only_left_out:
        return f"tag {path[TAG - 1]} is {'no longer stored' if after else 'stored again'}"
    return ""


def _of_parts(parts: list[dict[str, Any]]) -> str:
    by_kind: dict[str, list[str]] = {}
    for part in parts:
        kind = "former device on" if part.get("former") else "also on"
        by_kind.setdefault(kind, []).append(str(part.get("topic") or part.get("node")))
    return (
        "; ".join(f"{kind} {first_few(own, _NAMES_MAX)}" for kind, own in by_kind.items())
        or "only its main topic is left"
    )


def _only_leaves_out(tag: Cells) -> bool:
    return tag.keys() - {"topic"} == {"name", "address", "store"} and tag["name"] == tag["address"]


def thing_of(path: Path) -> str:
    """Name the row or the setting."""
    return path[ROW - 1] if len(path) >= ROW else path[0]


def place_of(path: Path) -> str:
    if len(path) <= ROW:
        return thing_of(path)
    if len(path) == CELL:
        return f"{thing_of(path)}: {path[-1]} of {path[TAG - 1]}"
    return f"{thing_of(path)}: {'tag ' if len(path) == TAG and tags_at(path) else ''}{path[-1]}"


def _verb(difference: Difference) -> str:
    path = difference["path"]
    if len(path) == TAG and path[0] == "source":  # a device sends its value with or without a row in the table
        return "reset" if difference["after"] is None else "set"
    return "removed" if difference["after"] is None else "added"


def _of_tags(group: list[Difference]) -> str:
    names = first_few([difference["path"][-1] for difference in group], _NAMES_MAX)
    return f"{thing_of(group[0]['path'])}: {len(group)} tags {_verb(group[0])}: {names}"


def _keys(member: dict[str, Any], path: Path) -> str:
    """Describe a whole row or tag by its first keys."""

    def parts() -> Iterator[str]:
        for key, value in member.items():
            if len(path) == ROW and (tags := tags_at([*path, key])):
                try:
                    count = len(tags.cells(str(value)))
                except ValueError:
                    continue
                yield f"{count} {plural(count, 'tag')}"
            elif (path[0], key) == ("source", "also") and isinstance(value, list):
                yield _of_parts(value)
            elif value != path[-1]:
                yield f"{key} {_shown(value)}"

    listed = first_few(list(parts()), _NAMES_MAX)
    return f" ({listed})" if listed else ""


def _from_to(path: Path, before: Any, after: Any) -> str:
    """The line has fields, so that a page can put a setting and its values into its own words."""
    place, setting = (f"{path[0]}:", path[0]) if len(path) == SETTING else (place_of(path), "")
    (old, old_mark), (new, new_mark) = _marked(path, before), _marked(path, after)
    if (old, old_mark) == (new, new_mark) and (is_stand_in(before) or is_stand_in(after)):
        return f"{place} changed"
    text = "{place} from {old}{old_mark} to {new}{new_mark}"
    return message("changed", text, about=setting, place=place, old=old, old_mark=old_mark, new=new, new_mark=new_mark)


def _marked(path: Path, value: Any) -> tuple[str, str]:
    """Return a value in words, and the mark of a default."""
    if value is not None:
        return _shown(value), ""
    if may_be_kept(path):
        return "not set", ""
    declared = TABLE.get(path[0]) if len(path) == SETTING else key_at(path) if len(path) == KEY else None
    default = None if declared is None else declared.default
    if isinstance(default, Unset):
        return "the default", ""
    return ("none", "") if default in (None, "", [], {}) else (_shown(default), " (default)")


def _shown(value: Any) -> str:
    text = _plain(public(value))
    return text if len(text) <= _VALUE_CHARS_MAX else text[: _VALUE_CHARS_MAX - 3] + "..."


def _plain(value: Any) -> str:
    if value in ("", [], {}):
        return "none"
    if isinstance(value, list):
        return ", ".join(map(_plain, value)) if len(value) == 1 else f"[{', '.join(map(_plain, value))}]"
    if isinstance(value, dict):
        return "{" + ", ".join(f"{key} {_plain(inner)}" for key, inner in value.items()) + "}"
    return value if isinstance(value, str) and value.isprintable() else json.dumps(value, ensure_ascii=False)
