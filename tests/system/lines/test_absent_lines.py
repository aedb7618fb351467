"""What a central gateway says about the times that a line lacks. Time is virtual."""

import time

import pytest

from tests.support.peers.databases import PASSWORD, Postgres
from tests.system.lines.fleet_rig import CENTRAL, NAMES, Fleet, send

pytestmark = pytest.mark.timeout(300)
LINE, OTHER = NAMES


@pytest.fixture
def fleet(tmp_path, shared_databases):
    with Fleet(tmp_path, shared_databases.as_new(Postgres)) as made:
        made.add_central()
        yield made


def run(seconds, **wires_by_topic):
    for number in range(seconds):
        for topic, wire in wires_by_topic.items():
            send(wire, f"plant/{topic}", {"n": number})
        time.sleep(1)


def is_complete(fleet, gateway, source, moment, database=CENTRAL):
    period = f"to_timestamp({moment // 1000}), to_timestamp({moment // 1000 + 5})"
    query = f"SELECT bool_and(complete) FROM forebay_values_durations('{gateway}', '{source}', 'n', {period})"
    return fleet.server.query(query, database)[0][0]


def test_gap_of_the_central_gateway_stands_only_under_the_gateway_whose_messages_it_has_lost(fleet):
    line, other = (fleet.add_line(name, has_output=False) for name in NAMES)
    fleet.add_user("saw")
    senders = [("saw", fleet.central.wire("saw", password=PASSWORD)), ("press", line.wire("press"))]
    senders += [("oven", gateway.wire("oven")) for gateway in (line, other)]
    for topic, wire in senders:
        run(3, **{topic: wire})
    fleet.server.query("ALTER TABLE forebay_values_data ADD CONSTRAINT small CHECK (value < 100)")
    for topic, wire in senders[:3]:
        for number in range(5):
            send(wire, f"plant/{topic}", {f"refused{number}": 100})
    run(60, **dict(senders))
    assert fleet.rows(CENTRAL, "gateway, topic, messages", "forebay_values_gaps WHERE kind = 'gap'") == [
        ("central", "plant/saw", 5),
        (LINE, "plant/oven", None),
        (LINE, "plant/press", 5),
        (OTHER, "plant/oven", None),
    ]


def test_line_is_unknown_while_the_central_database_is_not_given_its_topic(fleet):
    line = fleet.add_line(LINE, has_output=False)
    wires = {"press": line.wire("press"), "oven": line.wire("oven")}
    moments = []
    for topic in ("#", "plant/oven", "plant/#"):
        fleet.central.run(f"output set db --topic '{topic}' --yes")
        moments.append(fleet.machine.utc_ms + 20_000)
        run(60, **wires)
    assert [is_complete(fleet, LINE, "plant/press", moment) for moment in moments] == [True, False, True]
    assert all(is_complete(fleet, LINE, "plant/oven", moment) for moment in moments)
