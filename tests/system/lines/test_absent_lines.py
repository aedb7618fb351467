"""What a central gateway says about the times that a line lacks. Time is virtual."""

import json
import time

import pytest

from gateway.manage.operations import trend
from tests.support.aged.virtual_gateway import VirtualGateway
from tests.support.peers.databases import PASSWORD, Postgres
from tests.system.lines.fleet_rig import CENTRAL, LINES, NAMES, Fleet, send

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


def interruptions(fleet, options=""):
    rows = fleet.central.json(f"report {options}")["interruptions"]
    return {(row["source"], row["cause"], row["ongoing"]) for row in rows if row["source"].startswith("lyon")}


def is_drawn(fleet, monkeypatch, source, moment):
    """Tell whether the trend draws a line at a moment."""
    queries = []
    monkeypatch.setattr(trend.Query, "csv_lines", lambda query, _: queries.extend(query.chart_lines()) or iter([b""]))
    fleet.central.run(f"history values {source} n --since 1h")
    return not any(first <= moment <= last for first, last in json.loads(queries[-1])["offline"])


def test_stopped_line_is_interrupted_under_its_name_also_after_a_restart_of_either_gateway(fleet, monkeypatch):
    line, other = (fleet.add_line(name, has_output=False) for name in NAMES)
    oven = other.wire("oven")
    run(30, press=line.wire("press"), oven=oven)
    working = fleet.machine.utc_ms - 10_000
    line.stop()
    run(120, oven=oven)
    stopped = fleet.machine.utc_ms - 60_000
    for _ in range(2):
        silent = {(LINE, "connection", True)}
        assert interruptions(fleet) == interruptions(fleet, f"--source {LINE}") == silent
        assert interruptions(fleet, "--source plant/press") == silent
        assert interruptions(fleet, f"--source {OTHER}") == interruptions(fleet, "--source plant/oven") == set()
        assert [is_drawn(fleet, monkeypatch, "plant/press", moment) for moment in (working, stopped)] == [True, False]
        assert is_drawn(fleet, monkeypatch, "plant/oven", stopped)
        fleet.stop_central()
        fleet.start_central()
        run(70, oven=oven)

    with VirtualGateway(line.folder, beside=fleet) as restarted:
        run(60, press=restarted.wire("press"), oven=oven)
        found = interruptions(fleet, f"--source {LINE}")
        assert (LINE, "gateway_down", False) in found and not any(ongoing for _, _, ongoing in found)
        assert not is_drawn(fleet, monkeypatch, "plant/press", stopped)
        period = f"--since {stopped} --until {stopped + 10_000} --strict"
        verdicts = [fleet.central.json(f"report --source {name} {period}")["verdict"] for name in NAMES]
        assert verdicts == ["incomplete", "complete"]


def test_line_that_has_delivered_its_queue_lacks_only_what_its_machines_did_not_send(fleet, monkeypatch):
    line = fleet.add_line(LINE, has_output=False)
    press, oven = line.wire("press"), line.wire("oven")
    run(30, press=press, oven=oven)
    line.run("uplink pause central")
    oven.close()
    run(120, press=press)
    paused = fleet.machine.utc_ms - 60_000
    assert interruptions(fleet) == {(LINE, "connection", True)}
    line.run("uplink resume central")
    run(40, press=press)
    assert {(source, ongoing) for source, _, ongoing in interruptions(fleet)} == {(f"{LINE}: oven", True)}
    assert interruptions(fleet, "--source plant/press") == set()
    assert [is_drawn(fleet, monkeypatch, f"plant/{topic}", paused) for topic in ("press", "oven")] == [True, False]
    run(40, press=press, oven=line.wire("oven"))
    assert {(source, ongoing) for source, _, ongoing in interruptions(fleet)} == {(f"{LINE}: oven", False)}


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

    fleet.add_output(fleet.central, LINES, "later")
    fleet.central.run(f"resend later --since {moments[2] - 5000} --until {moments[2] + 10_000}", None)
    run(60, **wires)
    moments = [moments[0], moments[2], moments[2] + 20_000, fleet.machine.utc_ms - 45_000]
    assert [is_complete(fleet, LINE, "plant/oven", moment, LINES) for moment in moments] == [False, True, False, True]
