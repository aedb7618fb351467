"""Write points over one connection until each is stored or refused."""

import asyncio
import contextlib
import time
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from itertools import batched
from typing import Final, final

from gateway.common.base.backoff import backoff, longest_pause_s
from gateway.common.status import failures
from gateway.common.status.failures import Failure
from gateway.connectors.outputs.batch_size import BatchSize
from gateway.connectors.outputs.database import (
    LOCKED,
    Database,
    RefusedValuesError,
    TooLargeError,
    UnavailableError,
    UnreachableError,
)
from gateway.connectors.outputs.fact_writer import FactWriter
from gateway.connectors.outputs.loss_watch import LossWatch
from gateway.connectors.outputs.refusal_search import RefusalSearch

RETRY_S, RETRY_S_MAX = 0.25, 10.0
RETRY_AFTER_S_MAX: Final = 300.0  # of a pause that the server asks for
QUIET_ATTEMPTS: Final = 1  # the server may merely have closed an idle connection
DELETED_AT_ONCE: Final = 2500  # points
DIVISIONS_MAX: Final = 24  # in one search for refused points; enough to find the first

type Refusals = dict[int, RefusedValuesError]
"""By the index of the point."""


class UndecidedError(RefusedValuesError):
    """The search has ended before it could tell whether this point is refused, or only another of its batch."""


def _pause_s(error: UnavailableError, attempts: int, failing_s: float) -> float:
    pause_s = backoff(RETRY_S, RETRY_S_MAX, attempts - 1)
    if isinstance(error, UnreachableError):
        return min(pause_s, longest_pause_s(failing_s))
    return max(pause_s, min(error.retry_after_s, RETRY_AFTER_S_MAX))


@final
class Writer:
    def __init__(self, database: Database, watch: LossWatch, facts: FactWriter) -> None:
        self.failure: Failure | None = None  # why the present request is being repeated
        self._database, self._watch, self._facts = database, watch, facts
        self._search = RefusalSearch()
        self._has_failed = False  # the last write

    async def check_if_due(self) -> None:
        """Let the watch use this connection. Return when the database can be written to."""
        if self._watch.seconds_to_check() <= 0:
            await self._until_answered(lambda: self._watch.check(self._database))
            await self._facts.store_own(self._database)

    async def accepts_others(self) -> bool:
        point = self._watch.stored_point()
        return await self._until_answered(lambda: asyncio.to_thread(self._database.accepts_others, point))

    async def store(self, points: Sequence[bytes], size: BatchSize, is_resent: bool = False) -> Refusals:
        """Store the points that the server accepts, and return the others."""
        refusals: Refusals = {}
        groups: list[Sequence[int]] = [range(len(points))]  # of indexes; the last one is next
        divisions = 0
        last_reason, last_cause = "", failures.REFUSES_VALUES
        while groups and divisions < DIVISIONS_MAX:
            group = groups.pop()
            given = points if isinstance(group, range) and len(group) == len(points) else [points[at] for at in group]
            count, error = await self._write_some(given, size, is_resent, has_receipt=not last_reason)
            if count < len(group):
                groups.append(group[count:])
            if error is not None:
                last_reason, last_cause = str(error), error.cause
                parts = self._narrow_down(points, group[:count], error, refusals)
                groups += reversed(parts)
                divisions += bool(parts)
        self._search.remember(points[index] for index, error in refusals.items() if not error.is_too_old)
        for group in groups:
            refusals |= dict.fromkeys(group, UndecidedError(last_reason, last_cause))
        if last_reason and len(refusals) < len(points):
            await self._until_answered(self._write_receipt)
        return refusals

    async def delete(self, points: list[bytes]) -> None:
        """If the server refuses, the rows stay and the health says so. That must not stop the values."""
        try:
            for some in batched(points, DELETED_AT_ONCE, strict=False):
                await self._watch.expect_deletion(some)
                await self._until_answered(partial(asyncio.to_thread, self._database.delete, some))
        except RefusedValuesError as error:
            self._watch.assurance["warning"] = f"it cannot delete the rows under former names: {error}"

    def _narrow_down(
        self, points: Sequence[bytes], group: Sequence[int], error: RefusedValuesError, refusals: Refusals
    ) -> list[list[int]]:
        """Add the points that are certainly refused to ``refusals``, and return the groups to write again."""
        if error.named or error.has_stored_others:
            errors = {why: RefusedValuesError(why, is_too_old=error.is_too_old) for why in set(error.named.values())}
            refusals |= {group[at]: errors[why] for at, why in error.named.items()}
            refusals |= dict.fromkeys((group[at] for at in error.locked), RefusedValuesError(LOCKED, failures.LOCKED))
            others = [index for index in group if index not in refusals]
            return [others] if others and not error.has_stored_others else []
        if len(group) in (1, error.count):
            refusals |= dict.fromkeys(group, error)
            return []
        return self._search.divide(points, group, error)

    async def _write_some(
        self, points: Sequence[bytes], size: BatchSize, is_resent: bool, has_receipt: bool
    ) -> tuple[int, RefusedValuesError | None]:
        """Write as many of the first points as ``size`` allows. Return their number, and the server's refusal."""
        now = asyncio.get_running_loop().time

        async def attempt() -> tuple[int, RefusedValuesError | None]:
            await self._watch.before_write(self._database)
            part, began, refusal = points[: size.points], now(), None
            try:
                with self._watch.receipt() if has_receipt else contextlib.nullcontext() as receipt:
                    await asyncio.to_thread(self._database.write, part, receipt, is_resent)
            except RefusedValuesError as error:
                refusal = error.with_traceback(None)  # its frames hold the whole batch
                refusal.__context__ = None
            except UnavailableError as error:
                # The server has passed a check since an earlier failure, so this is no outage.
                if isinstance(error, TooLargeError) or (self._has_failed and not error.retry_after_s):
                    size.failed(len(part))
                self._has_failed = True
                raise
            self._has_failed = False
            size.succeeded(len(part), now() - began)
            return len(part), refusal

        return await self._until_answered(attempt)

    async def _write_receipt(self) -> None:
        """A write that is partly refused leaves none."""
        with contextlib.suppress(RefusedValuesError), self._watch.receipt() as receipt:
            if receipt is not None:
                await asyncio.to_thread(self._database.write, [], receipt)

    async def _until_answered[T](self, request: Callable[[], Awaitable[T]]) -> T:
        began, attempts = time.monotonic(), 0
        try:
            while True:
                attempts += 1
                try:
                    return await request()
                except UnavailableError as error:
                    self._watch.note_failure(error)
                    failing_s = time.monotonic() - began
                    pause_s = _pause_s(error, attempts, failing_s)
                    if attempts > QUIET_ATTEMPTS or failing_s >= 1 or pause_s >= 1:
                        self.failure = Failure(str(error), error.cause)
                await asyncio.sleep(pause_s)
        finally:
            self.failure = None
