"""Compare two versions of the settings, and take differences back.

The settings are a tree. A path names one place in it:

    ["store.max_bytes"]
    ["input", "oven"]
    ["input", "oven", "interval"]
    ["source", "meter", "values", "time_zone"]
    ["input", "oven", "tags", "Zone150", "scale"]

Rows and tags are matched by their names. After a rename, the path has the new name.
"""

import json
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final, NotRequired, TypedDict

from gateway.common.changes.snapshot import Values, is_stand_in
from gateway.common.settings.earlier_settings import SHAPE_KEYS
from gateway.common.settings.effects import Edited, Effect, TagTable
from gateway.common.settings.kinds import Expiries, ValueKind
from gateway.common.settings.row_kinds import Key, Rows, Unset
from gateway.common.settings.table import TABLE

type Path = Sequence[str]
type Branches = dict[str, Any]

SETTING, ROW, KEY, TAG, CELL = range(1, 6)  # the lengths of paths
_ROW_NAMES: Final = ("name", "username", "client_id")  # the first of these keys names a row


class Difference(TypedDict):
    path: list[str]
    before: Any  # None = not set
    after: Any
    position: NotRequired[int]  # of a removed row or tag
    is_order: NotRequired[bool]  # the values are the names below the path
    effect: NotRequired[str]  # on the data
    text: NotRequired[str]  # only for something outside the settings file, whose path is not in the tree


def compare(before: Values, after: Values) -> list[Difference]:
    """List the differences of two snapshots."""
    return list(_compare([], before, after, {}))


def changed_since(present: Values, differences: Iterable[Difference]) -> Iterator[Difference]:
    """Yield the places where a snapshot no longer has what the differences led to, with both values."""
    tree = _Node([], present)
    for difference in differences:
        path, after = difference["path"], difference["after"]
        branches = tree.branches_at(path if "is_order" in difference else path[:-1])
        if branches is None:  # its row or tag has gone
            yield Difference(path=path[:-1] if len(path) > ROW else path, before=None, after=None)
        elif "is_order" in difference:
            names = set(after)
            if [name for name in branches if name in names] != after:
                yield difference
        else:
            yield from _compare(path, after, branches[path[-1]].value if path[-1] in branches else None, {})


def reverted(present: Values, differences: Sequence[Difference]) -> Values:
    """Return the values with each difference taken back. Consult ``changed_since`` first."""
    tree = _Node([], present)
    for difference in differences:
        path, before = difference["path"], difference["before"]
        if "is_order" in difference:
            tree.node_at(path).reorder(before)
        else:
            tree.node_at(path[:-1]).put(path[-1], before, difference.get("position"))
    return dict(tree.assembled() or {})


def key_at(path: Path) -> Key | None:
    """Return the declaration of the row's key that a path leads to or through."""
    rows = rows_at(path)
    return rows.keys.get(path[KEY - 1]) if rows and len(path) >= KEY else None


def may_be_kept(path: Path) -> bool:
    """Tell whether a path leads to a key for which a destination may keep another value than the default."""
    return len(path) == KEY and path[-1] in SHAPE_KEYS.get(path[0], ())


def rows_at(path: Path) -> Rows[Any] | None:
    kind = TABLE[path[0]].kind if path and path[0] in TABLE else None
    return kind if isinstance(kind, Rows) else None


def tags_at(path: Path) -> TagTable | None:
    key = key_at(path)
    return key.kind if key and isinstance(key.kind, TagTable) else None


def _is_list_of_named(path: Path) -> bool:
    return len(path) == SETTING or (len(path) == KEY and tags_at(path) is not None)


def _name_key(path: Path, member: dict[str, Any]) -> str:
    """Return the key that names a member of the list at ``path``."""
    if tags := tags_at(path):
        return tags.identity
    return next((key for key in _ROW_NAMES if key in member), "")


def _branches(path: Path, value: Any) -> Branches | None:
    """Split a value into its named parts. None means that it is compared as a whole."""
    if is_stand_in(value):
        return None
    if not _is_list_of_named(path):
        if value is None and len(path) == KEY:  # a table of options that is not set
            return {}
        return value if isinstance(value, dict) and (value or not path) and len(path) < CELL else None
    members = value or []
    if tags := tags_at(path):
        try:
            return {tags.name_of(tag): tag for tag in tags.cells(str(value or ""))}
        except ValueError:
            return None
    if not (isinstance(members, list) and _has_rows(path)):
        return None
    named: Branches = {}
    for member in members:
        name = member.get(_name_key(path, member)) if isinstance(member, dict) else None
        if not isinstance(name, str) or name in named:
            return None
        named[name] = member
    return named


def _has_rows(path: Path) -> bool:
    return path[0] in TABLE and isinstance(TABLE[path[0]].kind, Rows | Expiries)


def _compare(path: Path, before: Any, after: Any, row: dict[str, Any]) -> Iterator[Difference]:
    if before == after:
        return
    old, new = _branches(path, before), _branches(path, after)
    if old is None or new is None:
        yield _difference(path, before, after, row)
        return
    if _is_list_of_named(path):
        yield from _compare_named(path, old, new, row)
        return
    for name in old | new:
        yield from _compare([*path, name], old.get(name), new.get(name), after if len(path) == ROW else row)


