"""The queries of docs/deliver/query.md, by their headings."""

import re

from tests.support.process.harness import REPO


def recipe(heading):
    page = (REPO / "docs/deliver/query.md").read_text()
    return re.search(rf"(?s)# {re.escape(heading)}\n.*?```sql\n(.*?);\n```", page)[1]


def pages_of(connection, query):
    """Return how many pages the execution of a query reads."""
    plan = connection.execute(f"EXPLAIN (ANALYZE, BUFFERS, FORMAT JSON) {query}").fetchone()[0][0]["Plan"]
    return plan["Shared Hit Blocks"] + plan["Shared Read Blocks"]
