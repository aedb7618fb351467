"""The state of the outputs. Times are in UTC ms."""

from pathlib import Path
from typing import Any, Final, NotRequired, TypedDict

STARTING: Final = "starting"
CONNECTED: Final = "connected"
FAILING: Final = "failing"  # its queue waits, and ``error`` says why
PAUSED: Final = "paused"


class Writing(TypedDict):
    """What an output's process reports."""

    state: str
    error: str | None
    error_code: NotRequired[str]  # its cause, from ``failures``
    values: int  # stored since the process started
    is_process_busy: NotRequired[bool]  # the processor is its limit
    has_twin: NotRequired[bool]  # another gateway waits to write under the same name


class Assurance(TypedDict):
    """The result of the last check of an output's database."""

    proof: str  # for the report
    proof_note: str | None
    warning: str | None  # a failure that does not stop the writes
    no_delete_reason: NotRequired[str]  # why rows stay when they get other names, or ""


class LastRun(TypedDict):
    """What the broker tells a new process of an output."""

    expected: dict[str, Any]  # as the last process has left it
    is_moved: bool  # the address or the table has changed since
    has_other_series: bool  # so has the name or a tag under which its rows are stored
    crashed_at: int  # if not 0, ``expected`` is from some time before this crash of the gateway
    was_failing: bool  # at that crash


class FormerWriter(TypedDict):
    """An output that has left its database. Another output looks whether that is its own database."""

    id: str
    expected: dict[str, Any]  # as its last process has left it
    database: str  # ``OutputRow.database_id``
    series: str  # ``OutputRow.series_id``
    lost: NotRequired[list[tuple[int, int]]]  # the periods that the database had lost for good, if it was moved


class OutputStatus(Writing):
    name: str
    type: str
    url: str
    session: str  # its client id
    pid: int | None
    down_since: int | None
    down_s: int
    dead_letters: int
    stored_at: NotRequired[int | None]  # of the last value, since the gateway's start
    auto_resend: NotRequired[bool]
    assurance: NotRequired[Assurance | None]
    repairing_since: NotRequired[int | None]  # the start of the period that is being resent
    repaired: NotRequired[str | None]  # what was resent, for a minute afterwards
    awaits_clock: NotRequired[bool]  # after a boot, its queue stops at the first value without a time


def table_file(data_dir: Path, name: str) -> Path:
    """Return the file in which an output without a record has noted that its table or database exists."""
    return data_dir / "outputs" / f"{name}.table"


def output_text(row: OutputStatus) -> str:
    """Describe an output's state in one line."""
    text = f"{row['state']}: {row['error']}" if row["error"] else row["state"]
    if row["state"] == CONNECTED:
        text += f", {row['values']} values stored since its start"
    if row["dead_letters"]:
        text += f"; {row['dead_letters']} refused messages are kept"
    return text + output_remarks(row)


def output_remarks(row: OutputStatus) -> str:
    """Return why a working output's rows may be late, each reason after a semicolon."""
    text = ""
    if row.get("repairing_since") is not None:
        text += "; lost rows are being written again"
    if row.get("awaits_clock"):
        text += "; undated values wait for the clock to be set, for at most 10 minutes"
    return text
