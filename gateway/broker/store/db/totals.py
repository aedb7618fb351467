"""Totals that are stored with the data, so that rows that disappear with a destroyed page can be counted.

In an old store they may be outdated. They are valid only if they were written together with the latest clock stamp.
"""

from collections.abc import Mapping
from typing import Final

from gateway.common.system.clock import KEY_WALL_MS

KEY_STAMP: Final = "store.stamp"  # in meta: a copy of the clock stamp
KEY_LOG_END: Final = "store.log_end"  # in meta: the last offset in the message log at that stamp, 0 if it was empty
KEY_RUNNING: Final = "broker.running"  # in meta: 1 from the first commit to the last; still 1 at a start after a crash
KEY_RECORDED: Final = "report.stamp"  # in meta: the last clock stamp at which the report was recorded
KEY_UNSAVED_MS: Final = "report.unsaved_ms"  # in meta: how long before that stamp the records were last saved
DAMAGE_FOUND: Final = "store.damage_found"  # in meta: 1 from a start that found damage until the report has recorded it
ROWS_SID: Final = -1  # counters with this sid hold the row count of the table that they name
SET_COUNTER: Final = "INSERT OR REPLACE INTO counter (sid, name, value) VALUES (?, ?, ?)"

# More rows of ROWS_SID. Only the format with a journal has the first two.
LOG_TOTAL: Final = "log.deliveries"  # number of deliveries in the log rows that have padding
OLDER_ROWS: Final = "log.older_rows"  # 1 while the log begins with rows that the total leaves out
LOST: Final = "lost"  # messages that the next load counts as damaged; the journal may yet replace that counter

_ADD: Final = (
    f"INSERT INTO counter (sid, name, value) VALUES ({ROWS_SID}, '{{}}', ?)"
    " ON CONFLICT (sid, name) DO UPDATE SET value = value + excluded.value"
)
ADD_TO_LOG_TOTAL: Final = _ADD.format(LOG_TOTAL)
ADD_TO_LARGE_ROWS: Final = _ADD.format("large")
NOTE_LOST: Final = _ADD.format(LOST)
NOTE_OLDER_ROWS: Final = (
    f"INSERT OR REPLACE INTO counter (sid, name, value) VALUES ({ROWS_SID}, '{OLDER_ROWS}',"
    " ifnull((SELECT typeof(padding) = 'null' FROM segment ORDER BY id LIMIT 1), 0))"
)


def totals_valid(meta: Mapping[str, int | str]) -> bool:
    return meta.get(KEY_STAMP) == meta.get(KEY_WALL_MS)
