"""Totals that are stored with the data, so that rows that disappear with a destroyed page can be counted.

Older versions ignore them and do not update them. They are valid only if this version wrote the latest clock stamp.
"""

from collections.abc import Mapping
from typing import Final

from gateway.system.clock import KEY_WALL_MS

KEY_STAMP: Final = "store.stamp"  # in meta: a copy of the clock stamp
KEY_LOG_END: Final = "store.log_end"  # in meta: the last offset in the message log at that stamp, 0 if it was empty
ROWS_SID: Final = -1  # counter rows of this sid: the number of rows of the table that they name
SET_COUNTER: Final = "INSERT OR REPLACE INTO counter (sid, name, value) VALUES (?, ?, ?)"


def totals_valid(meta: Mapping[str, int | str]) -> bool:
    return meta.get(KEY_STAMP) == meta.get(KEY_WALL_MS)
