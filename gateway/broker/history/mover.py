"""Read the history's messages that only the queue's log has, so that they can be written to the files.

Those are a history of the old format, the queued messages of the last minute before a crash, and a backlog for which
the files had no room. The keeper lets the log delete a step's rows once its blocks are synced. If the power fails
between the two, the next start sees from the blocks' offsets that the step is done.
"""

from collections.abc import Iterator
from pathlib import Path
from typing import Final, final

from gateway.broker.core.model.history_coverage import UNWRITTEN_MS, Coverage
from gateway.broker.core.model.history_record import HistoryRecord, birth_records, has_original, pack_sids
from gateway.broker.features.history_port import MoveStep
from gateway.broker.history.index import TimeSpan
from gateway.broker.history.logged_births import LoggedBirths, births_before
from gateway.broker.history.manifest import Manifest
from gateway.broker.store.admin.history_files import FOLDER
from gateway.broker.store.admin.log_reader import RowHead, open_log
from gateway.broker.store.admin.queue_reader import QueueError
from gateway.broker.store.db.connection import DATABASE
from gateway.common.base.topics import matches

QUEUES_MAX: Final = 64  # that a record lists; a resend may send another queue a message that it still holds
ATTEMPTS: Final = 20  # to read a step, before its unreadable rows are given up


@final
class Mover:
    def __init__(self, data_dir: Path) -> None:
        self.damaged: list[TimeSpan] = []  # the times of the rows that the last step could not read
        self._data_dir = data_dir
        self._births: LoggedBirths | None = None
        self._end = -1  # of the last step
        self._failures = 0

    def read(self, step: MoveStep, manifest: Manifest, coverage: Coverage) -> list[HistoryRecord]:
        """Return the records of a step. It blocks, and raises OSError."""
        self.damaged = []
        try:
            records = list(self._records(step, manifest, coverage))
        except QueueError as error:
            self._end = -1
            self._failures += 1
            raise OSError(0, str(error)) from error
        self._end, self._failures = step.end, 0
        return records

    def _records(self, step: MoveStep, manifest: Manifest, coverage: Coverage) -> Iterator[HistoryRecord]:
        def note_damage(row: RowHead) -> None:
            self.damaged.append((row.utc_ms - UNWRITTEN_MS, row.utc_ms) if row.utc_ms else step.period)
            births.holes.append(self.damaged[-1])

        with open_log(self._data_dir / DATABASE, warn=lambda line: None, is_running=True) as log:
            if self._births is None or step.first != self._end:
                self._births = births_before(self._data_dir / FOLDER, step.first, manifest, coverage, log)
            births = self._births
            births.add_stored(log.births)
            log.skips_unreadable = self._failures >= ATTEMPTS
            entries = [entry for first, last in step.rows for entry in log.entries_of(first, last, note_damage)]
        for entry in sorted(entries, key=lambda entry: entry.message.offset):
            message = entry.message
            if has_original(message) or not step.first <= message.offset < step.end:
                continue
            stored, topic = births.describe(entry), message.topic.decode(errors="replace")
            births.note(message, stored.arrived)
            if message.offset < manifest.legacy_end or any(matches(kept, topic) for kept in step.filters):
                queue_ids = pack_sids(stored.queued[:QUEUES_MAX])
                yield HistoryRecord(message, queue_ids, queue_ids, birth_records(stored.births))
