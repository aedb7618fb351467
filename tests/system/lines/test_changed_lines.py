"""A line's rows at the central gateway stay those of a database at the line while either changes. Time is virtual."""

import time

import openpyxl
import pytest

from gateway.common.base.loop_prevention import ORIGIN
from tests.support.mqtt import wire_format as mqtt
from tests.support.peers.databases import PASSWORD, USER, Postgres
from tests.support.process.harness import free_port
from tests.support.sparkplug import messages
from tests.system.lines.fleet_rig import (
    CENTRAL,
    LINES,
    NAMES,
    SOURCES,
    Fleet,
    add_lines,
    node_birth,
    send,
    values_of,
    work,
)

AS_GATEWAY = [(mqtt.USER_PROPERTY, (ORIGIN, "abc"))]
ROBOT = SOURCES.format(number=2, spare_tags="").replace('"30s"', '"never"')
pytestmark = pytest.mark.timeout(300)


@pytest.fixture
def fleet(tmp_path, shared_databases):
    with Fleet(tmp_path, shared_databases.as_new(Postgres)) as made:
        yield made


def complete_until(fleet):
    columns = "gateway, extract(epoch FROM complete_until) * 1000"
    return dict(fleet.rows(CENTRAL, columns, "forebay_values_complete"))


def robot_at(fleet, line):
    """It has a login, so that it stays connected when the line's settings change."""
    line.run(f"user add robot --role operator --password-file {fleet.folder}/password")
    return line.wire("robot", password=PASSWORD)


def run_robot(fleet, robot, speeds):
    for speed in speeds:
        send(
            robot,
            *(messages.data(fleet.machine.utc_ms, speed, speed) if speed else node_birth(fleet.machine.utc_ms, 0)),
        )
        time.sleep(1)


def test_sparkplug_uplinks_give_the_lines_rows_also_after_an_outage_and_a_resend(fleet):
    fleet.add_central()
    add_lines(fleet, "--sparkplug")
    work(fleet)
    fleet.assert_equal_rows()
    assert values_of(fleet, NAMES[1], "Speed") == [20, 22, 24, 26, None]
    assert fleet.central.json("status")["health"]["reasons"] == []
    fleet.stop_central()
    work(fleet)
    fleet.start_central()
    time.sleep(100)
    rows = fleet.assert_equal_rows()
    fleet.lines[NAMES[0]].run("resend central --since 1h", code=None)
    assert fleet.assert_equal_rows() == rows


def test_backlog_of_a_sparkplug_uplink_that_has_never_connected_is_the_lines(fleet):
    fleet.add_central()
    line = fleet.add_line(NAMES[0], ROBOT)
    line.run("uplink remove central --yes")
    fleet.stop_central()
    login = f"--user {NAMES[0]} --password-file {fleet.folder}/password"
    line.run(f"uplink add nodes mqtt://127.0.0.1:{fleet.port} {login} --sparkplug")
    robot = robot_at(fleet, line)
    run_robot(fleet, robot, range(4))
    fleet.start_central()
    run_robot(fleet, robot, range(4, 60))
    rows = fleet.assert_equal_rows()
    line.run("resend nodes --since 1h", code=None)
    assert fleet.assert_equal_rows() == rows
    assert line.json("status")["health"]["reasons"] == []
    assert line.json("report")["gaps"] == []


def test_sparkplug_uplink_to_a_central_gateway_keeps_to_its_nodes_and_takes_no_commands(fleet):
    fleet.add_central()
    line = fleet.add_line(NAMES[0], uplink="""--sparkplug --set 'sparkplug.nodes=["other"]' --in 'spBv1.0/+/NCMD/#'""")
    line.run(f"user add node --role operator --password-file {fleet.folder}/password")
    node = line.collector("node", "spBv1.0/other/NCMD/#", password=PASSWORD)
    nodes = fleet.watcher("spBv1.0/g/#")
    fleet.add_user("host")
    host = fleet.central.wire("host", user="host", password=PASSWORD)
    run_robot(fleet, robot_at(fleet, line), range(2))
    send(host, "spBv1.0/other/NCMD/e", b"")
    time.sleep(10)
    assert nodes.received == [] and node.received == []
    line.run("uplink set central --set sparkplug.commands=true --yes")
    time.sleep(10)
    send(host, "spBv1.0/other/NCMD/e", b"")
    time.sleep(3)
    assert len(node.received) == 1


