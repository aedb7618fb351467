"""Every problem that the gateway knows, one row each, collected from ``rows``. ``problem.py`` has the fields.

A ``warning`` or a ``note`` is only shown by doctor. Three rules hold for every other row, and
tests/unit/gateway/manage/doctor/test_catalogue.py checks them:

1. If it makes the health other than ``ok``, an alarm follows after its delay, and a notice is sent.
2. It ends by itself when its cause has ended, or by the step that it names.
3. That step works as typed, also with ``--gateway``. It proposes to delete data only on evidence against that data.

A message says what has happened to the data, and why. It calls a machine a source, and whatever takes its values a
destination. A step in the web UI names a button or a page, and no command.

Codes, alarm names and row names are published or stored, so they never change.
"""

# ruff: noqa: F403
from collections.abc import Mapping
from typing import Any, Final

from gateway.common.problems.problem import Found, Problem
from gateway.common.problems.rows.certificates import *
from gateway.common.problems.rows.collectors import *
from gateway.common.problems.rows.engines import *
from gateway.common.problems.rows.gaps import *
from gateway.common.problems.rows.inputs import *
from gateway.common.problems.rows.outage_limits import *
from gateway.common.problems.rows.outputs import *
from gateway.common.problems.rows.parts import *
from gateway.common.problems.rows.publishers import *
from gateway.common.problems.rows.sources import *
from gateway.common.problems.rows.sparkplug import *
from gateway.common.problems.rows.storage import *
from gateway.common.problems.rows.system import *
from gateway.common.problems.rows.uplinks import *
from gateway.common.problems.rows.values import *

ROWS: Final = tuple(row for row in list(globals().values()) if isinstance(row, Problem))
PROBLEMS: Final[Mapping[str, Problem]] = {row.name: row for row in ROWS if row.has_alarm}
"""The rows of the health and the alarms, by name."""


def from_row(row: Mapping[str, Any]) -> Found | None:
    """Read what ``Found.as_row`` has written; None if the problem is of a later release.

    An old row has only the alarm, subject and text, so it gets the alarm's first row and a general step.
    """
    problem = PROBLEMS.get(row.get("problem", ""))
    problem = problem or next((known for known in PROBLEMS.values() if known.alarm == row["alarm"]), None)
    if problem is None:
        return None
    step = str(row.get("next_step", "forebay doctor"))
    headline, detail = str(row.get("headline", row["text"])), str(row.get("detail", ""))
    return Found(problem, str(row["subject"]), headline, step, dict(row.get("fields", {})), detail=detail)