def _compare_named(path: Path, old: Branches, new: Branches, row: dict[str, Any]) -> Iterator[Difference]:
    renames = _renames(path, old, new)
    old = {renames.get(name, name): member for name, member in old.items()}
    for position, (name, member) in enumerate(old.items()):
        if name in new:
            yield from _compare([*path, name], member, new[name], row)
        else:
            yield _difference([*path, name], member, None, row or member) | {"position": position}
    for name, member in new.items():
        if name not in old:
            yield _difference([*path, name], None, member, row or member)
    old_order, new_order = [name for name in old if name in new], [name for name in new if name in old]
    if old_order != new_order:
        yield Difference(path=list(path), before=old_order, after=new_order, is_order=True)


def _renames(path: Path, old: Branches, new: Branches) -> dict[str, str]:
    """Map the name of each member that has gone to that of a new member with the same content."""

    def content(member: dict[str, Any]) -> str:
        rest = {key: value for key, value in member.items() if key != _name_key(path, member)}
        if path[0] == "uplink":
            rest.pop("client_id", None)  # its rename writes down what has followed from the name
            rest.pop("status_topics", None)
        return json.dumps([_name_key(path, member), rest], sort_keys=True)

    arrived = {content(member): name for name, member in new.items() if name not in old}
    gone = {content(member): name for name, member in old.items() if name not in new} if arrived else {}
    return {name: arrived[same] for same, name in gone.items() if same in arrived}


def _difference(path: Path, before: Any, after: Any, row: dict[str, Any]) -> Difference:
    difference = Difference(path=list(path), before=before, after=after)
    effect, edited = _declared_effect(path, before, after, row)
    if effect is not None and effect.applies(edited):
        difference["effect"] = effect.text
    return difference


def _declared_effect(path: Path, before: Any, after: Any, row: dict[str, Any]) -> tuple[Effect | None, Edited]:
    whole, rows, tags = Edited(None, None, row), rows_at(path), tags_at(path)
    if len(path) == ROW and rows:
        return (rows.removal if after is None else None), whole
    if len(path) == TAG and tags:
        return (tags.removal if after is None else tags.addition), whole
    if len(path) == CELL and tags:
        return tags.effects.get(path[-1]), Edited(before, after, row)
    declared = TABLE.get(path[0]) if len(path) == SETTING else key_at(path)
    if declared is None or declared.effect is None:
        return None, whole
    if len(path) > KEY or may_be_kept(path) or is_stand_in(before) or is_stand_in(after):
        return declared.effect, Edited(before, after, row)
    try:
        old, new = (_parsed(declared.kind, declared.default, value) for value in (before, after))
    except ValueError:  # the file is being repaired
        return None, whole
    return (None if old == new else declared.effect), Edited(old, new, row)


def _parsed(kind: ValueKind, default: object, value: object) -> object:
    value = default if value is None else value
    return value.value if isinstance(value, Unset) else kind.parse(value)


class _Node:
    """A place in the tree. It is split into branches only when a path leads through it."""

    def __init__(self, path: Path, value: Any) -> None:
        self._path = path
        self.value = value
        self._split: dict[str, _Node] | None = None
        self._positions: dict[str, int] = {}  # of the branches that have returned

    def branches_at(self, path: Path) -> dict[str, _Node] | None:
        try:
            return self.node_at(path)._branches()
        except LookupError:
            return None

    def node_at(self, path: Path) -> _Node:
        """Raises LookupError if a row or a tag on the way is missing."""
        if not path:
            return self
        branches, name = self._branches(), path[0]
        if name not in branches and _is_list_of_named(self._path):
            raise LookupError(name)
        return branches.setdefault(name, _Node([*self._path, name], None)).node_at(path[1:])

    def _branches(self) -> dict[str, _Node]:
        if self._split is None:
            branches = _branches(self._path, self.value)
            if branches is None:
                raise LookupError(self._path)
            self._split = {name: _Node([*self._path, name], value) for name, value in branches.items()}
        return self._split

    def put(self, name: str, value: Any, position: int | None) -> None:
        branches = self._branches()
        branches[name] = _Node([*self._path, name], value)
        if value is None:
            del branches[name]
        elif position is not None:
            self._positions[name] = position

    def reorder(self, names: list[str]) -> None:
        """Put these branches into this order, in the places that they have."""
        branches, moved, wanted = self._branches(), set(names), iter(names)
        order = [next(wanted) if name in moved else name for name in branches]
        self._split = {name: branches[name] for name in order}

    def assembled(self) -> Any:
        """Return the TOML value, or None if nothing is left of it."""
        if self._split is None:
            return self.value
        order = [name for name in self._split if name not in self._positions]
        for name, position in sorted(self._positions.items(), key=lambda item: item[1]):
            order.insert(position, name)
        parts = {name: value for name in order if (value := self._split[name].assembled()) is not None}
        if not parts or not _is_list_of_named(self._path):
            return parts or None
        tags = tags_at(self._path)
        return tags.text(list(parts.values())) if tags else list(parts.values())