@pytest.mark.parametrize(("served", "has_replay"), [("scada", False), ("other", True)])
def test_line_replays_only_to_a_primary_host_that_the_central_gateway_does_not_serve(fleet, served, has_replay):
    fleet.add_central(f'primary_host.id = "{served}"')
    line = fleet.add_line(NAMES[0], ROBOT, "--sparkplug --primary-host scada --set sparkplug.stand_in=true")
    node = line.collector("node", "spBv1.0/STATE/scada")
    send(line.wire("oven"), "plant/oven", {"heat": 1})
    run_robot(fleet, robot_at(fleet, line), range(3))
    time.sleep(10)
    assert bool(line.json("status")["replays"]) == has_replay
    assert values_of(fleet, NAMES[0], "Speed") == ([] if has_replay else [0, 2, 4])
    assert b"true" in node.received[-1]["payload"]


def rename(fleet, line, name):
    fleet.add_user(name)
    fleet.central.run(f"uplink admit {name}")
    line.run(f"config set name={name}")
    line.run(f"uplink set central --user {name} --password-file {fleet.folder}/password --yes")
    time.sleep(10)
    (uplink,) = line.json("uplink list")
    assert "sessions reassign" in uplink["error"] and "password" not in uplink["error"]
    assert uplink["error_code"] == "client_id_refused"
    fleet.central.run(f"sessions reassign {uplink['remote_client_id']} {name}")
    time.sleep(400)


def test_renamed_line_continues_its_series(fleet):
    fleet.add_central()
    line = fleet.add_line(NAMES[0], ROBOT)
    robot = robot_at(fleet, line)
    run_robot(fleet, robot, range(3))
    rename(fleet, line, "paris/line-1")
    fleet.central.run(f"uplink dismiss {NAMES[0]}")
    fleet.stop_central()
    fleet.start_central()
    send(robot, "plant/oven", {"heat": 1})
    line.run("resend central --since 1h", code=None)
    time.sleep(100)
    assert {row[0] for row in fleet.assert_equal_rows()} == {NAMES[0]}
    until = complete_until(fleet)
    assert until.keys() == {"central", NAMES[0]} and until[NAMES[0]] > fleet.machine.utc_ms - 90_000


@pytest.mark.parametrize("cause", ["another line takes the former name", "it is admitted again"])
def test_renamed_line_gets_its_new_name_if(fleet, cause):
    fleet.add_central()
    line = fleet.add_line(NAMES[0])
    rename(fleet, line, NAMES[1])
    if cause == "it is admitted again":
        fleet.central.run(f"uplink dismiss {NAMES[1]}")
        fleet.central.run(f"uplink admit {NAMES[1]}")
    else:
        fleet.central.wire("heir", 5, props=AS_GATEWAY, user=NAMES[0], password=PASSWORD)
    time.sleep(20)
    send(line.wire("oven"), "plant/oven", {"heat": 1})
    time.sleep(10)
    assert fleet.rows(CENTRAL, "gateway, name") == [(NAMES[1], "heat")]


def set_steady_values(fleet, line, number):
    line.wire("oven").publish_done("plant/oven", b'{"mode": %d}' % number, retain=True)
    robot = robot_at(fleet, line)
    send(robot, *node_birth(fleet.machine.utc_ms, 0))
    time.sleep(1)
    second = fleet.machine.utc_ms // 1000 * 1000 + 1000
    for seq in (1, 2):  # two readings of one second
        send(robot, *messages.data(second, seq, 10 * number + seq))
    time.sleep(5)


