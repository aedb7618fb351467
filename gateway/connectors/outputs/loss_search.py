"""Compare a database with what one writer expects of it, and find the mark that the database is back at."""

import asyncio
from collections.abc import Callable
from typing import Final, final

from gateway.connectors.outputs.database import Database, Found, Mark
from gateway.connectors.outputs.expected import BEGINNING, Expected, ExpectedRow
from gateway.connectors.outputs.points import time_of

RECENT_MS: Final = 86_400_000  # a younger row is unlikely to be deleted for its age
RELOAD_WAIT_MS: Final = 86_400_000  # after all rows were deleted


async def has_row(database: Database, point: str) -> bool:
    return await asyncio.to_thread(database.has_row, point.encode())


@final
class LossSearch:
    """One comparison, at the time of the mark ``now``. It drops the samples that the database no longer has.

    Its methods raise UnavailableError.
    """

    def __init__(self, database: Database, expected: Expected, found: Found, now: Mark) -> None:
        self._database, self._expected, self._found, self._now = database, expected, found, now

    async def back_at(self, receipts: set[int], is_dropped: bool, await_restore: Callable[[], None]) -> Mark | None:
        """Return None if nothing shows a loss. ``await_restore`` may raise before an emptied table counts as lost."""
        expected, found = self._expected, self._found
        is_behind = found.mark is None or found.mark.number < expected.needed or not receipts <= set(found.receipts)
        if expected.needed and not found.no_mark_reason and is_behind:
            return await self._find_restore()
        if is_dropped and found.mark is None and not (expected.samples and found.can_read_rows):
            expected.samples = []
            return expected.start
        if not found.can_read_rows:
            return None
        return await self._find_late_reload() or await self._find_reload(await_restore)

    async def mark_of_predecessor(self) -> Mark | None:
        """Return the latest mark that an earlier output has left in this database."""
        for writer in self._expected.predecessors:
            if (mark := (await asyncio.to_thread(self._database.inspect, writer, BEGINNING, ())).mark) is not None:
                return mark
        return None

    async def _find_restore(self) -> Mark:
        """The stored mark tells the age of the restored copy, unless the copy's rows have been deleted since."""
        expected, own_mark = self._expected, self._found.mark
        missing = await self._drop_missing_samples()
        by_rows = expected.samples[-1].mark if expected.samples else expected.start
        mark = own_mark or await self.mark_of_predecessor()
        if mark is None or any(sample.mark.number < mark.number and _is_recent(sample, mark) for sample in missing):
            return by_rows
        return max(mark, by_rows) if own_mark is None and expected.samples else mark

    async def _find_reload(self, await_restore: Callable[[], None]) -> Mark | None:
        """Return the mark that the rows are back at, if the newest are missing. Old ones may be deleted."""
        expected, found = self._expected, self._found
        is_replaced = expected.is_replaced_by(found.table)
        newest = [sample.point for sample in expected.samples[-1:]]
        if is_replaced and expected.newest_point:
            newest.append(expected.newest_point)
        missing = [point for point in newest if not await has_row(self._database, point)]
        if not missing:
            return None
        samples = expected.samples
        missing += [sample.point for sample in await self._drop_missing_samples()]
        missing_ns = max(time_of(point.encode()) for point in missing)
        if expected.samples:
            present = expected.samples[-1]
            return present.mark if is_replaced or missing_ns >= time_of(present.point.encode()) else None
        if is_replaced:
            expected.samples = samples  # the restore may bring them back
            await_restore()
            expected.samples = []
        is_recent = self._now.utc - missing_ns // 1_000_000 < RECENT_MS
        if is_replaced or (is_recent and not found.table):
            return expected.start
        expected.deleted, expected.deleted_at = samples, self._now.utc
        return None

    async def _find_late_reload(self) -> Mark | None:
        """Deleting all rows is no loss, unless an older copy follows. Each check looks for one of the deleted."""
        expected = self._expected
        if self._now.utc - expected.deleted_at > RELOAD_WAIT_MS:
            expected.deleted = []
        if not (deleted := expected.deleted):
            return None
        expected.deleted_looks += 1
        if not await has_row(self._database, deleted[expected.deleted_looks % len(deleted)].point):
            return None
        returned = [at for at, sample in enumerate(deleted) if await has_row(self._database, sample.point)]
        if len(returned) < 2 or len(returned) <= returned[-1] / 2:  # a device may merely have repeated steady values
            return None
        expected.deleted = []
        newest = deleted[returned[-1]]
        return None if newest == deleted[-1] else newest.mark

    async def _drop_missing_samples(self) -> list[ExpectedRow]:
        """Drop and return the samples after the newest that the database has."""
        samples = self._expected.samples
        present = len(samples)
        while present and not await has_row(self._database, samples[present - 1].point):
            present -= 1
        self._expected.samples = samples[:present]
        return samples[present:]


def _is_recent(sample: ExpectedRow, at: Mark) -> bool:
    return at.utc - time_of(sample.point.encode()) // 1_000_000 < RECENT_MS
