"""What an output needs of a database."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple, Protocol

from gateway.common.settings.groups.output import OutputRow
from gateway.common.status import failures
from gateway.common.status.facts import Complete, Gap, Sweep
from gateway.common.util.masking import MASK

REASON_CHARS_MAX: Final = 400
RECEIPT_SLOTS: Final = 256
LOCKED: Final = "some values wait for a partition that another session has locked"


class UnavailableError(Exception):
    """The write has failed for a reason other than its values, or its outcome is unknown. It must be repeated."""

    def __init__(self, reason: str, cause: str = failures.UNKNOWN, *, retry_after_s: float = 0) -> None:
        super().__init__(reason)
        self.cause = cause
        self.retry_after_s = retry_after_s  # the pause that the server asks for


class UnreachableError(UnavailableError):
    """No server has checked the login or answered the request, so frequent attempts cannot trouble one."""


class TooLargeError(UnavailableError):
    """The request took too long or exceeded a limit. A smaller one may succeed."""


class NoDatabaseError(UnavailableError):
    """The server says that the database does not exist."""


@dataclass(eq=False)
class RefusedValuesError(Exception):
    """The server refuses at least one of the points. It may have stored others."""

    reason: str
    cause: str = failures.REFUSES_VALUES
    count: int = 0  # of the refused points, if the server tells
    is_too_old: bool = False  # for the database's retention, so that waiting cannot help
    named: Mapping[int, str] = field(default_factory=dict)  # the reasons for those that the server names, by index
    locked: Collection[int] = ()  # the indexes of the named points that only wait for a lock
    has_stored_others: bool = False  # than the named ones, for certain

    def __str__(self) -> str:
        return self.reason


class Mark(NamedTuple):
    """The progress mark: all messages before this place in the gateway's log are stored."""

    number: int  # marks and receipts are numbered in one rising sequence
    offset: int
    utc: int  # ms


class Receipt(NamedTuple):
    """Is stored together with a write, and so is lost together with it. It may replace the last one of its slot."""

    writer: str  # identifies one output of one gateway
    number: int

    @property
    def slot(self) -> int:
        return self.number % RECEIPT_SLOTS + 1  # the mark has the slot 0


class Found(NamedTuple):
    """What a database has of one writer."""

    mark: Mark | None = None
    receipts: Collection[int] = ()
    lacks_table: bool = False
    table: str = ""  # changes when the table is replaced or truncated, and at a failover, if the server can tell
    no_mark_reason: str = ""  # why a mark cannot be kept
    unsafe_reason: str = ""  # why the server's confirmation does not mean that a value is stored
    can_read_rows: bool = True
    no_delete_reason: str = ""  # why single rows cannot be deleted


class FactsRefusedError(Exception):
    """The database cannot take the facts, although it may take values."""


class Source(NamedTuple):
    gateway: str  # "" = the output's own
    name: str


class NamedSource(NamedTuple):
    source: str
    machine: str
    label: str
    group: str


class FactBatch(NamedTuple):
    """Facts of one gateway, which are stored in this order. Storing them again changes nothing."""

    gateway: str  # "" = the output's own
    sources: Sequence[NamedSource] = ()
    gaps: Sequence[Gap] = ()
    sweep: Sweep | None = None
    complete: Complete | None = None


class Database(Protocol):
    """One connection, which is opened when it is needed.

    Its methods block, for about the output's timeout at most, and raise UnavailableError.
    """

    def check(self) -> None:
        """Check the address, the login and the right to write, and change nothing."""

    def check_reading(self) -> str:
        """Return why the progress mark could not be read back, or "". Change nothing."""

    def create(self) -> None:
        """Create the table, after ``inspect`` has found none."""

    def write(self, points: Sequence[bytes], receipt: Receipt | None = None, is_resent: bool = False) -> None:
        """Return when all points are committed. Writing one again changes nothing. Raises RefusedValuesError."""

    def delete(self, points: Sequence[bytes]) -> None:
        """Delete the rows of these points, unless they have another reading by now. Raises RefusedValuesError."""

    def accepts_others(self, stored_point: bytes) -> bool:
        """Tell whether the server still takes values like this one, which may be empty. It adds no row."""

    def inspect(self, writer: str, last: Mark, receipts: Collection[int]) -> Found:
        """Read the mark, and at least these receipts. ``last`` is the mark that it should have."""

    def write_mark(self, writer: str, mark: Mark) -> None:
        """Raises RefusedValuesError."""

    def has_row(self, point: bytes) -> bool: ...

    def prepare_facts(self) -> bool:
        """Create what the facts need. Return False if there is no table of values yet. Raises FactsRefusedError."""

    def stored_sources(self, gateway: str) -> Collection[str]:
        """Return the sources that a gateway has values of, as far as that is cheap to find out."""

    def take_new_sources(self) -> Collection[Source]:
        """Return at least the sources that have got their first value since the last call. It does not block."""

    def has_facts(self, last: Complete) -> bool:
        """Return False if the output's own facts lack this one, which was stored. Raises FactsRefusedError."""

    def write_facts(self, batch: FactBatch) -> None:
        """Raises FactsRefusedError."""

    def maintain(self) -> str:
        """Do the hourly chores. Return what has failed, or ""."""

    def close(self) -> None: ...


def printable_reason(text: str, row: OutputRow) -> str:
    """Return a server's words as one short line, without the output's secrets."""
    for secret in (row.password, row.token, row.proxy_password):
        if secret:
            text = text.replace(secret, MASK)
    line = " ".join(text.split())[:REASON_CHARS_MAX]
    return line if line.isprintable() else "".join(char if char.isprintable() else "?" for char in line)