def test_new_database_gets_the_current_values_of_each_line(fleet):
    fleet.add_central()
    for number, name in enumerate(NAMES, 1):
        set_steady_values(fleet, fleet.add_line(name), number)
    rows = fleet.assert_equal_rows()
    fleet.lines[NAMES[1]].run("uplink pause central")
    fleet.server.query(f"CREATE DATABASE later OWNER {USER}", "postgres")
    fleet.add_output(fleet.central, "later", "later")
    time.sleep(5)
    fleet.lines[NAMES[1]].run("uplink resume central")
    assert fleet.assert_equal_rows() == rows
    columns, last = "gateway, source, name, time, value", "forebay_values_last"
    assert fleet.rows("later", columns, last) == fleet.rows(LINES, columns, last)


def test_steady_values_get_a_row_after_an_admission_and_under_a_new_prefix(fleet):
    def current(prefix):
        rows = fleet.rows(CENTRAL, "gateway, source, name, value", "forebay_values_last")
        return {
            name: value for gateway, source, name, value in rows if gateway == NAMES[0] and source.startswith(prefix)
        }

    fleet.add_central()
    line = fleet.add_line(NAMES[0], is_admitted=False)
    set_steady_values(fleet, line, 1)
    fleet.central.run(f"uplink admit {NAMES[0]}")
    time.sleep(20)
    expected = {"mode": 1, "speed": 12, "levels/0": 1, "levels/1": 2, "levels/2": 3}
    assert current("") == expected
    line.run("uplink set central --out '#' --remote-prefix site/ --yes")
    time.sleep(20)
    assert current("site/") == expected


def test_line_behind_a_line_has_its_machines_and_gaps_but_no_heartbeat(fleet):
    fleet.add_central()
    middle = fleet.add_line(NAMES[0], uplink="--remote-prefix site/", has_output=False, port=(port := free_port()))
    cell, name = fleet.add_line("cell", ROBOT, "--set max_bytes=4096", behind=(middle, port)), f"{NAMES[0]}:cell"
    time.sleep(40)
    cell.run("uplink pause central")
    press = cell.wire("press")
    for number in range(200):
        send(press, "plant/press", {"force": number, "filler": "x" * 100})
    time.sleep(20)
    cell.run("uplink resume central")
    time.sleep(200)
    assert set(fleet.rows(CENTRAL, "gateway, source, label", "forebay_values_catalog")) == {
        (name, "site/plant/press", "Press 2")
    }
    lost = fleet.rows(CENTRAL, "gateway, messages", "forebay_values_gaps WHERE kind = 'gap'")
    stored = [value for value in values_of(fleet, name, "Force") if value is not None]
    assert lost == [(name, 200 - len(stored))]

    middle.run("uplink pause central")
    send(press, "plant/press", {"force": 1})
    paused_at = fleet.machine.utc_ms
    time.sleep(100)
    assert paused_at - 120_000 < complete_until(fleet)[name] <= paused_at
    middle.run("uplink resume central")
    time.sleep(100)
    assert complete_until(fleet)[name] > paused_at + 100_000


def test_narrowed_uplink_leaves_the_central_database_incomplete(fleet):
    fleet.add_central()
    line = fleet.add_line(NAMES[0], ROBOT)
    robot = robot_at(fleet, line)
    run_robot(fleet, robot, range(5))
    line.run("uplink set central --out 'plant/#' --yes")
    since = fleet.machine.utc_ms // 1000 + 10
    run_robot(fleet, robot, range(5, 150))
    period = f"to_timestamp({since}), to_timestamp({since + 10})"
    durations = f"forebay_values_durations('{NAMES[0]}', 'uns/g/e/_/Speed', 'Speed', {period})"
    assert complete_until(fleet)[NAMES[0]] > 1000 * (since + 10)
    assert fleet.rows(CENTRAL, "kind, cause", f"forebay_values_gaps WHERE gateway = '{NAMES[0]}'") == [
        ("interruption", "uncollected")
    ]
    assert not any(complete and seconds for seconds, complete in fleet.rows(CENTRAL, "seconds, complete", durations))


