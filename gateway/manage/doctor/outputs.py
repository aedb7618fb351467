"""Show the outputs that fail, and offer the compact tables to those with a single table."""

from collections.abc import Iterator

from gateway.broker.services.alarms import faults
from gateway.common.problems import catalogue
from gateway.common.problems.problem import Found
from gateway.common.status.outputs import FAILING
from gateway.manage.doctor import checks
from gateway.manage.doctor.snapshot_index import Case


@checks.cheap
def failing(case: Case) -> Iterator[Found]:
    """They have the words of the health."""
    for row in case.snapshot.outputs:
        if row["state"] == FAILING:
            yield faults.of_failing_output(row).at(row["url"], collector=row["session"])


@checks.cheap
def single_tables(case: Case) -> Iterator[Found]:
    for name in case.snapshot.unpartitioned_outputs:
        yield catalogue.OUTPUT_SINGLE_TABLE.found(name)
