"""Resend what an output's database has lost. The period is a gap until the output has stored the copies."""

from collections import deque
from collections.abc import Callable
from typing import Final, cast, final

from gateway.broker.features.resend_port import ResendPort
from gateway.broker.net.control import CommandError
from gateway.broker.services.base import Context
from gateway.broker.services.outputs.reach import Former, Reach
from gateway.broker.services.outputs.record import Loss, OutputRecord
from gateway.common.base.destinations import output_id
from gateway.common.base.output_notes import LogPosition
from gateway.common.status.report import UNCOLLECTED
from gateway.common.util.periods import Period
from gateway.common.util.safe_csv import utc_text
lazy from gateway.broker.services.resend.job import ResendJob
lazy from gateway.broker.services.resend.service import Resends

RETRY_MS: Final = 10_000
FRUITLESS_MAX: Final = 5  # resends in a row that fail without a copy; then the gap is left to the user
NOTICE_MS: Final = 60_000
MOMENTS_MAX: Final = 256


@final
class Repair:
    """Serves the output with the client id ``queue``. ``save`` stores its ``record`` with the next commit."""

    def __init__(
        self, context: Context, queue: str, record: OutputRecord, reach: Reach, save: Callable[[], None]
    ) -> None:
        self.record, self.reach = record, reach
        self._context, self._queue, self._save = context, queue, save
        self._port = context.turn.router.port(ResendPort)
        self._moments: deque[LogPosition] = deque(maxlen=MOMENTS_MAX)  # the log's next offset at a UTC time
        self._job: ResendJob | None = None
        self._retry_at = self._fruitless = 0
        self._notice, self._notice_until = "", 0
        self._current_values: set[int] = set()  # the arrivals of those that the output was last sent

    def position(self) -> LogPosition:
        """Return the log offset and the UTC time before which the output has acknowledged every message."""
        recorder = self._context.recorder
        self._moments.append(LogPosition(self._port.next_offset(), self._context.utc()))
        offset = self._port.progress_of(self._queue).unsettled_from
        for moment in reversed(self._moments):
            if moment.offset <= offset:
                return LogPosition(offset, moment.utc)
        return LogPosition(offset, 0 if recorder is None else recorder.lost_rows.waiting_since(self._queue))

    def has_messages(self) -> bool:
        return self._port.progress_of(self._queue).count > 0

    def notice(self) -> str | None:
        """Describe a repair that has just ended."""
        return self._notice if self._context.turn.now() < self._notice_until else None

    def begin(self, offset: int, first: int, is_certain: bool, has_lost_all: bool = False) -> None:
        """Take in what the output has found: its database lacks the messages from this offset and time on."""
        recorder = self._context.recorder
        if offset > self._port.next_offset():  # of the store that this one has replaced
            offset = 0
        elif not is_certain and offset >= self._port.progress_of(self._queue).unsettled_from:
            return
        if has_lost_all or not first:
            own_start = first or (recorder.lost_rows.start_of(self._queue) if recorder is not None else 0)
            offset, first = 0, min(own_start, self.reach.oldest or own_start)
        self._record_loss(offset, first, is_certain)

    def _record_loss(self, offset: int, first: int, is_certain: bool) -> None:
        """Record a loss up to now. It takes in an earlier one, whose copies may be lost too."""
        recorder, now = self._context.recorder, self._context.utc()
        if (earlier := self.record.loss) is not None:
            offset, first = min(offset, earlier.offset), min(first, earlier.first)
            is_certain |= earlier.is_certain
            self._resends().cancel(earlier.resend_id)
        lacking = [] if earlier is None else earlier.lacking
        loss = self.record.loss = Loss(offset, min(first, now), now, is_certain, lacking=lacking)
        self._job, self._retry_at, self._fruitless = None, 0, 0
        if is_certain:
            self._context.log.warning(f"{self._queue}: its database lacks the rows since {utc_text(loss.first)}")
            if recorder is not None:
                recorder.lost_rows.open(self._queue, loss.first, loss.last)
        self._save()

    def catch_up(self, former: Former, may_bypass_history: bool) -> None:
        """Write what has arrived since a former output left this database, unless this one was already writing."""
        recorder = self._context.recorder
        if former.stored_until >= self.reach.since and former.left_at > self.reach.since:
            return
        has_gap_already = output_id(former.removed_as) == self._queue
        offset = former.stored_offset if former.stored_offset <= self._port.next_offset() else 0
        self._record_loss(offset, former.stored_until, is_certain=not has_gap_already)
        self.reach.reach_back(former.stored_until)
        if recorder is None or self.record.loss is None:
            return
        recorder.lost_rows.note_given(
            self._queue, self.reach.filters, UNCOLLECTED, former.stored_until, self._context.utc()
        )
        was_uncollected = self._port.kept_since([self._queue]) > former.left_at
        if was_uncollected and (may_bypass_history or recorder.lost_rows.had_undeclared(former.left_at)):
            self.record.loss.lacking.append((former.left_at, max(self.reach.since, former.left_at)))

    def note_current_values(self, arrivals: set[int]) -> None:
        """The output has been sent the values that are current now, which have arrived at these times.

        A value that the database began with is lost for good if it is neither among them nor in the history.
        """
        reach, loss, self._current_values = self.reach, self.record.loss, arrivals
        if loss is not None and not loss.offset:
            superseded = [period for period in reach.current_values if not arrivals.issuperset(period)]
            loss.lacking += [period for period in superseded if self._port.coverage.lacks(*period)]
        reach.add_current_values((arrived, arrived) for arrived in arrivals if 0 < arrived < reach.since)
        self._save()

    def move_to(self, reach: Reach, lost: list[Period] | None, may_be_copy: bool) -> None:
        """The output has found itself in another database, which lacks all that ``reach`` has.

        It also gets whatever is already on its way. ``lost`` has its own gaps, if the output has been there before.
        A database that ``may_be_copy`` gets only a gap, since some servers double a point that is written again.
        """
        self.reach, recorder = reach, self._context.recorder
        if lost is not None and recorder is not None:
            if self.record.loss is not None:  # of the database that it has left
                self._resends().cancel(self.record.loss.resend_id)
                self.record.loss = self._job = None
            recorder.lost_rows.replace(self._queue, lost)
        if reach.oldest:
            self._record_loss(0, reach.oldest, is_certain=True)
        if reach.oldest and not may_be_copy:
            self._context.send_current_values(self._queue)
        reach.add_current_values((arrived, arrived) for arrived in self._current_values if 0 < arrived < reach.since)
        if self.record.loss is not None:
            reach.reach_back(self.record.loss.first)
        if recorder is not None:
            reach.reach_back(recorder.lost_rows.oldest_queued(self._queue, besides=self._current_values))
        if may_be_copy and reach.oldest and (loss := self.record.loss) is not None:
            self._give_up(loss, "the new database cannot be read, and may have them already")

    def advance(self, may_resend: bool, is_connected: bool) -> None:
        """Call it every second."""
        if (loss := self.record.loss) is None:
            return
        if not may_resend:
            self._give_up(loss, "auto_resend is off")
        elif loss.copies_end:
            if self._port.progress_of(self._queue).unsettled_from >= loss.copies_end:
                self._finish(loss)
        elif (job := self._job or self._resends().job_of(loss.resend_id)) is not None:
            self._job = job
            if job.state["done"]:
                self._take_result(loss, job)
        elif is_connected and self._context.turn.now() >= self._retry_at:
            self._start(loss)

    def _resends(self) -> Resends:
        return cast("Resends", self._context.service("resend"))

    def _start(self, loss: Loss) -> None:
        try:
            self._job = self._resends().start_repair(self._queue, loss.offset, loss.first, loss.last)
        except CommandError as error:
            self._give_up(loss, str(error))
        if self._job is not None:
            state = self._job.state
            state["former_filters"] = dict(self.reach.former_filters)
            if not loss.offset:
                state["earlier_periods"] = [period for period in self.reach.current_values if period[0] < loss.first]
            loss.resend_id = state["id"]
            self._save()

    def _take_result(self, loss: Loss, job: ResendJob) -> None:
        state = job.state
        self._job, loss.resend_id = None, 0
        loss.copies += state["messages"]
        lacking = {(period["from"], period["to"]) for period in state["not_stored"]}
        if state["expired"]:
            lacking.add((loss.first, loss.last))
        loss.lacking = sorted(lacking | {(first, last) for first, last in loss.lacking})
        if not state["error"]:
            loss.copies_end = self._port.next_offset()
        elif state["messages"]:
            loss.offset, self._fruitless = job.next_offset(), 0
        else:
            self._fruitless += 1
        self._retry_at = self._context.turn.now() + RETRY_MS
        self._save()
        if self._fruitless >= FRUITLESS_MAX:
            self._give_up(loss, state["error"])

    def _give_up(self, loss: Loss, why: str) -> None:
        if loss.resend_id:
            self._resends().cancel(loss.resend_id)
        if loss.is_certain:
            self._context.log.warning(f"{self._queue}: the lost rows are not written again: {why}")
        loss.lacking, loss.copies = [*loss.lacking, (loss.first, loss.last)], 0
        self._finish(loss)

    def _finish(self, loss: Loss) -> None:
        self.record.loss = self._job = None
        if (recorder := self._context.recorder) is not None:
            if loss.is_certain:
                recorder.lost_rows.close(self._queue, loss.copies, loss.lacking)
            if not loss.lacking:
                recorder.lost_rows.fill_removals(self._queue, loss.first, loss.last, loss.copies)
            if loss.is_certain or not loss.lacking:
                recorder.on_operator_change()
        if loss.is_certain and loss.copies:
            rest = "; the report has a gap for what the history lacks" if loss.lacking else ""
            self._notice = f"{loss.copies} messages from {utc_text(loss.first)} to {utc_text(loss.last)}{rest}"
            self._notice_until = self._context.turn.now() + NOTICE_MS
        self._save()
