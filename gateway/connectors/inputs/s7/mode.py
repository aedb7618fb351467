"""Follow the operating mode of a CPU, since a stopped one goes on answering with frozen values."""

from typing import Final, final

from gateway.common.base.backoff import backoff
from gateway.common.system.clock import boottime_ms
from gateway.connectors.inputs.model import InputError
from gateway.connectors.inputs.s7.connection import Connection

ASK_MS: Final = 900  # between two requests, so that each poll of the default interval has one
RETRY_MS, RETRY_MS_MAX = 60_000, 86_400_000  # for a CPU that does not tell its mode
TRIES_AT_FIRST: Final = 2  # in a row, until a CPU counts as such
TRIES_ONCE_TOLD: Final = 30  # the same, if it has told its mode before: a bad link is likelier than another CPU
_MODE_LIST: Final = 0x0424
_MODE_AT: Final = 3  # in the record; the upper half of this byte is the previous mode
# Any other code counts as running, since redundant CPUs have several for that.
_HALTED: Final = {
    **dict.fromkeys((1, 2, 3, 4), "STOP"),
    **dict.fromkeys((5, 6, 7), "STARTUP"),
    0xA: "HOLD",
    0xD: "DEFECT",
}


@final
class ModeWatch:
    def __init__(self, connection: Connection) -> None:
        self.halted = ""  # the mode, if the CPU is known not to run its program
        self._connection = connection
        self._has_told = False
        self._failures = 0  # in a row
        self._ask_at = 0  # monotonic ms
        self._retry_ms = RETRY_MS

    async def update(self) -> None:
        """Ask for the mode if that is due. Raises InputError."""
        while boottime_ms() >= self._ask_at:
            try:
                record = await self._connection.status_record(_MODE_LIST)
            except InputError:
                self._note_failure()
                if self._has_told:
                    raise
                await self._connection.open()  # a device may ignore a request that it does not know, or hang up
                continue
            if len(record) > _MODE_AT:
                self.halted = _HALTED.get(record[_MODE_AT] & 0x0F, "")
                self._has_told, self._failures, self._retry_ms = True, 0, RETRY_MS
            else:
                self._note_failure()
            if self._has_told:
                self._ask_at = boottime_ms() + ASK_MS

    def _note_failure(self) -> None:
        self._failures += 1
        if self._failures >= (TRIES_ONCE_TOLD if self._has_told else TRIES_AT_FIRST):
            self.halted, self._has_told = "", False
            self._ask_at = boottime_ms() + self._retry_ms
            self._retry_ms = int(backoff(self._retry_ms, RETRY_MS_MAX))
