"""Record the shape of each destination that 0.9.0 or an earlier release has served, so that it keeps that shape.

``gateway.common.settings.earlier_settings`` says what a shape is. The record is in the store, so it follows each backup
and restore. A file beside the store has a copy, which is read with the settings. The earlier releases ignore the
record, so it is extended if one of them was the last to run the store.
"""

import json
from typing import Final

from gateway.broker.store.db.totals import KEY_RUNNING
from gateway.common.auth.policy import Access
from gateway.common.base.acl import WRITE
from gateway.common.base.store_batch import Snapshot
from gateway.common.settings.earlier_settings import (
    SHAPE_KEYS,
    SHAPES_FILE,
    Shapes,
    former_shapes,
    recorded_shapes,
    rows_of,
)
from gateway.common.settings.groups.collector import AS_HOST
from gateway.common.settings.table import Settings
from gateway.common.system.clock import KEY_WALL_MS
from gateway.common.util.files import replace_durably

# In the store's metadata
_KEY_SHAPES: Final = "shapes.kept"
_KEY_STAMP: Final = "shapes.wall_ms"  # a copy of each clock stamp, which the earlier releases do not update

_STATE_TOPICS: Final = ("spBv1.0/STATE/", "STATE/")
_LINK_KEYS: Final = ("libpq_url", "strict_link")


def stamp_rows(settings: Settings, stored: str, wall_ms: int) -> dict[str, int | str]:
    """Return the metadata to save with each clock stamp. ``stored`` is the result of ``stored_record`` at the start.

    The record also names the destinations that have today's shape, so that none is taken for an earlier one.
    """
    served: Shapes = {table: {row.name: {} for row in getattr(settings, table)} for table in SHAPE_KEYS}
    record = json.dumps({table: rows | settings.kept_shapes.get(table, {}) for table, rows in served.items()})
    return {_KEY_STAMP: wall_ms} if record == stored else {_KEY_STAMP: wall_ms, _KEY_SHAPES: record}


def stored_record(snapshot: Snapshot) -> str:
    return str(snapshot.meta.get(_KEY_SHAPES, ""))


def follows_earlier_release(snapshot: Snapshot) -> bool:
    """Tell whether 0.9.0 or an earlier release was the last to run the store."""
    meta = snapshot.meta
    is_stamped = _KEY_SHAPES in meta and meta.get(_KEY_STAMP) == meta.get(KEY_WALL_MS)
    return KEY_RUNNING in meta and not is_stamped


def must_wait(settings: Settings, snapshot: Snapshot) -> bool:
    """Tell whether an old store is started without its settings file, so that its destinations are not known yet."""
    has_no_rows = settings.sources.config is None and not settings.destination_tables
    return has_no_rows and KEY_RUNNING in snapshot.meta and _KEY_SHAPES not in snapshot.meta


def keep_shapes(settings: Settings, snapshot: Snapshot) -> None:
    """Give the settings' destinations the shapes that they keep, and write the file with the copy.

    Raises OSError if the file cannot be written. The settings have the shapes even then.
    """
    found = _shapes_to_keep(settings, snapshot)
    shapes = {table: {name: keys for name, keys in by_name.items() if keys} for table, by_name in found.items()}
    shapes = {table: by_name for table, by_name in shapes.items() if by_name}
    settings.keep_shapes(shapes)
    if shapes != recorded_shapes(settings.data_dir):
        replace_durably(settings.data_dir / SHAPES_FILE, json.dumps(shapes, indent=1).encode(), 0o600)


def _shapes_to_keep(settings: Settings, snapshot: Snapshot) -> Shapes:
    meta, copy = snapshot.meta, recorded_shapes(settings.data_dir) or {}
    if KEY_RUNNING not in meta:  # the store is new, or has lost its metadata
        return copy
    known: Shapes = json.loads(stored_record(snapshot) or "{}")
    if not follows_earlier_release(snapshot):
        return known
    shapes = former_shapes(settings.destination_tables)
    _leave_out_unused_outputs(shapes["output"], settings, snapshot)
    for row in rows_of(settings.destination_tables.get("collector")):
        if _is_sparkplug_host(row["name"], settings):  # its row has never said so
            shapes["collector"][row["name"]] |= {key: value for key, value in AS_HOST.items() if key not in row}
    for name, keys in copy.get("output", {}).items():  # an old backup may not know an output that has since stored rows
        shapes["output"][name] = keys | shapes["output"].get(name, {})
    return {table: by_name | known.get(table, {}) for table, by_name in shapes.items()}


def _leave_out_unused_outputs(shapes: dict[str, dict[str, object]], settings: Settings, snapshot: Snapshot) -> None:
    """An output without a queue has stored nothing yet. Its kind of link stays all the same."""
    client_ids = {row[1] for row in snapshot.sessions}
    for output in settings.output:
        if output.client_id not in client_ids:
            shapes[output.name] = {key: value for key, value in shapes[output.name].items() if key in _LINK_KEYS}


def _is_sparkplug_host(name: str, settings: Settings) -> bool:
    own_rules = [rule for rule in Access(settings.access_file).rules if rule.username == name and rule.allow]
    return any(rule.access & WRITE and rule.topic.startswith(_STATE_TOPICS) for rule in own_rules)
