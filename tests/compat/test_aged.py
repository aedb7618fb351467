"""A gateway that has run for a hundred days on the latest release keeps its past through an update and a rollback."""

import json
import os
import subprocess
import sys

from tests.compat import aged
from tests.compat.release import LATEST, extract
from tests.compat.scenario import put
from tests.support.aged import life
from tests.support.peers.plc import Libmodbus
from tests.support.peers.required import require
from tests.support.process.harness import gateway_root


def meter_values(rows):
    return [(row["metric"], float(row["value"])) for row in rows if row["topic"] == aged.FIRST_METER]


def test_history_queues_tag_tables_and_a_replaced_machine_survive(tmp_path):
    """The release ages the gateway with its own test rig, because that rig uses internal names."""
    require(missing=Libmodbus.missing())
    released, folder = extract(tmp_path, LATEST, "tests/__init__.py", "tests/support"), tmp_path / "site"
    ageing = [sys.executable, "-m", "tests.support.aged", folder]
    subprocess.run(ageing, cwd=released, env=os.environ | {"PYTHONPATH": str(released)}, check=True)

    with Libmodbus(tmp_path / "plc") as plc:
        with aged.open_with(released, folder) as old:
            aged.change_machines(old, plc)
            tables, past, rows = aged.tag_tables(old), aged.what_it_holds(old), aged.recent_rows(old, "works/#")
            old.stop()
        assert len(past["values"]) > life.NODES * life.TAGS and len(past["messages"]) > life.TRACES
        assert past["dead letters"] == life.DEAD_LETTERS
        assert set(meter_values(rows)) >= {("ai1", 100), ("Pressure", 100), ("Pressure", 150)}

        for root, raw in ((gateway_root(), 400), (released, 500)):
            with aged.open_with(root, folder) as gateway:
                assert (aged.tag_tables(gateway), aged.what_it_holds(gateway)) == (tables, past)
                aged.send_reading(gateway, aged.SECOND_METER, raw)
                before, rows = rows, aged.recent_rows(gateway, "works/#")
                put(gateway.connect("plc"), life.FORGOTTEN_TOPIC, b"on")
                gateway.stop()
            assert [row for row in before if row not in rows] == []
            assert meter_values(rows) == [*meter_values(before), ("Pressure", raw / 2)]
            of_oven = {(row["metric"], float(row["value"])) for row in rows if row["topic"] == "works/oven"}
            assert of_oven == {("Temp", 215), ("Heat", 430)}
            assert aged.SECOND_METER not in {row["topic"] for row in rows}, "the new device continues the series"

    waiting = json.loads(gateway.cli(f"queue peek {life.FORGOTTEN} --json -c forebay.toml"))
    assert [message["payload"] for message in waiting] == ["running", "on", "on"]
