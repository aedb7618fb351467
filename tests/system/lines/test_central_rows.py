"""Behind a central gateway, an admitted line's rows are those of a database at the line. Time is virtual."""

import csv
import io
import time

import pytest

from gateway.common.base.line_marks import LineMark
from gateway.common.base.loop_prevention import ORIGIN
from tests.support.mqtt import wire_format as mqtt
from tests.support.peers.databases import PASSWORD, USER, Postgres
from tests.support.sparkplug import messages
from tests.system.lines.fleet_rig import (
    CENTRAL,
    LINES,
    NAMES,
    SOURCES,
    SPARE_TAGS,
    Fleet,
    add_lines,
    node_birth,
    send,
    values_of,
    work,
)

pytestmark = pytest.mark.timeout(300)


@pytest.fixture
def fleet(tmp_path, shared_databases):
    with Fleet(tmp_path, shared_databases.as_new(Postgres)) as made:
        yield made


def test_rows_and_machines_equal_those_at_the_lines_also_after_a_resend_and_a_repair(fleet):
    fleet.add_central(
        '[[source]]\nname = "x"\ntopic = "plant/oven"\ntags = "name,address\\nOther,heat"\nsilence = "never"'
    )
    add_lines(fleet)
    watcher = fleet.watcher("plant/#", "spBv1.0/#")
    work(fleet)
    rows = fleet.assert_equal_rows()
    assert values_of(fleet, NAMES[1], "Force") == [20, 40, 60, None]
    assert values_of(fleet, NAMES[1], "Speed") == [20, 22, 24, 26, None]
    assert values_of(fleet, NAMES[0], "heat") == [1, 11, 2, 12, 3, 13]
    assert values_of(fleet, NAMES[0], "levels/2") == [3, None]
    assert len(watcher.received) == 2 * (6 + 3 + 6)  # the machines' own messages, and no other
    assert not any(b"forebay-carried" in repr(packet).encode() for packet in watcher.received)
    named = "gateway, source, name, machine, label, machine_group"
    assert fleet.rows(CENTRAL, named, "forebay_values_catalog") == fleet.rows(LINES, named, "forebay_values_catalog")

    assert fleet.central.json("status")["health"]["reasons"] == []
    fleet.central.run("resend db --since 1h", code=None)
    fleet.lines[NAMES[0]].run("resend central --since 1h", code=None)
    assert fleet.assert_equal_rows() == rows
    fleet.server.query("DROP DATABASE plant WITH (FORCE)", "postgres")
    fleet.server.query(f"CREATE DATABASE plant OWNER {USER}", "postgres")
    time.sleep(80)
    assert fleet.assert_equal_rows() == rows
    assert fleet.rows(CENTRAL, named, "forebay_values_catalog") == fleet.rows(LINES, named, "forebay_values_catalog")

    def exported(gateway):
        table = csv.DictReader(io.StringIO(gateway.run("history export --since 1h --format csv").out))
        return [(row.get("gateway"), row["time"], row["metric"], row["value"], row["quality"]) for row in table]

    at_lines = [(name, *row[1:]) for name, line in fleet.lines.items() for row in exported(line)]
    assert set(exported(fleet.central)) == set(at_lines)


def test_line_without_a_database_of_its_own_gives_the_same_rows(fleet):
    fleet.add_central()
    for name in NAMES:
        fleet.add_line(name, SOURCES.format(number=1, spare_tags=SPARE_TAGS), has_output=name == NAMES[0])
    work(fleet)
    for name in ("Force", "Speed", "levels/2"):
        assert values_of(fleet, NAMES[1], name) == values_of(fleet, NAMES[0], name)
        assert values_of(fleet, NAMES[1], name)[-1] is None
    assert (NAMES[1], "Force", "Press 1") in fleet.rows(CENTRAL, "gateway, name, label", "forebay_values_catalog")


def test_sparkplug_under_a_prefix_gives_the_same_values(fleet):
    fleet.add_central()
    add_lines(fleet, "--remote-prefix site/")
    work(fleet)
    columns = "gateway, {}, name, time, value, quality, unit, error"
    expected = fleet.rows(LINES, columns.format("'site/' || source"))
    assert fleet.rows(CENTRAL, columns.format("source")) == expected
    named = "gateway, name, machine, label"
    assert fleet.rows(CENTRAL, named, "forebay_values_catalog") == fleet.rows(LINES, named, "forebay_values_catalog")
    fleet.server.query("TRUNCATE forebay_values_data")
    time.sleep(80)
    assert fleet.rows(CENTRAL, columns.format("source")) == expected
    assert ",Speed,26" in fleet.central.run("history export --since 1h --format csv").out


