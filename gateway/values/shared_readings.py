"""The readings of the last few messages, so that a message is read once for all receivers that keep up."""

from typing import Final, final

from gateway.values.model import CHARS_PER_WORK, SteppedReading

WORK_MAX: Final = 4000  # which stands for about a megabyte of values
LAST_WORK_MAX: Final = 20_000  # until the next message is read, so that a large one is shared too
BYTES_PER_WORK: Final = 256  # of other memory that the readings keep alive


@final
class SharedReadings:
    """A reading is found by its ``inputs``: everything that its result depends on.

    It may be incomplete. Each receiver then advances it, and may add to its values only what is the same for all.
    """

    def __init__(self) -> None:
        self._by_inputs: dict[object, SteppedReading] = {}
        self._work: int = 0

    def find(self, inputs: object) -> SteppedReading | None:
        return self._by_inputs.get(inputs)

    def add(self, inputs: object, reading: SteppedReading, input_bytes: int) -> None:
        if self._work > WORK_MAX:
            self._forget()
        self._by_inputs[inputs] = reading
        self._work += 1 + input_bytes // CHARS_PER_WORK

    def count(self, work: int) -> None:
        """Count work on the readings. It is a measure of their size, so all are forgotten at a limit."""
        self._work += work
        if self._work > LAST_WORK_MAX:
            self._forget()

    def _forget(self) -> None:
        self._by_inputs = {}
        self._work = 0
