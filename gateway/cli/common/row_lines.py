"""Print the rows of a change, before and after it."""

from collections.abc import Iterator
from typing import Final

from gateway.common.base.wording import first_few
from gateway.common.status.row_changes import RowChange, row_text
from gateway.common.util.safe_csv import utc_text
from gateway.manage.draft import Change

ROWS_SHOWN: Final = 20  # of one machine
ALIKE_MAX: Final = 3  # machines with the same change that are each shown
_FILTERS_SHOWN: Final = 5


def row_lines(change: Change) -> Iterator[str]:
    """The rows that stay are only counted. Of many machines that change alike, only the first has its rows."""
    alike: dict[tuple[str, bool], list[str]] = {}
    for machine in change.get("rows", ()):
        alike.setdefault((machine["summary"], machine["is_former"]), []).append(machine["machine"])
    for machine in change.get("rows", ()):
        changed = [row for row in machine["rows"] if row["is_changed"]]
        first, *further = alike[machine["summary"], machine["is_former"]]
        is_one_of_many = len(further) >= ALIKE_MAX
        if not changed or (is_one_of_many and machine["machine"] != first):
            continue
        whose = f"the former device of {machine['machine']}" if machine["is_former"] else machine["machine"]
        yield f"Last values of {whose} ({first_few(machine['filters'], _FILTERS_SHOWN)}):"
        has_topics = len({row["topic"] for row in machine["rows"]}) > 1
        yield from (f"  {_line(row, has_topics)}" for row in changed[:ROWS_SHOWN])
        if others := len(machine["rows"]) + machine["more"] - len(changed[:ROWS_SHOWN]):
            yield f"  and {others} more" if changed[ROWS_SHOWN:] or machine["more"] else f"  {others} more unchanged"
        if is_one_of_many:
            yield f"The rows of {', '.join(further[: ALIKE_MAX - 1])} and others change likewise."
    yield from change.get("notes", ())


def _line(row: RowChange, with_topic: bool) -> str:
    before, after = row["before"], row["after"]
    is_moved = bool(before and after and before["series"] != after["series"])
    text = f"{row_text(before, is_moved)} -> {row_text(after, is_moved)}"
    if before and after and before["time"] != after["time"]:
        text += f", dated {utc_text(after['time'])} in place of {utc_text(before['time'])}"
    if before and after and before["quality"] != after["quality"]:
        text += f", with the quality {after['quality']} in place of {before['quality']}"
    return f"{text} (on {row['topic']})" if with_topic and not is_moved else text
