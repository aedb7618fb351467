"""Store the values of the broker's messages, and only then acknowledge them.

A message with values that the server refuses is held. It becomes a dead letter if they are refused again after the
server has accepted others, or at once if they are too old. While the server accepts nothing, the queue waits.
A message with values for a locked partition waits apart from those, and is never given up.
In the layout "fields", a refused point is divided into its values first, so that the others are stored.

Only one connection at a time writes held or resent messages, so another is always free for live ones.
"""

import asyncio
import itertools
from collections.abc import Awaitable, Callable, Sequence
from typing import Final, final

from gateway.common.base.line_protocol import key_of
from gateway.common.settings.groups.output import OutputRow
from gateway.common.status import failures
from gateway.common.status.failures import Failure
from gateway.common.status.outputs import CONNECTED, FAILING, STARTING, Writing
from gateway.connectors.outputs.batch_size import BatchSize
from gateway.connectors.outputs.database import LOCKED, Database, RefusedValuesError
from gateway.connectors.outputs.fact_writer import FactWriter
from gateway.connectors.outputs.inbox import Inbox
from gateway.connectors.outputs.loss_watch import LossWatch
from gateway.connectors.outputs.messages import Message
from gateway.connectors.outputs.points import count_unreadable, name_of
from gateway.connectors.outputs.wide_points import count_values, first_name_of, first_value, single_values
from gateway.connectors.outputs.writer import Refusals, UndecidedError, Writer

BATCHES_PER_WINDOW: Final = 4
HELD_BYTES_MAX: Final = 4 << 20  # of refused points; beyond it, no further message is taken
HELD_RETRY_S: Final = 5.0
LOOK_S: Final = 0.5  # the longest wait for messages, before a connection looks for other work
NAME_CHARS_SHOWN: Final = 60


def _points_in(batch: list[Message]) -> list[bytes]:
    points: list[bytes] = []
    for message in batch:
        points += message.points
    return points


def _superseded_by(batch: list[Message], refusals: Refusals) -> list[bytes]:
    """Return what to delete for the messages that are stored whole, unless another has just written it."""
    superseded: list[bytes] = []
    start = 0
    for message in batch:
        end = start + len(message.points)
        if message.superseded and not message.is_given_up and refusals.keys().isdisjoint(range(start, end)):
            superseded += message.superseded
        start = end
    written = set(map(key_of, _points_in(batch))) if superseded else set()
    return [point for point in superseded if key_of(point) not in written]


def _divided(batch: list[Message], refusals: Refusals) -> list[Message] | None:
    """Replace each refused wide point with one point for each value. Return None if that changes nothing."""
    divided: list[Message] = []
    start = 0
    for message in batch:
        points: list[bytes] = []
        for at, point in enumerate(message.points, start):
            may_have_good_values = at in refusals and not refusals[at].is_too_old
            points += single_values(point) if may_have_good_values else [point]
        start += len(message.points)
        divided.append(message._replace(points=points))
    return divided if sum(len(message.points) for message in divided) > start else None


