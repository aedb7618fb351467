"""The memory of recent readings outlasts a restart."""

import json
import re
import shutil
import time

import pytest

from gateway.values.ties.rule import SPARE_FIRST
from tests.support.aged import life
from tests.support.aged.virtual_gateway import VirtualGateway

DATABASE = '[[collector]]\nname = "db"\ntopics = ["press"]\nproduct = "telegraf"\nvalues = true\nexact_times = true\n'


def ties_of(folder, start_ms, readings):
    with VirtualGateway(folder, start_ms) as gateway:
        database, plc = gateway.collector("db", "press"), gateway.wire("plc")
        for at, force in readings:
            plc.publish_done("press", json.dumps({"timestamp": at, "force": force}).encode())
        time.sleep(1)
        return [int(packet["payload"].split()[-1]) % 10**6 for packet in database.received]


def test_a_step_is_told_from_a_replay_after_a_restart(gateway_folder):
    life.write_settings(gateway_folder, DATABASE)
    now = time.time_ns() // 10**6
    assert ties_of(gateway_folder, now, [(now, 1), (now + 1, 2), (now + 2, 3)]) == [0, 0, 0]
    assert ties_of(gateway_folder, now + 30_000, []) == []
    assert ties_of(gateway_folder, now + 60_000, [(now, 1), (now + 1, 99)]) == [0, 1]


def problems_of(gateway):
    return {reason["code"] for reason in gateway.json("status")["health"]["reasons"]}


def test_the_report_notes_possible_doubles_without_an_alarm(gateway_folder):
    life.write_settings(gateway_folder, DATABASE)
    now = time.time_ns() // 10**6
    with VirtualGateway(gateway_folder, now) as gateway:
        gateway.collector("db", "press")
        time.sleep(5)
        since, plc, health = gateway.moment(), gateway.wire("plc"), problems_of(gateway)
        for force, at in enumerate([now, now + 1, now, now + 1, now]):
            plc.publish_done("press", json.dumps({"timestamp": at, "force": force}).encode())
        time.sleep(5)
        report = gateway.json(f"report --since {since}")
        (row,) = report["possible_doubles"]
        assert (row["source"], row["values"]) == ("press", 2) and now <= row["from"] <= row["to"] < now + 60_000
        assert (report["verdict"], report["gaps"]) == ("complete", [])
        assert problems_of(gateway) <= health | {"disk_budget"}  # any traffic outgrows the small quota
        assert gateway.json("report --source oven")["possible_doubles"] == []
        table = gateway.run(f"report --since {since}").out.partition("Possible doubles")[2]
        assert re.match(r"\n.*\nplc .* 2\n", table), table  # the machine is known by its client
        assert "possible_doubles,,press," in gateway.run(f"report --since {since} --csv").out


@pytest.mark.parametrize("fault", ["cut", "missing", "older", "crash"])
def test_a_file_that_lacks_the_latest_ties_is_not_trusted(gateway_folder, fault):
    life.write_settings(gateway_folder, DATABASE)
    now, file = time.time_ns() // 10**6, gateway_folder / "data/ties"
    assert ties_of(gateway_folder, now, [(now, 1), (now, 2)]) == [0, 1]
    older, killed = file.read_bytes(), gateway_folder / "killed"
    with VirtualGateway(gateway_folder, now + 30_000) as gateway:
        gateway.collector("db", "press")
        for force in (3, 4):
            gateway.wire("plc").publish_done("press", json.dumps({"timestamp": now + 1, "force": force}).encode())
        time.sleep(5)
        shutil.copytree(gateway_folder / "data", killed / "data", ignore=shutil.ignore_patterns("*.sock"))
    if fault == "missing":
        file.unlink()
    elif fault != "crash":
        file.write_bytes(older if fault == "older" else file.read_bytes()[:40])
    life.write_settings(killed, DATABASE)
    assert ties_of(killed if fault == "crash" else gateway_folder, now + 60_000, [(now + 1, 5)])[-1] >= SPARE_FIRST