def test_sparkplug_rows_have_the_decoded_topics_of_their_line(fleet):
    fleet.add_central('decoded.prefix = "centre"')
    for name, layout in zip(NAMES, ('decoded = { prefix = "lyon", format = "message" }', ""), strict=True):
        fleet.add_line(name, layout + SOURCES.format(number=1, spare_tags=""))
    work(fleet)
    rows = fleet.assert_equal_rows()
    assert {row[1] for row in rows if row[2] == "Speed"} == {"lyon/g/e/_", "uns/g/e/_/Speed"}
    named = "gateway, source, name, machine"
    assert fleet.rows(CENTRAL, named, "forebay_values_catalog") == fleet.rows(LINES, named, "forebay_values_catalog")


def test_any_sender_of_sparkplug_under_a_prefix_gets_values(fleet):
    fleet.add_central()
    bridge, now = fleet.central.wire("bridge"), fleet.machine.utc_ms
    for topic, payload in (node_birth(now, 10), messages.data(now + 1, 1, 11), messages.data(now + 1, 2, 12)):
        send(bridge, f"site/{topic}", payload)
    time.sleep(5)
    assert values_of(fleet, "central", "speed") == [10, 11, 12]


def test_gaps_and_completeness_of_a_line_reach_the_central_database(fleet):
    def complete_until():
        query = (
            f"SELECT extract(epoch FROM complete_until) * 1000 FROM forebay_values_complete WHERE gateway = '{name}'"
        )
        return fleet.server.query(query)[0][0]

    fleet.add_central()
    line = fleet.add_line(name := NAMES[0])
    line.run("uplink set central --set max_bytes=4096 --yes")
    press = line.wire("press")
    send(press, "plant/press", {"n": 0})
    time.sleep(40)
    fleet.stop_central()
    stopped_at = fleet.machine.utc_ms
    assert stopped_at - 40_000 < complete_until() <= stopped_at
    for number in range(1, 200):
        send(press, "plant/press", {"n": number, "filler": "x" * 100})
    fleet.start_central()
    time.sleep(200)
    (gap,) = line.json("report --destination central")["gaps"]
    query = f"SELECT cause, messages FROM forebay_values_gaps WHERE gateway = '{name}' AND kind = 'gap'"
    assert fleet.server.query(query) == [(gap["cause"], 200 - len(values_of(fleet, name, "n")))]
    assert complete_until() > stopped_at + 100_000

    fleet.central.run("history erase --yes")
    fleet.server.query("TRUNCATE forebay_values_data")
    time.sleep(100)
    assert sorted(cause for cause, _ in fleet.server.query(query)) == [gap["cause"], "table_lost"]


def test_backlog_of_a_gateway_that_is_not_admitted_is_uncertain_and_names_no_gateway(fleet):
    fleet.add_central()
    line = fleet.add_line("stranger", is_admitted=False)
    press = line.wire("press")
    send(press, "plant/press", {"n": 0})
    send(press, *messages.nbirth(now := fleet.machine.utc_ms, metrics=[messages.metric("speed", 1, 0, now)]))
    time.sleep(3)
    fleet.stop_central()
    for number in (1, 2):
        send(press, "plant/press", {"n": number})
        send(press, *messages.data(None, number, number))
        send(press, "plant/oven", {"dated": number, "timestamp": fleet.machine.utc_ms})
        time.sleep(5)
    fleet.start_central()
    time.sleep(200)
    columns = "name, value, time"
    with_value = "forebay_values WHERE value IS NOT NULL"
    assert fleet.rows(CENTRAL, columns, with_value) == fleet.rows(LINES, columns, with_value)
    qualities = [row for row in fleet.rows(CENTRAL, "gateway, name, value, quality") if row[1] in ("dated", "n")]
    assert qualities == [("central", "dated", 1, 192), ("central", "dated", 2, 192), ("central", "n", 0, 192)] + [
        ("central", "n", number, 64) for number in (1, 2)
    ]


@pytest.mark.parametrize(
    ("login", "is_gateway", "stored_as"),
    [("stranger", True, "central"), (NAMES[0], False, "central"), (NAMES[0], True, f"{NAMES[0]}:{NAMES[1]}")],
)
def test_no_login_can_name_another_gateway(fleet, login, is_gateway, stored_as):
    fleet.add_central()
    fleet.add_line(NAMES[0])
    claims = [("forebay-decisions", "1"), ("forebay-lines", "1")] + [(ORIGIN, "abc")] * is_gateway
    props = [(mqtt.USER_PROPERTY, claim) for claim in claims]
    fleet.add_user("stranger")
    wire = fleet.central.wire("forger", 5, props=props, user=login, password=PASSWORD)
    mark = ("forebay-carried-line", LineMark(NAMES[1], True, []).pack().decode())
    invalid = [("forebay-carried-rules", "AAAA")]
    wire.publish_done("plant/press", b'{"n": 1}', props=[(mqtt.USER_PROPERTY, pair) for pair in (mark, *invalid)])
    time.sleep(5)
    assert fleet.rows(CENTRAL, "gateway, name") == [(stored_as, "n")]


