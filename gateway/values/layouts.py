"""Rearrange payloads whose layout the user's options describe into objects that the reader understands by itself.

These layouts are rows of cells, objects of labels, and readings with companion fields.
"""

from typing import Any, Final

from gateway.common.base.value_options import Options

type Pairs = tuple[tuple[str, Any], ...]

WILDCARD: Final = "*"  # in a field option, it stands for the name of each reading
_SKIPPED: Final = "-"  # in place of a column's name


def column_names(options: Options) -> list[str]:
    return [name.strip() for name in options.columns.split(",")] if options.columns else []


def named_cells(names: list[str], cells: list[Any]) -> Pairs:
    """Return a row as an object. Cells beyond the names are named by their position."""
    keys = names[: len(cells)] + [str(at) for at in range(len(names), len(cells))]
    return tuple([(key, cell) for key, cell in zip(keys, cells, strict=True) if key != _SKIPPED])


def label_path(labels: Pairs) -> str:
    """Return the levels that an object of labels gives to a name, as the tags of line protocol do."""
    texts = sorted([(key, str(label)) for key, label in labels if not isinstance(label, (tuple, list))])
    measurement = [label for key, label in texts if key == "__name__"]  # Prometheus's label for the metric's name
    return "/".join(measurement + [f"{key}={label}" for key, label in texts if key != "__name__"])


def companion_patterns(options: Options) -> list[tuple[str, str]]:
    """Return the field options that have a wildcard, each after the usual key of its role."""
    fields = [("timestamp", options.time_field), ("quality", options.quality_field), ("unit", options.unit_field)]
    return [(role, pattern) for role, pattern in fields if WILDCARD in pattern]


def with_companions(pairs: Pairs, options: Options) -> Pairs:
    """Turn each reading that has companion fields, such as "speed" with "speed_ts", into a tag that contains them."""
    contents = dict(pairs)
    patterns = companion_patterns(options)
    taken: set[str] = set()
    tags: dict[str, Any] = {}  # not Pairs: under mypyc, ``get`` would refuse a default of another type
    for key, content in pairs:
        if isinstance(content, (tuple, list)):
            continue
        companions: list[tuple[str, Any]] = []
        for role, pattern in patterns:
            companion = pattern.replace(WILDCARD, key)
            if companion != key and companion in contents:
                companions.append((role, contents[companion]))
                taken.add(companion)
        if companions:
            tags[key] = ((options.value_field or "value", content), *companions)
    return tuple([(key, tags.get(key, content)) for key, content in pairs if key not in taken])


def with_parallel_objects(pairs: Pairs, options: Options) -> Pairs:
    """Likewise for a pattern such as "times/*": an object that has the same keys as the one with the readings."""
    tables: dict[str, dict[str, Any]] = {}  # by role
    taken: set[str] = set()
    for role, pattern in companion_patterns(options):
        for key, content in pairs:
            if isinstance(content, tuple) and pattern == f"{key}/{WILDCARD}":
                tables[role] = dict(content)
                taken.add(key)
    if not tables:
        return pairs
    rest: list[tuple[str, Any]] = []
    for key, content in pairs:
        if key in taken:
            continue
        if isinstance(content, tuple):
            rest.append((key, tuple([(name, _tag(name, reading, tables, options)) for name, reading in content])))
        else:
            rest.append((key, _tag(key, content, tables, options)))
    return tuple(rest)


def _tag(name: str, reading: Any, tables: dict[str, dict[str, Any]], options: Options) -> Any:
    companions = [(role, table[name]) for role, table in tables.items() if name in table]
    if not companions or isinstance(reading, tuple):
        return reading
    return ((options.value_field or "value", reading), *companions)
