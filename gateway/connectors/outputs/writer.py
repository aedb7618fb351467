"""Write points over one connection until each is stored or refused."""

import asyncio
from collections.abc import Callable, Sequence
from typing import Final, final

from tenacity import AsyncRetrying, RetryCallState, retry_if_exception_type

from gateway.common.util.backoff import backoff, longest_pause_s
from gateway.connectors.outputs.database import Database, RefusedValuesError, UnavailableError, UnreachableError

RETRY_S, RETRY_S_MAX = 0.25, 10.0
RETRY_AFTER_S_MAX: Final = 300.0  # of a pause that the server asks for
QUIET_ATTEMPTS: Final = 1  # the server may merely have closed an idle connection

Refusals = dict[int, RefusedValuesError]
"""By the index of the point."""


def _pause_s(state: RetryCallState) -> float:
    error = None if state.outcome is None else state.outcome.exception()
    assert isinstance(error, UnavailableError)
    pause_s = backoff(RETRY_S, RETRY_S_MAX, state.attempt_number - 1)
    if isinstance(error, UnreachableError):
        return min(pause_s, longest_pause_s(state.seconds_since_start or 0))
    return max(pause_s, min(error.retry_after_s, RETRY_AFTER_S_MAX))


@final
class Writer:
    def __init__(self, database: Database) -> None:
        self.error = ""  # why the present write is being repeated
        self.batch_points = database.batch_points
        self._database = database

    async def check(self) -> None:
        """Return when the database can be written to."""
        await self._until_answered(self._database.check)

    async def store(self, points: Sequence[bytes]) -> Refusals:
        """Store all points that the server accepts, and return the others. Halving the batch finds them."""
        try:
            await self._until_answered(lambda: self._database.write(points))
        except RefusedValuesError as error:
            refusal = error.with_traceback(None)  # its frames hold the whole batch
            refusal.__context__ = None
        else:
            return {}
        if len(points) == 1 or refusal.is_every_point:
            return dict.fromkeys(range(len(points)), refusal)
        middle = len(points) // 2
        first, second = await self.store(points[:middle]), await self.store(points[middle:])
        return first | {middle + index: refusal for index, refusal in second.items()}

    async def _until_answered(self, request: Callable[[], None]) -> None:
        retrying = AsyncRetrying(
            retry=retry_if_exception_type(UnavailableError),
            wait=_pause_s,
            before_sleep=self._note_failure,
        )
        try:
            await retrying(asyncio.to_thread, request)
        finally:
            self.error = ""

    def _note_failure(self, state: RetryCallState) -> None:
        takes_long = (state.seconds_since_start or 0) >= 1 or state.upcoming_sleep >= 1
        if state.outcome is not None and (state.attempt_number > QUIET_ATTEMPTS or takes_long):
            self.error = str(state.outcome.exception())
