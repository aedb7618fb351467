"""The recipes read only their period, however large the table is."""

import contextlib

import pytest

from gateway.common.status.facts import GAP, Complete, Gap
from gateway.connectors.outputs.database import FactBatch
from gateway.connectors.outputs.postgresql.client import PostgreSql
from tests.system.outputs.points import NOW, row_of
from tests.system.outputs.recipes import pages_of, recipe

TAGS, MOMENTS, STEP_S = 200, 100_000, 120  # 20 million rows in 139 days
pytestmark = pytest.mark.timeout(1800)


def test_a_moment_reads_a_few_pages_and_a_shift_a_hundredth_of_the_table(postgresql):
    now_ms = NOW // 10**6
    names = ["force", "running", *(f"tag{number}" for number in range(TAGS - 2))]
    gaps = [
        Gap(
            "w",
            1,
            day,
            GAP,
            "",
            "#",
            ".*",
            now_ms - day * 86_400_000,
            now_ms - day * 86_400_000 + 5000,
            "crash",
            None,
            False,
            False,
        )
        for day in range(3, 139)
    ]
    with contextlib.closing(PostgreSql(row_of(postgresql), "north")) as client:
        client.create()
        client.prepare_facts()
        client.write_facts(FactBatch("", [], gaps, None, Complete("w", now_ms, now_ms + 86_400_000, "w")))
    with postgresql.connect() as analyst:
        analyst.execute(f"""
INSERT INTO forebay_values (time, gateway, source, name, value, quality, tie, part)
SELECT now() - interval '1 year', 'north', 'line4/press', name, 0, 192, 0, 0 FROM unnest(ARRAY{names}) AS name;
SELECT forebay_values_add_month(now() - back * interval '1 month') FROM generate_series(0, 12) AS back;
DROP INDEX forebay_values_data_key;
SET forebay.is_sorted = on;
INSERT INTO forebay_values_data (time, tag_id, value, value_bool, tie, quality)
SELECT now() - back * interval '{STEP_S} s', unnest(ARRAY(SELECT id FROM forebay_values_tags)),
    back, back % 2 = 0, 0, 192
FROM generate_series({MOMENTS}, 1, -1) AS back;
SET maintenance_work_mem = '256MB';
CREATE UNIQUE INDEX forebay_values_data_key ON forebay_values_data (tag_id, time, tie);
ANALYZE""")
        [(table_pages,)] = analyst.execute(
            "SELECT sum(relpages) FROM pg_class WHERE relname ~ '^forebay_values_data_2' AND relkind = 'r'"
        )
        moment = recipe("The value at a certain moment")
        old_moment = moment.replace("'1 minute'", "'70 days 1 hour'")
        shift = recipe("Running time").replace(
            "current_date - 1, current_date", "now() - interval '9 hours', now() - interval '1 hour'"
        )
        assert analyst.execute(moment).fetchall() == [("north", None, 1, True)]
        assert analyst.execute(shift).fetchall() == [
            ("north", None, pytest.approx(4, abs=0.04), pytest.approx(8), True)
        ]
        pages = [pages_of(analyst, query) for query in (moment, old_moment, shift)]
    print(f"pages for two moments and a shift: {pages}, of {table_pages}")
    assert max(pages[:2]) < 50
    assert pages[2] < table_pages / 100
