"""Run the manual's queries on a month of data, in sets of tags and in narrow rows. Exits with 1 on a miss.

A query may take twice as long in sets, or else 100 ms. The server generates the rows, in the order in which a plant
sends them. Each machine has eight steady tags, of which one has ended after a day. The oven sends only changes.
"""

import argparse
import re
import sys
import time

from gateway.connectors.outputs.postgresql import schema, set_schema
from gateway.connectors.outputs.postgresql.fact_schema import add_facts
from gateway.connectors.outputs.postgresql.names import Names
from tests.bench.goals import Goal, judge
from tests.support.peers.databases import Postgres
from tests.support.process.harness import REPO
from tests.system.outputs.recipes import pages_of

TAGS = ["Temperature", "force", "parts", "running", "a", "b", "c", "ended"]
OWN_QUERIES = {
    "All tags, one minute": "SELECT * FROM forebay_values WHERE time > now() - interval '1 minute'",
    "The newest 100 rows": "SELECT * FROM forebay_values WHERE time > now() - interval '1 hour' "
    "ORDER BY time DESC LIMIT 100",
    "All last values": "TABLE forebay_values_last",
    "A label's hour": "SELECT * FROM forebay_values_named WHERE label = 'Press 1' AND time > now() - interval '1 hour'",
}


def fill(connection, machines, step_s):
    sets, narrow = Names("forebay_values"), Names("narrow")
    sources = ["inputs/oven", "line4/press", *(f"line4/m{number}" for number in range(machines - 2))]
    for names in (sets, narrow):
        connection.execute(schema.create_partitioned(names, with_sets=names is sets) + add_facts(names))
        connection.execute(f"""
SELECT {names.add_month}(now() - back * interval '1 month') FROM generate_series(0, 12) AS back;
INSERT INTO {names.tags} (id, gateway, source, name, part, unit)
SELECT hashtextextended(source || name, 0), 'north', source, name, 0, '°C'
FROM unnest(ARRAY{sources}) AS source, unnest(ARRAY{TAGS}) AS name;
INSERT INTO {names.machines} VALUES ('north', 'line4/press', 'press', 'Press 1');
INSERT INTO {names.writers} VALUES ('north', 'output:db', now(), now())""")
    cells = "SELECT id AS tag_id, time FROM forebay_values JOIN forebay_values_tags USING (gateway, source, name)"
    steady = ", ".join(["CASE WHEN source <> 'inputs/oven' OR random() < 0.3 THEN random() END"] * (len(TAGS) - 1))
    connection.execute(f"""
SELECT {sets.make_set}(array_agg(id ORDER BY array_position(ARRAY{TAGS}, name)), NULL) FROM {sets.tags} GROUP BY source;
INSERT INTO {sets.sets} (time, set_id, tie, value)
SELECT now() - back * interval '{step_s} s', set_id, 0,
    ARRAY[{steady}, CASE WHEN back * {step_s} > 29 * 86400 THEN 1 END]
FROM generate_series(30 * 86400 / {step_s}, 1, -1) AS back, {sets.tags} WHERE place = 1 ORDER BY back DESC;
ANALYZE;
{set_schema.widen_days(sets, cells)};
INSERT INTO {narrow.data} (time, tag_id, value, tie, quality)
SELECT time, id, value[place], 0, 192 FROM {sets.sets} JOIN {sets.tags} USING (set_id)
WHERE value[place] IS NOT NULL ORDER BY time""")
    connection.execute("VACUUM ANALYZE")


def cost_of(connection, query):
    """Return the pages, and the milliseconds of the fastest of three runs."""
    times = []
    for _ in range(3):
        began = time.monotonic()
        connection.execute(query).fetchall()
        times.append(1000 * (time.monotonic() - began))
    return pages_of(connection, query), min(times)


def main(arguments):
    parser = argparse.ArgumentParser(prog="month_of_data", description=__doc__)
    parser.add_argument("--machines", type=int, default=5, help="(%(default)s)")
    parser.add_argument("--seconds", type=int, default=20, help="between two messages of a machine (%(default)s)")
    options = parser.parse_args(arguments)
    queries, goals = dict(OWN_QUERIES), []
    for heading, text in re.findall(r"(?ms)^#+ ([^\n]+)\n(.*?)(?=^#|\Z)", (REPO / "docs/deliver/query.md").read_text()):
        for number, query in enumerate(re.findall(r"(?s)```sql\n(.*?);\n```", text)):
            queries[heading + "'" * number] = query
    with Postgres() as database, database.connect() as connection:
        fill(connection, options.machines, options.seconds)
        for title, query in queries.items():
            pages, ms = cost_of(connection, query)
            narrow_pages, narrow_ms = cost_of(connection, query.replace("forebay_values", "narrow"))
            text = f"{title}: ms for {pages} pages (narrow: {narrow_ms:.0f} ms, {narrow_pages} pages)"
            goals.append(Goal(text, ms, most=max(100, 2 * narrow_ms)))
    return judge(goals)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
