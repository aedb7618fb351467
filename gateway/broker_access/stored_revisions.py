"""Read the revisions outside the broker."""

import copy
from collections.abc import Callable
from pathlib import Path
from typing import Final

from gateway.broker.history.index import NUMBER_MAX
from gateway.broker.history.revisions.revisions import NOBODY, ROW_PREFIX, Revisions
from gateway.broker.store.admin.report_reader import read_rows
from gateway.broker.store.db.connection import DATABASE, StoreError
from gateway.common.base.output_notes import LogPosition
from gateway.common.settings.table import Settings

_NOT_YET: Final = LogPosition(NUMBER_MAX, NUMBER_MAX)


def stored_revisions(data_dir: Path, settings: Settings, warn: Callable[[str], None]) -> Revisions:
    """A change that the broker has not loaded yet applies to no stored message."""
    database = data_dir / DATABASE
    try:
        revisions = Revisions(read_rows(database, ROW_PREFIX).bridge if database.is_file() else ())
    except StoreError as error:
        warn(f"all messages are read with today's reading options and tags: {error}")
        revisions = Revisions()
        revisions.damaged.add(NOBODY)
    settled = copy.copy(settings)
    settled.source = revisions.settled_sources(settings)
    revisions.note(settled, _NOT_YET, lambda _: _NOT_YET)
    return revisions
