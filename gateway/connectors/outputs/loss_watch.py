"""Notice that the database has lost rows, as after a restore or a failover, and tell the broker from where to resend.

Each write stores a receipt. A check runs after each failure, and every few seconds:

1. It asks the broker up to where all messages are acknowledged.
2. It reads the mark and the new receipts. If one is missing or old, the messages since the stored mark are lost.
3. It looks for a recent row, because a table can be reloaded without its mark.
4. It stores the position from step 1 as the new mark, after the broker has recorded any loss.

Only a check moves the mark, so writes to a restored database cannot hide the loss, even if a proxy hides the restart.

A check also looks for the marks of former outputs, which were removed or pointed elsewhere. If one of them has
written to this database, this output answers for its rows from then on.
"""

import asyncio
import contextlib
from collections.abc import Iterable, Iterator
from typing import Final, Unpack, final

from gateway.broker_access.control_stream import ControlStream
from gateway.common.base.line_protocol import key_of
from gateway.common.base.output_notes import LogPosition
from gateway.common.control import commands
from gateway.common.control.results import Expectation
from gateway.common.settings.groups.output import OutputRow
from gateway.common.status import failures
from gateway.common.status.outputs import Assurance, FormerWriter, LastRun
from gateway.common.status.report import PROOF_ACKNOWLEDGED, PROOF_STORED, PROOF_UNVERIFIED
from gateway.connectors.outputs.database import (
    RECEIPT_SLOTS,
    Database,
    Found,
    Mark,
    NoDatabaseError,
    Receipt,
    RefusedValuesError,
    UnavailableError,
    UnreachableError,
)
from gateway.connectors.outputs.expected import Expected, ExpectedRow, new_writer
from gateway.connectors.outputs.loss_search import LossSearch, has_row
from gateway.connectors.outputs.name_claim import RENEW_S, VALID_S, NameClaim, TwinError
from gateway.connectors.outputs.points import time_of

CHECK_S: Final = 5.0
QUIET_S: Final = 1.2  # after the last write, the check comes sooner
UNREADABLE_CHECK_S: Final = 60.0
FAILED_CHECKS_MAX: Final = 3  # of a server that accepts writes; then they go on without checks
RESTORE_WAIT_S: Final = 50.0  # before a table that has gone is created again
CHORES_S, CHORES_RETRY_S = 3600.0, 60.0
CHORES_SHARE_MAX: Final = 0.02  # of the time, for chores that fail; they may lock the table until their timeout
MARK_AGE_MS_MAX: Final = 30_000  # at a crash of the gateway; an older mark has gone back
SAMPLE_BYTES_MAX: Final = 400
_CHANGED_BY_WRITES: Final = ("has_rows", "receipts", "newest_point", "is_newest_a_copy", "resends")


class AwaitsRestoreError(UnreachableError):
    """A restore would fail on the table or the rows that the output would write now."""