@final
class Delivery:
    """The connections take batches in turn, so that the database stores one while the next is read.

    ``repeatable`` returns when the broker would send the same points again after a crash.
    """

    def __init__(
        self,
        row: OutputRow,
        inbox: Inbox,
        connections: Sequence[Database],
        watch: LossWatch,
        repeatable: Callable[[], Awaitable[object]],
        facts: FactWriter,
    ) -> None:
        self._inbox, self._watch, self._repeatable = inbox, watch, repeatable
        self._has_fields = row.has_fields
        self._has_exact_times = row.has_exact_times
        self._writers = [Writer(database, watch, facts) for database in connections]
        self._batch_points = row.window // BATCHES_PER_WINDOW
        # A batch ends with a whole message, so it can be larger. Old rows may be harder to write than new ones.
        write_points_max = self._batch_points * 5 // 4
        self._live_size = BatchSize(write_points_max, row.timeout / 1000)
        self._resent_size = BatchSize(write_points_max, row.timeout / 1000)
        self._taking, self._background = asyncio.Lock(), asyncio.Lock()
        self._held: list[Message] = []
        self._retry_at = 0.0  # of the held messages
        self._accepts_others = False  # the server has stored values since the first of them was refused
        self._was_overtaken = False  # another connection has stored live values while some of them were being refused
        self._live_batches = 0  # of which values were stored
        self._refusal: Failure | None = None  # the server's reason, while messages are held
        self._column_limit: Failure | None = None  # while it keeps the search for refused values from ending
        self._locked: list[Message] = []
        self._locked_retry_at = 0.0
        self._values = 0
        self._is_checked = False

    def progress(self) -> Writing:
        failure = next((writer.failure for writer in self._writers if writer.failure), None)
        failure = failure or self._column_limit or self._refusal
        if failure is not None:
            return {"state": FAILING, "error": failure.text, "error_code": failure.cause, "values": self._values}
        return {"state": CONNECTED if self._is_checked else STARTING, "error": None, "values": self._values}

    async def run(self) -> None:
        """Raises ClientError, in a group, when the connection to the broker ends."""
        await self._writers[0].check_if_due()
        self._is_checked = True
        async with asyncio.TaskGroup() as tasks:
            for writer in self._writers:
                tasks.create_task(self._deliver(writer))

    async def _deliver(self, writer: Writer) -> None:
        while True:
            async with self._taking:
                batch = await self._take_live()
            if batch:
                # With exact times, ties are stored with their message. But a backlog may be older than that setting.
                if not self._has_exact_times or any(message.is_backlog for message in batch):
                    await self._repeatable()
                await self._store(writer, batch)
            if not self._background.locked():
                async with self._background:
                    await self._work_in_background(writer)
            await writer.check_if_due()

    async def _take_live(self) -> list[Message]:
        if self._held_bytes() > HELD_BYTES_MAX:
            await asyncio.sleep(LOOK_S)
            return []
        points_max = min(self._batch_points, self._live_size.points)
        wait_s = min(LOOK_S, self._watch.seconds_to_check())
        return await self._inbox.take(points_max, wait_s, wants_resent=not self._background.locked())

    def _held_bytes(self) -> int:
        return sum(message.size for message in itertools.chain(self._held, self._locked))

    async def _work_in_background(self, writer: Writer) -> None:
        points_max = min(self._batch_points, self._resent_size.points)
        if batch := self._inbox.take_resent(points_max):
            await self._repeatable()
            await self._store(writer, batch)
        if self._held:
            await self._retry_held(writer)
        if self._locked:
            await self._retry_locked(writer)
        if not self._held:
            self._column_limit = None
        if self._held and not self._accepts_others:
            self._refusal = Failure(f"it refuses the values: {self._held[-1].reason}", failures.REFUSES_VALUES)
        else:
            self._refusal = Failure(LOCKED, failures.LOCKED) if self._locked else None

    async def _retry_locked(self, writer: Writer) -> None:
        now = asyncio.get_running_loop().time
        if now() >= self._locked_retry_at:
            locked, self._locked = self._locked, []
            await self._store(writer, locked)
            self._locked_retry_at = now() + HELD_RETRY_S

    async def _retry_held(self, writer: Writer) -> None:
        now = asyncio.get_running_loop().time()
        if not self._accepts_others and now >= self._retry_at:
            self._retry_at = now + HELD_RETRY_S
            # So many can fill the broker's window. The good value that would release them then never comes.
            points = sum(len(message.points) for message in self._held)
            is_crowded = points >= 2 * self._batch_points or self._held_bytes() > HELD_BYTES_MAX
            has_only_copies = all(message.original for message in self._held)  # whose end a repair awaits
            must_ask = is_crowded or self._was_overtaken or (has_only_copies and self._watch.is_repairing)
            self._was_overtaken = False
            if must_ask and await writer.accepts_others():
                self._accepts_others, self._retry_at = True, 0
            else:  # see whether the server has changed its mind
                await self._store(writer, [self._held.pop(0)])
        if self._accepts_others:
            held, self._held, self._accepts_others = self._held, [], False
            self._was_overtaken = False
            await self._store(writer, held, is_last_chance=True)

    async def _write(self, writer: Writer, batch: list[Message], is_resent: bool) -> Refusals:
        points = _points_in(batch)
        originals = [message.original for message in batch if message.original]
        refusals = await writer.store(points, self._resent_size if is_resent else self._live_size, is_resent)
        for error in refusals.values():
            if isinstance(error, UndecidedError) and error.cause == failures.TOO_MANY_COLUMNS:
                self._column_limit = Failure(str(error), error.cause)
                break
        if len(refusals) < len(points):
            last_stored = next(points[at] for at in reversed(range(len(points))) if at not in refusals)
            await self._watch.note_stored(first_value(last_stored) if self._has_fields else last_stored, originals)
            if self._watch.lacks_first_mark():
                await writer.check_if_due()
        return refusals

    async def _store(self, writer: Writer, batch: list[Message], is_last_chance: bool = False) -> None:
        """Acknowledge, reject or hold each message."""
        is_resent = all(message.original for message in batch)
        live_batches = self._live_batches
        while True:  # a repair leaves out unacknowledged messages, so after a loss their stored part is written again
            losses = self._watch.losses
            batch = [message.after(losses) for message in batch]
            refusals = await self._write(writer, batch, is_resent)
            if refusals and self._has_fields and (divided := _divided(batch, refusals)):
                batch = divided
            elif losses == self._watch.losses:
                break
        if is_resent:
            await writer.delete(_superseded_by(batch, refusals))
        points = _points_in(batch)
        stored = self._count_readable(points) - self._count_readable([points[at] for at in refusals])
        self._values += stored
        if refusals or any(message.is_given_up for message in batch):
            start = 0
            for message in batch:
                own = [(point, refusals[at]) for at, point in enumerate(message.points, start) if at in refusals]
                start += len(message.points)
                self._answer_or_hold(message, own, is_last_chance)
        else:
            self._inbox.acknowledge(batch)
        # A resend can succeed because its rows exist, which says nothing about new values.
        if stored and self._held and (not is_resent or all(message.original for message in self._held)):
            self._accepts_others = True
        # The other values may be from before the server began to refuse everything, so they only justify a question.
        if refusals and self._held and live_batches != self._live_batches:
            self._was_overtaken = True
        if stored and not is_resent:
            self._live_batches += 1

    def _count(self, points: list[bytes]) -> int:
        """Return the number of their values."""
        return count_values(points) if self._has_fields else len(points)

    def _count_readable(self, points: list[bytes]) -> int:
        """A payload that could not be read is stored with its error, but is no value."""
        return self._count(points) - count_unreadable(points)

    def _reason_for(self, points: list[bytes], first_refusal: RefusedValuesError) -> str:
        """Name the refused values too, since a message can have thousands and the server seldom says which it means."""
        name = (first_name_of(points[0]) if self._has_fields else name_of(points[0]))[:NAME_CHARS_SHOWN]
        count = self._count(points)
        others = f" and {count - 1} more" if count > 1 else ""
        return f"{first_refusal} ({name!r}{others})" if name else str(first_refusal)

    def _answer_or_hold(
        self, message: Message, refused: list[tuple[bytes, RefusedValuesError]], is_last_chance: bool
    ) -> None:
        is_too_old = all(error.is_too_old for _, error in refused)
        if is_too_old and message.original and self._watch.is_repairing:
            refused = []  # a repair need not bring back what the retention has deleted
        points = [point for point, _ in refused]
        if any(error.cause == failures.LOCKED for _, error in refused):
            self._locked.append(message.reduced_to(points, self._watch.losses))
            return
        if refused and not message.is_given_up:
            message = message._replace(reason=self._reason_for(points, refused[0][1]))
        if is_too_old or is_last_chance:
            points = [point for point, error in refused if isinstance(error, UndecidedError)]
            message = message._replace(is_given_up=message.is_given_up or len(points) < len(refused))
            self._accepts_others |= bool(points)  # the search goes on with them
        if points:
            self._held.append(message.reduced_to(points, self._watch.losses))
        elif message.is_given_up:
            self._inbox.reject(message.packet_id, message.reason)
        else:
            self._inbox.acknowledge([message])
