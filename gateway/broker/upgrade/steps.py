"""The ordered list of the upgrade steps. The store runs ``bring_forward`` each time that it opens for writing.

The steps of ``destinations`` and ``senders`` come after these. They need the settings, so the broker runs them once the
store is open.
"""

import sqlite3
from collections.abc import Callable
from pathlib import Path
from typing import Final

from gateway.broker.store.db.connection import transaction
from gateway.broker.upgrade import logged_history, saved_readings, store_format

# A step gets the database and the data folder. The journal's commits are in the database by then.
Step = Callable[[sqlite3.Connection, Path], None]

STEPS: Final[tuple[Step, ...]] = (  # a new step goes last, and may rely on those before it
    store_format.raise_format,
    logged_history.list_in_manifest,
    saved_readings.convert_to_ties,
)


def bring_forward(connection: sqlite3.Connection, data_dir: Path) -> None:
    """Run each step in a transaction of its own. Raises sqlite3.Error, OSError and ReadError."""
    for step in STEPS:
        with transaction(connection):
            step(connection, data_dir)