@final
class LossWatch:
    """All connections of an output share one."""

    def __init__(self, row: OutputRow, control: ControlStream, last_run: LastRun, claim: NameClaim) -> None:
        self.assurance: Assurance = {"proof": PROOF_STORED, "proof_note": None, "warning": None}
        self.is_repairing = False
        self.losses = 0  # that this process has found
        self._row, self._name = row, row.name
        self._control, self.claim = control, claim
        self._last_run: LastRun | None = last_run  # until the first check
        self._expected = Expected.from_json(last_run["expected"])
        self._number = max([self._expected.last.number, *self._expected.receipts])  # the last one that was used
        self._writing: set[int] = set()  # the numbers of the writes in progress
        self._now = asyncio.get_running_loop().time
        self._checking = asyncio.Lock()
        self._check_at = self._chores_at = self._mark_retry_at = 0.0
        self._written_at: float | None = None  # the last write since the last check began
        self._has_failed = True  # writes wait for a check
        self._has_table = False
        self._has_mark = False  # the database keeps the mark, so writes store receipts
        self._was_dropped = False  # the server has said that the database does not exist
        self._must_save = False  # the broker must write ``_expected`` to disk at the end of the next check
        self._no_mark_reason = ""
        self._failed_checks = 0
        self._missing_since: float | None = None  # when the wait for a restore began

    # Writes

    async def before_write(self, database: Database) -> None:
        """Raises UnavailableError."""
        if self._blocks_writes():
            async with self._checking:
                if self._blocks_writes():
                    await self._check_or_do_without(database, is_writing=True)

    def _blocks_writes(self) -> bool:
        lacks_slots = self._has_mark and len(self._expected.receipts) > RECEIPT_SLOTS * 3 // 4
        lacks_claim = self._has_mark and self.claim.is_older_than(VALID_S)
        return self._has_failed or not self._has_table or lacks_slots or lacks_claim

    @contextlib.contextmanager
    def receipt(self) -> Iterator[Receipt | None]:
        """Yield the receipt for a write. It is expected in the database unless the block raises."""
        if not self._has_mark:
            yield None
            return
        taken = {number % RECEIPT_SLOTS for number in (*self._writing, *self._expected.receipts)}
        self._number += 1
        while self._number % RECEIPT_SLOTS in taken:
            self._number += 1
        receipt = Receipt(self._expected.writer, self._number)
        self._writing.add(receipt.number)
        try:
            yield receipt
            if receipt.writer == self._expected.writer:
                self._expected.receipts.append(receipt.number)
        finally:
            self._writing.remove(receipt.number)

    async def note_stored(self, last_point: bytes, originals: list[LogPosition]) -> None:
        """Call it before the acknowledgement, so that the next process knows of every acknowledged write.

        ``originals`` has the offset and the arrival time of each resent message, which lie before the mark.
        """
        expected = self._expected
        self._must_save |= not expected.has_rows
        expected.has_rows, self._written_at = True, self._now()
        if originals:
            offsets, times = zip(*originals, strict=True)
            expected.add_resend(Mark(self._number + 1, min(offsets), min(times)))
            expected.deleted = []  # their return would not show a reload now
            self._must_save |= self._has_mark
        if len(last_point) <= SAMPLE_BYTES_MAX and time_of(last_point):
            expected.note_point(last_point.decode(), is_copy=bool(originals))
        changed = {key: getattr(expected, key) for key in _CHANGED_BY_WRITES}
        await self._control.tell(commands.output_expected.call(name=self._name, expected=changed))

    async def expect_deletion(self, points: Iterable[bytes]) -> None:
        """Call it first, or a check would take these rows for lost."""
        keys = set(map(key_of, points))
        async with self._checking:
            expected = self._expected
            kept = [sample for sample in expected.samples if key_of(sample.point.encode()) not in keys]
            if len(kept) < len(expected.samples) or key_of(expected.newest_point.encode()) in keys:
                expected.samples, expected.newest_point = kept, ""
                await self._tell_broker(expected=vars(expected), must_save=True)

    def note_failure(self, error: UnavailableError) -> None:
        self._has_failed = True
        self._was_dropped |= isinstance(error, NoDatabaseError)

    def stored_point(self) -> bytes:
        samples = self._expected.samples
        return (self._expected.newest_point or (samples[-1].point if samples else "")).encode()

    def lacks_first_mark(self) -> bool:
        return self._expected.has_rows and not self._has_mark and (self._must_save or not self._no_mark_reason)

    # Checks

    def seconds_to_check(self) -> float:
        if self._checking.locked():
            return CHECK_S
        if self.lacks_first_mark() or (self._has_mark and len(self._expected.receipts) > RECEIPT_SLOTS // 2):
            return 0
        left = self._check_at - self._now()
        if self._written_at is not None and left <= CHECK_S:
            return min(left, self._written_at + QUIET_S - self._now())
        return left

    async def check(self, database: Database) -> None:
        """Raises UnavailableError."""
        async with self._checking:
            await self._check_or_do_without(database, is_writing=False)

    async def _check_or_do_without(self, database: Database, is_writing: bool) -> None:
        """A server that takes writes but fails the queries must not stop the output."""
        if self._has_failed:
            await asyncio.to_thread(database.check)
        try:
            await self._check(database, is_writing)
            self._failed_checks = 0
        except AwaitsRestoreError, TwinError:
            raise
        except UnavailableError as error:
            self._failed_checks += 1
            if self._failed_checks < FAILED_CHECKS_MAX or self._is_held() or self.claim.is_twin:
                raise
            await asyncio.to_thread(database.check)
            self._has_table = True
            self._has_mark, self._no_mark_reason = False, str(error)
            await self._finish_check(Found(can_read_rows=False))
        self._has_failed = False

    async def _check(self, database: Database, is_writing: bool) -> None:
        await self._claim_name(database)
        written_at = self._written_at
        position = await self._control.ask(commands.output_position.call(name=self._name, wants_position=True))
        self.is_repairing = position["is_repairing"]
        receipts, newest = set(self._expected.receipts), self._expected.next_sample()
        found = await self._inspect(database, receipts)
        self._number = max(self._number + 1, position["utc"])  # the time keeps it rising if a crash loses the count
        mark = Mark(self._number, position["offset"], position["utc"])
        if self._last_run is not None:
            if self._last_run["is_moved"]:
                await self._follow_move(database, self._last_run, found, mark, position["formers"])
            mark = self._continue_last_run(found, mark)
        elif found.mark is not None and found.mark.number > self._number:  # of a copy that has no claim to this name
            self._change_writer()
            found = found._replace(mark=None)
        for former in position["formers"]:
            await self._examine(database, former, mark)
        expected = self._expected
        if found.lacks_table and (expected.has_rows or is_writing):
            if expected.has_rows:
                self._await_restore("its table has gone")
            await asyncio.to_thread(database.create)
            found = await self._inspect(database, receipts)
        if not found.lacks_table and not found.no_mark_reason:
            await self._claim_name(database)  # if the table is new
        self._has_table = not found.lacks_table
        if expected.has_rows:
            await self._look_for_loss(database, found, receipts & set(expected.receipts), mark)
            await self._take_sample(database, found, newest)
        is_first = not self._has_mark
        await self._store_mark(database, found, mark)
        if self._has_mark:
            expected.receipts = [number for number in expected.receipts if number not in receipts]
            if receipts or written_at is not None or not expected.needed:
                expected.needed = mark.number
        if self._written_at == written_at and not (is_first and self._has_mark):  # which precedes the acknowledgement
            self._written_at = None
        self._must_save |= found.table != expected.table  # after a crash, a change is evidence
        expected.last, expected.table = mark, found.table
        self._note_compared()
        if self._has_table and self._now() >= self._chores_at:
            await self._maintain(database)
        await self._finish_check(found)

    def _change_writer(self) -> None:
        """Leave the mark to a copy of this gateway."""
        self._expected.writer, self._has_mark = new_writer(), False
        self._expected.forget_writes()

    def _is_held(self) -> bool:
        return self._expected.held_at == self._row.place

    async def _claim_name(self, database: Database) -> None:
        """Values that have waited while another gateway wrote could replace its rows, even after that one has gone."""
        if self._is_held():
            await self.claim.look(database)
            raise TwinError(self.claim.name)
        try:
            if self.claim.is_older_than(RENEW_S):
                await self.claim.renew(database)
        except TwinError:
            self._change_writer()
            position = await self._control.ask(commands.output_position.call(name=self._name, wants_position=True))
            self._expected.held_at = self._row.place if position["has_messages"] else ""
            await self._tell_broker(expected=vars(self._expected), must_save=self._is_held())
            raise

    def _note_compared(self) -> None:
        """Forget the reasons to suspect a loss, now that it has been found or ruled out."""
        self._last_run = None
        self._missing_since = None
        self._was_dropped = False

    async def _maintain(self, database: Database) -> None:
        began = self._now()
        failure = await asyncio.to_thread(database.maintain)
        self.assurance["warning"] = failure or None
        retry_s = max(CHORES_RETRY_S, (self._now() - began) / CHORES_SHARE_MAX)
        self._chores_at = self._now() + (min(retry_s, CHORES_S) if failure else CHORES_S)
        if self._expected.samples and not self._has_mark:  # after a crash, only they can show a loss
            self._must_save = True

    async def _inspect(self, database: Database, receipts: set[int]) -> Found:
        return await asyncio.to_thread(database.inspect, self._expected.writer, self._expected.last, receipts)

    async def _finish_check(self, found: Found) -> None:
        proof, note = PROOF_STORED, None
        if found.unsafe_reason:
            proof, note = PROOF_ACKNOWLEDGED, f"the server confirms before it stores: {found.unsafe_reason}"
        elif self._no_mark_reason:
            proof = PROOF_UNVERIFIED
            note = f"lost rows may go unnoticed, because the progress mark cannot be kept: {self._no_mark_reason}"
        self.assurance["proof"], self.assurance["proof_note"] = proof, note
        self.assurance["no_delete_reason"] = found.no_delete_reason if found.can_read_rows else "it answers no queries"
        must_save, self._must_save = self._must_save, False
        await self._tell_broker(
            expected=vars(self._expected),
            assurance=self.assurance,
            is_compared=self._last_run is None,
            must_save=must_save,
        )
        self._check_at = self._now() + (CHECK_S if found.can_read_rows else UNREADABLE_CHECK_S)

    async def _follow_move(
        self, database: Database, last_run: LastRun, found: Found, now: Mark, formers: list[FormerWriter]
    ) -> None:
        """Tell the broker if this is a new database, rather than the old one or its copy at a new address."""
        if last_run["has_other_series"]:
            self._expected.forget_rows()
        if found.mark is None:
            former_ids = [writer["id"] for writer in formers if await self._has_written_here(database, writer, now)]
            self._expected = Expected(start=now)
            await self._tell_broker(
                left_at=(now.offset, now.utc),
                former_ids=former_ids,
                may_be_copy=not found.can_read_rows,
                expected=vars(self._expected),
                must_save=True,
            )
        last_run["is_moved"], self._must_save = False, True

    def _continue_last_run(self, found: Found, mark: Mark) -> Mark:
        """Return ``mark``, numbered after the stored one."""
        if found.mark is not None:
            if found.mark.number > self._expected.last.number:  # a later check has seen these, and freed their slots
                self._expected.receipts = []
            self._number = max(self._number, found.mark.number + 1)
        return mark._replace(number=self._number)

    def _await_restore(self, reason: str) -> None:
        if self._missing_since is None:
            self._missing_since = self._now()
        if self._now() < self._missing_since + RESTORE_WAIT_S:
            raise AwaitsRestoreError(
                f"{reason}; it waits {RESTORE_WAIT_S:.0f} s for a restore to begin, and then writes the history again. "
                "For more time, use forebay output pause",
                failures.RESTORING,
            )

    async def _store_mark(self, database: Database, found: Found, mark: Mark) -> None:
        """The first mark follows the first rows. It counts once it has been read back."""
        if found.no_mark_reason or not self._expected.has_rows:
            self._has_mark, self._no_mark_reason = False, found.no_mark_reason
            return
        if self._now() < self._mark_retry_at:
            return
        try:
            await asyncio.to_thread(database.write_mark, self._expected.writer, mark)
            if found.mark is None and (await self._inspect(database, set())).mark != mark:
                raise RefusedValuesError("the server does not return it")
        except RefusedValuesError as error:
            self._has_mark, self._no_mark_reason = False, str(error)
            self._mark_retry_at = self._now() + UNREADABLE_CHECK_S
        else:
            self._must_save |= not self._expected.needed
            self._has_mark, self._no_mark_reason = True, ""

    # Losses

    async def _look_for_loss(self, database: Database, found: Found, receipts: set[int], now: Mark) -> None:
        if await self._lacks_only_mark(database, found):  # the receipts of the last seconds have gone with it
            await self._report_loss(self._expected.last, found, now, is_certain=False)
            return
        last_run = self._last_run
        is_dropped = self._was_dropped or self._missing_since is not None
        search = LossSearch(database, self._expected, found, now)
        back_at = await search.back_at(receipts, is_dropped, lambda: self._await_restore("its table was emptied"))
        if back_at is not None:
            await self._report_loss(back_at, found, now, is_certain=True)
        elif found.mark is not None and last_run is not None and last_run["crashed_at"]:
            # The crash has lost the last receipts. Writing their messages again costs less than saving each one.
            back_at = max(found.mark, self._expected.last)
            is_old = min(now.utc, last_run["crashed_at"]) - back_at.utc > MARK_AGE_MS_MAX
            has_gone_back = is_old or self._expected.is_replaced_by(found.table)
            await self._report_loss(back_at, found, now, is_certain=has_gone_back and not last_run["was_failing"])

    async def _lacks_only_mark(self, database: Database, found: Found) -> bool:
        """InfluxDB, which has no table, has the mark in 1970, so deleting old points deletes it too."""
        expected = self._expected
        if found.mark is not None or found.table or found.no_mark_reason or not expected.needed:
            return False
        has_crashed = self._last_run is not None and self._last_run["crashed_at"]
        if has_crashed or not expected.samples:  # the newest rows are unknown
            return False
        newest = filter(None, [expected.samples[-1].point, expected.newest_point])
        return all([await has_row(database, point) for point in newest])

    async def _report_loss(self, back_at: Mark, found: Found, now: Mark, is_certain: bool) -> None:
        expected = self._expected
        loss = self._describe_loss(expected, back_at, now)
        expected.forget_writes()
        expected.table = found.table
        expected.newest_point = ""
        await self._tell_broker(**loss | {"is_certain": is_certain, "expected": vars(expected)})
        self._note_compared()

    def _describe_loss(self, lost: Expected, back_at: Mark, now: Mark) -> Expectation:
        """``lost`` is what this output or a former one has expected. The repair counts as a resend from now on."""
        first = lost.lost_from(back_at)
        self.losses += 1
        self.is_repairing = True
        self._expected.add_resend(first._replace(number=now.number + 1))
        return {
            "lost_from": (first.offset, first.utc),
            "back_at": back_at.utc,
            "has_lost_all": lost.is_at_start(back_at) or lost.is_at_start(first),
            "is_certain": True,
        }

    async def _tell_broker(self, **report: Unpack[Expectation]) -> None:
        await self._control.ask(commands.output_expected.call(name=self._name, **report))

    async def _take_sample(self, database: Database, found: Found, newest: ExpectedRow) -> None:
        """Only a row that was read once counts: a trigger may send rows elsewhere."""
        expected, point = self._expected, newest.point
        if not point or not found.can_read_rows:
            return
        if await has_row(database, point) and all(sample.point != point for sample in expected.samples):
            expected.add_sample(newest)
        if expected.newest_point == point:
            expected.newest_point = ""

    # Former outputs

    async def _has_written_here(self, database: Database, writer: FormerWriter, now: Mark) -> bool:
        if writer["database"] == self._row.database_id:
            return True
        former = Expected.from_json(writer["expected"])
        found = await asyncio.to_thread(database.inspect, former.writer, former.last, ())
        return bool(found.mark or await LossSearch(database, former, found, now).mark_of_predecessor())

    async def _examine(self, database: Database, writer: FormerWriter, now: Mark) -> None:
        """If a former output has left this database, take over its rows, and report those that are lost."""
        if not await self._has_written_here(database, writer, now):
            await self._tell_broker(examined=writer["id"], expected={})
            return
        former = Expected.from_json(writer["expected"])
        found = await asyncio.to_thread(database.inspect, former.writer, former.last, former.receipts)
        search = LossSearch(database, former, found, now)
        if writer["series"] != self._row.series_id:  # this output would look for them under another name
            former.forget_rows()
        if found.mark is not None and found.mark.number > former.last.number:
            former.receipts = []
        back_at = None
        if former.has_rows and found.lacks_table:
            back_at = former.start
        elif former.has_rows:
            back_at = await search.back_at(set(former.receipts), is_dropped=False, await_restore=lambda: None)
        self._expected.inherit(former, found, is_whole=back_at is None)
        report: Expectation = {} if back_at is None else self._describe_loss(former, back_at, now)
        report |= {"examined": writer["id"], "inherits": True, "must_save": True, "expected": vars(self._expected)}
        await self._tell_broker(**report)
