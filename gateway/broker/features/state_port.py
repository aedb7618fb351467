"""Give services the gateway's clock, and rows in the store's state table.

A row is a key with its data, and None deletes it. It is written in the same commit as the messages so far.
``now`` is monotonic ms.
"""

from typing import final

from gateway.broker.core.log import arrival
from gateway.broker.core.model.broker_state import Core


@final
class StatePort:
    def __init__(self, core: Core) -> None:
        self._core = core

    def keep(self, key: str, data: bytes | None, now: int, counts_as_pending: bool = False) -> None:
        """Write a row, and see to it that a commit follows soon."""
        self.put_rows({key: data}, counts_as_pending)
        self._core.commit_lazily(now)

    def put_rows(self, rows: dict[str, bytes | None], counts_as_pending: bool = False) -> None:
        """Add rows to the open commit. The caller decides when it is committed.

        With ``counts_as_pending``, their size counts towards the limit of unwritten data, as that of messages does.
        """
        for key, data in rows.items():
            size = len(data) if counts_as_pending and data is not None else 0
            self._core.open_commit.put_state_row(key, data, size)

    def set_confirmed(self, is_confirmed: bool, witness_error_ms: int) -> None:
        self._core.arrivals.witness_error_ms = witness_error_ms
        self._core.arrivals.is_confirmed = is_confirmed

    def set_utc(self, utc_ms: int, exact: bool, now: int) -> None:
        """Set the wall-clock time and whether it is synchronised."""
        arrival.set_utc(self._core, utc_ms, exact, now)

    def waits_for_clock(self) -> bool:
        """Tell whether the gateway has booted, and expects its clock to be set soon."""
        return self._core.arrivals.unset.waits_until != 0

    def utc_ms(self, now: int) -> int:
        return now + self._core.arrivals.offset_ms
