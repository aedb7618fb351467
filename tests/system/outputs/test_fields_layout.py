"""The layout "fields", from the command line to the points of a real InfluxDB."""

import time

import pytest

from tests.support.peers.databases import Influx, Row
from tests.support.sparkplug import messages as sparkplug
from tests.system.outputs.site import DEAD_LETTERS
from tests.system.outputs.stored_values import ODD_NAME, ODD_TEXT, T, store, values_in, wait_for_mark

pytestmark = pytest.mark.parametrize("database", [Influx], indirect=True)


@pytest.fixture
def site(site, database):
    database.has_fields = True
    site.add_output(database, "-t 'spBv1.0/#' --json")
    return site


def points(database, topic):
    found = database.query(f"SELECT * FROM history_fields WHERE topic = '{topic}'")
    tags = ("topic", "gateway")
    return [{key: field for key, field in point.items() if field is not None and key not in tags} for point in found]


def test_a_message_becomes_one_point_also_after_a_resend(site, database):
    site.run("source add node --node g/e --own-times --silence never")  # its birth is dated long ago
    steady = [{"speed": number / 4, "count": number, "timestamp": T + number // 2} for number in range(100)]
    changing = [{"state": state, "timestamp": T + at} for at, state in enumerate([1, "off", True, 2.5, None])]
    odd = {ODD_NAME: ODD_TEXT, "part": 7, "error": 3.5, "state:text": 1, "big": 2**63 + 1}
    site.publish(
        [
            *(("plant/steady", payload) for payload in steady),
            *(("plant/changing", payload) for payload in changing),
            ("plant/odd", odd | {"timestamp": T}),
            ("plant/broken", b'{"speed":'),
            ("plant/oven", {"name": "heat", "value": 0, "unit": "°C", "quality": "bad", "timestamp": T}),
            sparkplug.nbirth(T, metrics=[sparkplug.metric("speed", 1, 10, T), sparkplug.metric("force", 2, 20, T)]),
            sparkplug.data(T + 1, 1, 11),
        ]
    )
    site.drains()
    assert points(database, "plant/steady") == [
        {"speed": sent["speed"], "count": sent["count"], "time": sent["timestamp"]} for sent in steady
    ]
    word = {"state:text": "off", "state:quality": 64}
    states = [{"state": 1}, word, {"state:bool": True}, {"state": 2.5}, {"state:quality": 0}]
    assert points(database, "plant/changing") == [fields | {"time": T + at} for at, fields in enumerate(states)]
    assert points(database, "plant/oven") == [{"time": T, "heat": 0, "heat:quality": 0, "heat:unit": "°C"}]
    assert points(database, "plant/broken")[0]["payload"] == '{"speed":'
    rows = database.rows()
    assert {row.name: row.value for row in rows if row.source == "plant/odd"} == odd
    (node,) = {row.source for row in rows if row.source.startswith("uns/")}
    assert points(database, node) == [{"time": T, "speed": 10, "force": 20}, {"time": T + 1, "speed": 11}]

    values = len([row for row in rows if row.source != "plant/broken"])  # its row holds no value
    site.until(lambda: site.status()["values"] == values, "the values are counted")
    site.run("resend history --since 1h")
    site.until(lambda: site.status()["values"] == 2 * values, "the copies are stored")
    assert database.rows() == rows
    report = site.json("report --destination history")
    assert (report["verdict"], report["destinations"][0]["proof"]) == ("complete", "stored")


def test_a_refused_field_is_named_and_the_others_of_its_point_are_stored(site, database):
    database.refuse_booleans(T)
    site.publish([("plant/a", {"speed": 1.5, "running": True, "force": 2.5, "timestamp": T})])
    site.until(lambda: site.status()["dead_letters"] == 1, "it is a dead letter")
    assert points(database, "plant/a") == [{"time": T, "speed": 1.5, "force": 2.5}]
    assert "('running')" in site.run(f"queue peek '{DEAD_LETTERS}' --json").out
    database.query("DROP MEASUREMENT history_fields")
    site.run(f"queue requeue '{DEAD_LETTERS}'")
    site.until(lambda: Row("plant/a", "running", T, True) in database.rows(), "the dead letter is stored")


def test_deleted_points_are_noticed_without_the_mark_and_written_again(site, database):
    """Only the search for a sample shows this loss. The first point is too long to be a sample as a whole."""
    site.publish([("plant/a", {f"long name {number}": 0.5 for number in range(100)})])
    site.drains()
    cut_ns = time.time_ns()  # before the wait: a point of this very millisecond would escape the deletion
    wait_for_mark(site, database)
    store(site, 2.5)
    for _ in range(2):
        wait_for_mark(site, database)
    database.query(f"DELETE FROM history_fields WHERE time > {cut_ns}")
    site.until(lambda: site.status()["repaired"], "the repair ends")
    assert values_in(database) == [0.5] * 100 + [2.5]
