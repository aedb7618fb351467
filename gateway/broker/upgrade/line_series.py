"""Record which series the lines of a central gateway have had under 0.9.0 or an earlier release.

Those releases stored a line's values under the central gateway's own name. The destinations of that time go on doing
so (``features/conversion/line_series.py``). The report's counts tell which sources there were.
"""

import json

from gateway.broker.features.conversion.line_series import EARLIER_KEY, SOURCES_MAX
from gateway.broker.report import traffic
from gateway.broker.upgrade.destinations import follows_earlier_release
from gateway.common.base.store_batch import Snapshot
from gateway.common.settings.table import Settings


def note_earlier_series(settings: Settings, snapshot: Snapshot) -> dict[str, int | str]:
    """Add the record to the snapshot, if it is due. Return the metadata to save."""
    lines = settings.timestamp_trusted_users
    if not lines or EARLIER_KEY in snapshot.meta or not follows_earlier_release(snapshot):
        return {}
    receivers = {
        declared.stamp.receiver for declared in settings.limits().declared if declared.stamp.values is not None
    }
    sources = {source for row in traffic.stored_rows(dict(snapshot.bridge)) for source in row.totals()[0]}
    record = {"lines": sorted(lines), "receivers": sorted(receivers), "sources": sorted(sources)[:SOURCES_MAX]}
    snapshot.meta[EARLIER_KEY] = json.dumps(record)
    return {EARLIER_KEY: snapshot.meta[EARLIER_KEY]}
