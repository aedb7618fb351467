"""Reading options change under traffic. A redelivery and a repair give the rows that the database had."""

import json
from collections import Counter

from tests.system.outputs.stored_values import wait_for_mark
from tests.system.outputs.traffic import Traffic, kill_and_start, lose_and_repair, write_history

CHANGES = (  # each with the name and the value that the field "kwh" then gives
    ("source set meter --device-field box", ("A7/kwh", "21.5 kWh")),
    ("source set meter --quoted-numbers", ("A7/kwh", 21.5)),
    ("output set history --no-value 21.5", ("A7/kwh", None)),
    ("source set meter --device-field hall", ("H1/kwh", None)),
)


def reading(utc_ms):
    return [("plant/meter", json.dumps({"box": "A7", "hall": "H1", "kwh": "21.5 kWh", "timestamp": utc_ms}).encode())]


def test_dropped_database_gets_the_rows_that_it_had(site, database):
    site.add_output(database, "--json")
    site.run("source add meter --topic plant/meter --silence never")
    traffic = Traffic(site, reading)
    expected = dict.fromkeys(traffic.goes_on(), ("kwh", "21.5 kWh"))
    for command, row in CHANGES:
        site.until(lambda: {row.time_ms for row in database.rows()} >= expected.keys(), "the values are stored")
        write_history(site)
        site.run(command)
        kill_and_start(site)  # the last acknowledgements are not saved, so their messages are delivered again
        expected.update(dict.fromkeys(traffic.goes_on(), row))
    traffic.end()
    site.drains()
    wait_for_mark(site, database)
    before = database.rows()
    energy = [row for row in before if row.name.endswith("kwh")]
    assert max(Counter(row.time_ms for row in energy).values()) == 1
    assert {row.time_ms for row in energy} >= set(traffic.acknowledged)
    assert {row.time_ms: (row.name, row.value) for row in energy if row.time_ms in expected} == expected

    gaps = lose_and_repair(site, database)
    after = Counter(database.rows())
    assert after - Counter(before) == {}
    missing = Counter(before) - after
    assert [row for row in missing if not any(first <= row.time_ms <= last for first, last in gaps)] == []
    assert not {row.time_ms for row in missing} & expected.keys()
