"""A backlog beyond the default limits of a database arrives whole."""

import time

import pytest

from tests.support.aged.fixtures import NEW

T = (time.time_ns() // 10**9 - 3600) * 1000


@pytest.mark.parametrize("age", [NEW])
@pytest.mark.parametrize(
    ("messages", "values"),
    [(700, {f"tag{number}": 1 for number in range(100)}), (2000, {"report": "x" * 15_000})],
    ids=["beyond 65,535 parameters of PostgreSQL", "beyond a request of 25 MB to InfluxDB"],
)
def test_backlog_beyond_one_request(site, database, messages, values):
    site.add_output(database)
    site.publish_as_backlog(("plant/press", values | {"timestamp": T + number}) for number in range(messages))
    site.drains()
    rows = database.rows()
    assert len(rows) == len({(row.name, row.time_ms) for row in rows}) == messages * len(values)
    assert all(row.value == values[row.name] for row in rows)