def test_heartbeat_and_status_are_no_values_and_no_machine(fleet):
    fleet.add_central()
    fleet.add_line(NAMES[0])
    line = fleet.add_line(NAMES[1], uplink="--set heartbeat_topic=beats/2 --set status_topic=states/2")
    watcher = fleet.watcher("states/#")
    send(line.wire("press"), "plant/press", {"n": 1})
    time.sleep(100)
    assert fleet.rows(CENTRAL, "source") == [("plant/press",)]
    assert [packet["payload"] for packet in watcher.received] == [b"1"]
    for command in ("doctor", "source list --json", "report --json"):
        text = fleet.central.run(command, code=None).out
        assert not any(word in text for word in ("heartbeat/", "beats/2", "states/2")), text

    send(fleet.lines[NAMES[0]].wire("oven"), "states/2", {"heat": 2})  # from another sender, it is a machine's
    line.run("uplink remove central --yes")
    fleet.central.run("resend db --since 1h", code=None)
    time.sleep(10)
    assert fleet.rows(CENTRAL, "gateway, source") == [(NAMES[0], "states/2"), (NAMES[1], "plant/press")]


def test_lines_whose_equal_nodes_keep_sending_leave_the_central_gateway_healthy(fleet):
    fleet.add_central()
    robots = [fleet.add_line(name).wire("robot") for name in NAMES]
    for life in range(2):
        for number, robot in enumerate(robots):
            send(robot, *node_birth(fleet.machine.utc_ms, life, alias=1 + 6 * number))
            time.sleep(1)
        for seq in range(1, 20):
            for number, robot in enumerate(robots):
                send(robot, *messages.data(fleet.machine.utc_ms, seq, 100 * number + seq, alias=1 + 6 * number))
            time.sleep(3)
    fleet.assert_equal_rows()
    assert fleet.central.json("status")["health"]["reasons"] == []
    assert fleet.central.json("report")["gaps"] == []
    assert "error" not in {finding["severity"] for finding in fleet.central.json("doctor")["findings"]}
    fleet.watcher("spBv1.0/#")  # it gets the original messages, and cannot tell the two nodes apart
    time.sleep(10)
    assert [reason["code"] for reason in fleet.central.json("status")["health"]["reasons"]] == ["duplicate_node_id"]


def test_node_of_a_dismissed_line_still_gets_its_death_rows(fleet):
    fleet.add_central()
    robot = fleet.add_line(NAMES[0], has_output=False).wire("robot")
    send(robot, *node_birth(fleet.machine.utc_ms, 1))
    time.sleep(3)
    fleet.central.run(f"uplink dismiss {NAMES[0]}")
    time.sleep(3)
    send(robot, *node_birth(fleet.machine.utc_ms, 2))
    time.sleep(3)
    send(robot, *messages.ndeath())
    time.sleep(10)
    assert values_of(fleet, "central", "speed")[-2:] == [2, None]


def test_uplink_is_no_machine_and_a_dead_line_interrupts_no_other(fleet):
    def send_for(seconds):
        for _ in range(seconds // 5):
            for press in presses:
                send(press, "plant/press", {"n": 1})
            time.sleep(5)

    fleet.add_central()
    presses = [fleet.add_line(name, has_output=False).wire("press") for name in NAMES]
    send_for(30)
    fleet.lines[NAMES[1]].run("uplink pause central")
    props = [(mqtt.USER_PROPERTY, (ORIGIN, "abc"))]
    dying = fleet.central.wire("forebay-lyon-2", 5, props=props, user=NAMES[1], password=PASSWORD)
    send(dying, "plant/press", {"n": 2})
    dying.close()  # without a DISCONNECT
    send_for(90)
    assert [row["source"] for row in fleet.central.json("report")["interruptions"]] == [NAMES[1]]
    assert "forebay-lyon" not in fleet.central.run("source list").out

    fleet.central.run("output set db --topic 'other/#' --yes")
    send_for(380)
    reasons = [reason for reason in fleet.central.json("status")["health"]["reasons"] if "plant/press" in str(reason)]
    assert len(reasons) == 1 and "forebay-lyon" not in str(reasons)
    fleet.central.run("output set db --topic '#' --yes")
    fleet.central.run("resend db --since 1h", code=None)
    time.sleep(30)
    assert len(values_of(fleet, NAMES[0], "n")) == (30 + 90 + 380) // 5  # the history has kept the uncollected ones
