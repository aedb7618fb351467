"""The change that one call of an operation makes, and how a caller sees it."""

import dataclasses
from typing import Any, Final, NamedTuple, NotRequired, TypedDict, final

from gateway.common.changes import wording
from gateway.common.changes.differences import Difference
from gateway.common.changes.records import Record
from gateway.common.changes.snapshot import digest, public
from gateway.common.status.row_changes import MachineRows

DIFFERENCES_MAX: Final = 1000  # that are returned with a change, unless all are asked for


class ShownDifference(TypedDict):
    path: list[str]
    before: Any  # None = not set; a secret is ***
    after: Any
    text: str


class Change(TypedDict):
    """A record or a preview, as the browser, the command line and the API get it."""

    number: int | None  # None in a preview, and if it could not be recorded
    time_ms: int
    author: str
    operation: str
    needs: str  # the role that may make or undo it
    lines: list[str]
    effects: list[str]  # on the data; a person is asked before a change that has any
    lasting: list[str]  # what an undo cannot take back
    not_returned: list[str]  # if it is an undo: what it does not take back
    digest: str  # for ``if_digest``
    differences: list[ShownDifference]
    undoes: int | None
    rows: NotRequired[list[MachineRows]]  # of a change of sources: their last values before and after it
    unchecked: NotRequired[list[str]]  # the filters of which no value is known
    notes: NotRequired[list[str]]  # on these rows
    undone_by: NotRequired[int | None]  # only in the list of changes


class Example(NamedTuple):
    """While nothing has arrived on a new ``filter``, the messages of the filter ``like`` stand in, under a new head."""

    filter: str
    like: str
    head: str
    without: tuple[str, ...] = ()  # the addresses of continued counters, for which another device's value says nothing


class RowPreview(NamedTuple):
    machines: list[MachineRows]
    effects: dict[str, list[str]]  # sentences, by the name of the changed source
    unchecked: list[str]
    notes: list[str]


def shown_change(record: Record, most: int | None = DIFFERENCES_MAX) -> Change:
    differences = record["differences"]
    return {
        "number": record["number"] or None,
        "time_ms": record["time_ms"],
        "author": record["author"] + (f" from {record['address']}" if record["address"] else ""),
        "operation": record["operation"],
        "needs": record["needs"],
        "lines": wording.summary(differences),
        "effects": wording.effects(differences),
        "lasting": beyond_undo(record),
        "not_returned": record.get("not_returned", []),
        "digest": digest(public(list(map(_as_agreed, differences)))),
        "differences": [
            {
                "path": difference["path"],
                "before": public(difference["before"]),
                "after": public(difference["after"]),
                "text": wording.line(difference),
            }
            for difference in differences[:most]
        ],
        "undoes": record.get("undoes"),
    }


def _as_agreed(difference: Difference) -> Difference:
    """Leave out what a new value changes, since that must not outdate a preview: the effect, and a PLC's last count."""
    is_count = difference["path"][0] == "input" and difference["path"][-1] == "counts"
    return {**difference, "effect": "", "after": None if is_count else difference["after"]}


def beyond_undo(record: Record) -> list[str]:
    """Say what an undo of this change does not take back."""
    if any(map(wording.deletes_rows, record["differences"])):
        return [*record["lasting"], wording.ROWS_STAY_DELETED]
    return record["lasting"]


class PreviewEnd(Exception):  # it is no error
    """Ends a dry run at the point where the operation would have its first effect."""


@final
@dataclasses.dataclass
class Draft:
    """An operation adds to ``outside`` and ``lasting`` before it saves."""

    operation: str = ""
    needs: str = "admin"
    ends_at_preview: bool = False
    if_digest: str = ""
    outside: list[Difference] = dataclasses.field(default_factory=list)  # what it changes besides the settings file
    lasting: list[str] = dataclasses.field(default_factory=list)  # sentences: what an undo would not take back
    undoes: int | None = None
    not_returned: list[str] = dataclasses.field(default_factory=list)  # sentences: what this undo leaves
    examples: list[Example] = dataclasses.field(default_factory=list)  # for the preview of the rows
    notes: list[str] = dataclasses.field(default_factory=list)  # sentences for the preview of the rows
    plc_rows: RowPreview | None = None  # of a replaced PLC, which the settings alone do not tell
    change: Change | None = None  # the outcome, if anything differs
