"""The interface of an external log for APPLICATION sessions.

With ``application_log.engine = "sqlite"`` there is no engine: the core appends by commit, reads ahead, moves cursors
and deletes segments itself. Only the driver calls these methods, on the event loop.
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple, Protocol

from gateway.common.base.topics import matches
from gateway.common.status.engine import EngineLog


class EngineError(Exception):
    """An engine failure, with a one-line message for the operator."""


class EngineDown(EngineError):
    """A temporary failure: call connect() and retry."""


class EngineRefused(EngineError):
    """A failure that needs an operator: version, permissions or settings."""


class Unconfirmed(EngineDown):
    """An append timed out or its connection closed. The cause may be the link or one of the records."""


class Rejected(EngineRefused):
    """An append got an error that may be due to one of the records. The connection remains usable."""

    def __init__(self, text: str, too_large: bool = False) -> None:
        super().__init__(text)
        self.too_large = too_large


class CursorTaken(EngineError):
    """Another gateway reads for this application now."""


class EngineRecord(NamedTuple):
    """The stored form of a PUBLISH."""

    topic: str
    payload: bytes
    qos: int  # 0 or 1
    retain: bool  # it was published with RETAIN
    props: bytes  # encoded MQTT 5 properties to forward, without the length prefix
    expires_ms: int  # UTC, 0 = never


class EngineEntry(NamedTuple):
    """A record with its position, which increases along the cursor."""

    position: int
    record: EngineRecord


class OnStored(Protocol):
    """Reports the progress of an append."""

    def __call__(self, n: int, undelivered: Mapping[int, str] = ..., /) -> None:
        """Report that the first n records are done. ``undelivered`` maps the number of each record that did not reach
        an application to the reason.
        """


class Cursor(Protocol):
    """One application's position in the log. Messages are acknowledged individually."""

    @property
    def before(self) -> Sequence[str]:
        """The filters in effect before the cursor was opened. They apply until narrow()."""

    async def read(self, most: int, wait_s: float) -> list[EngineEntry]:
        """Read up to about the given number of entries, in order and without duplicates; [] on timeout.

        Some may match no filter. Raises EngineDown and CursorTaken.
        """

    def at_end(self) -> bool:
        """Tell whether the last ``read`` has left no entry unread."""

    def ack(self, position: int) -> None:
        """Acknowledge an entry, in any order."""

    async def committed(self) -> None:
        """Wait until the engine has persisted all earlier acknowledgements. Raises EngineDown."""

    async def narrow(self, filters: Sequence[str]) -> None:
        """Set the filters for records appended after this call."""

    async def resume(self) -> None:
        """Continue after the last entry read, following a reconnect. Raises EngineDown, CursorTaken."""

    async def lag(self) -> int:
        """Return the number of unread messages."""

    async def close(self) -> None:
        """Stop reading. The next reader gets the unacknowledged entries again."""


class Engine(Protocol):
    """An external message log."""

    @property
    def name(self) -> str:
        """The name used in the settings."""

    async def connect(self) -> None:
        """Connect, check the server and create missing resources. Raises EngineDown and EngineRefused."""

    async def append(self, number: int, records: Sequence[EngineRecord], on_stored: OnStored) -> None:
        """Store the records in order, with the engine's durability guarantee.

        ``number`` identifies the first record and stays the same on retry. ``on_stored(n)`` says that the first n are
        stored. Raises EngineDown; the caller then reconnects and retries the rest. No record is stored after a gap.
        Only Unconfirmed and Rejected mark the records as possible poison messages; a full or throttling engine raises
        neither.
        """

    def can_witness(self, record: EngineRecord) -> bool:
        """Return whether storing this record would show that the last failed append was not the engine's fault."""

    async def append_ahead(self, number: int, record: EngineRecord, on_stored: OnStored) -> None:
        """Like append(), for one record that overtakes others with lower numbers."""

    async def declare(self, application: str, filters: Sequence[str], earliest: bool) -> None:
        """Create the application's position in the log if it has none, without reading.

        Here and in open() and forget(), EngineRefused concerns only this application.
        """

    async def open(self, application: str, filters: Sequence[str], earliest: bool, fresh: bool) -> Cursor:
        """Open at the saved position. Without one, or with ``fresh``, start at the end or the ``earliest`` record."""

    async def forget(self, application: str, wherever: bool) -> None:
        """Delete an ended session's position: this gateway's, or with ``wherever`` those of all gateways."""

    async def trim(self) -> None:
        """Delete the records that all applications have acknowledged, and count those deleted unread."""

    async def stats(self) -> EngineLog:
        """Return message and byte counts, and engine-specific figures, for ``forebay status``."""

    async def close(self) -> None:
        """Disconnect. Never raises."""


def wanted(filters: Sequence[str], topic: str) -> bool:
    """Return whether any of the filters matches the topic."""
    return any(matches(filter, topic) for filter in filters)