def test_nodes_of_lines_raise_no_alarm_and_no_interruption_at_the_central_gateway(fleet):
    fleet.add_central()
    robots = [robot_at(fleet, fleet.add_line(name)) for name in NAMES]
    for robot in robots:
        run_robot(fleet, robot, range(20))
    for name in NAMES:
        fleet.lines[name].run("uplink pause central")
    time.sleep(20)
    for name in NAMES:
        fleet.lines[name].run("uplink resume central")
    fleet.lines[NAMES[1]].run("uplink set central --out '#' --remote-prefix site/ --yes")
    for robot in robots:
        run_robot(fleet, robot, range(20, 40))
    send(robots[0], *messages.ndeath())
    time.sleep(100)
    assert fleet.central.json("status")["health"]["reasons"] == []
    assert fleet.rows(CENTRAL, "machine, cause", "forebay_values_gaps WHERE gateway = 'central'") == []


def test_resend_with_todays_tags_corrects_the_central_rows(fleet):
    fleet.add_central()
    line = fleet.add_line(NAMES[0], ROBOT, has_output=False)
    run_robot(fleet, robot_at(fleet, line), range(3))
    line.run("source tags robot --set Speed,scale=10 --yes")
    time.sleep(10)
    assert values_of(fleet, NAMES[0], "Speed") == [0, 2, 4, 20]
    assert "Speed" in line.run("resend central --since 1h --reread robot --dry-run").out
    line.run("resend central --since 1h --reread robot --yes")
    time.sleep(10)
    assert values_of(fleet, NAMES[0], "Speed") == [0, 10, 20, 20]
    fleet.server.query("TRUNCATE forebay_values_data")
    time.sleep(100)
    assert values_of(fleet, NAMES[0], "Speed") == [0, 10, 20, 20]


@pytest.mark.parametrize("is_kept", [True, False])
def test_resend_fills_the_time_in_which_the_uplink_was_removed_if_the_history_surely_has_it(fleet, is_kept):
    fleet.add_central()
    line = fleet.add_line(NAMES[0], has_output=is_kept)
    robot = robot_at(fleet, line)
    run_robot(fleet, robot, range(20))
    line.run("uplink remove central --yes")
    run_robot(fleet, robot, range(20, 40))
    login = f"--user {NAMES[0]} --password-file {fleet.folder}/password"
    line.run(f"uplink add central mqtt://127.0.0.1:{fleet.port} {login} --out '#'")
    run_robot(fleet, robot, range(40, 60))
    line.run("resend central --since 1h --yes", code=0 if is_kept else 1)
    time.sleep(100)
    assert values_of(fleet, NAMES[0], "speed") == list(range(60)) or not is_kept
    assert fleet.rows(CENTRAL, "cause, filled", "forebay_values_gaps WHERE kind = 'gap'") == [("removed", is_kept)]


def test_central_gateway_shows_the_lines_machines_and_takes_none_for_its_own(fleet):
    fleet.add_central()
    add_lines(fleet)
    work(fleet)
    file = fleet.folder / "values.xlsx"
    fleet.central.run(f"history export {file} --since 1h --by-machine")
    machines = {f"lyon-line-{number} {name}" for number in (1, 2) for name in (f"Press {number}", "robot")}
    assert set(openpyxl.load_workbook(file).sheetnames) >= machines
    assert fleet.central.run("source list").out.startswith("No source is known")
    fleet.central.run("source add oven --topic plant/oven")
    assert "->" not in fleet.central.run("source tags oven --set heat,scale=1000 --dry-run").out
