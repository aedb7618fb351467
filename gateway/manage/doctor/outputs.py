"""Show the outputs that fail, and offer the compact tables to those with a single table."""

from collections.abc import Iterable, Iterator

from gateway.broker.services.alarms import faults
from gateway.common.problems.findings import GATEWAY, HERE, NOTE
from gateway.common.status.outputs import FAILING, OutputStatus
from gateway.manage.doctor.finding import Finding, finding_of


def failing(outputs: Iterable[OutputStatus]) -> Iterator[Finding]:
    """They have the words of the health."""
    for row in outputs:
        if row["state"] == FAILING:
            yield finding_of(faults.of_failing_output(row), row["url"], collector=row["session"])


def check(unpartitioned: Iterable[str]) -> Iterator[Finding]:
    for name in unpartitioned:
        yield Finding(
            "output_single_table",
            NOTE,
            f"the database {name} uses a single table, whose rows are nearly three times as large and never expire",
            f"partitioned is off; forebay output show {name} --move-sql prints SQL to move them",
            f"forebay output set {name} --partitioned",
            GATEWAY,
            HERE,
        )
