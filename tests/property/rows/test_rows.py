"""Plants share an aged line gateway, which is killed, and a central gateway. FOREBAY_SEEDS gives their number."""

import csv
import io
import os
import random
import re
import shutil
import time

import pytest

from tests.property.rows.expected import faults_of
from tests.property.rows.machines import plant_of
from tests.support.aged import life
from tests.support.aged.two_gateways import TOPICS, line_settings, make_central, milliseconds
from tests.support.aged.virtual_gateway import VirtualGateway
from tests.support.process.harness import free_port

SEEDS = int(os.environ.get("FOREBAY_SEEDS", "20"))
PLANTS_PER_GATEWAY = 100
POINT = re.compile(r"topic=(?:plant|uns/g)/(\w+)\S*,metric=(\w+) value=(\d+)\S* (\d+)")


def rows_in(packets):
    """Return what a database holds after these writes: a later point replaces one with its key."""
    points = POINT.findall(b"".join(packet["payload"] for packet in packets).decode())
    return {(machine, tag, *divmod(int(ns), 10**6)): int(value) for machine, tag, value, ns in points}


def exported_rows(text):
    """An export has no ties."""
    return {
        (row["topic"].rpartition("/")[2], row["metric"], milliseconds(row["time"]), int(row["value"]))
        for row in csv.DictReader(io.StringIO(text))
        if row["metric"]
    }


def check_machines(rows, machines, possible_doubles):
    """Each message is found whole and none is lost, unless the crash has met a clock that was set back."""
    doubled = 0
    for machine in machines:
        table = {key[1:]: value for key, value in rows.items() if key[0] == machine.name}
        faults = faults_of(machine.measurements, table)
        assert (faults.lost, faults.mixed) == (0, 0) or machine.clock == "stepping", (machine.name, faults)
        assert faults.doubled == 0 or machine.clock != "none", (machine.name, faults)
        doubled += faults.doubled
    assert doubled <= possible_doubles


def produce(line, machines, rng):
    for machine in machines:
        machine.wire = None
    for _ in range(rng.randint(3, 6)):
        for machine in machines:
            machine.step(line)
        time.sleep(rng.choice((0.2, 0.35, 0.7)))
    time.sleep(1.5)  # a kill may lose QoS 0 of the last second


def resent_rows(line, destination, collector, since):
    collector.received.clear()
    assert not line.json(f"resend {destination} --since {since}")["error"]
    time.sleep(10)
    return rows_in(collector.received)


@pytest.mark.parametrize("first", range(0, SEEDS, PLANTS_PER_GATEWAY))
@pytest.mark.slow
def test_every_way_to_the_database_gives_the_rows_of_the_machines(gateway_folder, first):
    rng, port = random.Random(first), free_port()
    machines = [machine for seed in range(first, min(first + PLANTS_PER_GATEWAY, SEEDS)) for machine in plant_of(seed)]
    after_kill, central_folder = gateway_folder / "killed", gateway_folder / "central"
    make_central(central_folder)
    life.write_settings(gateway_folder, line_settings(port))

    with VirtualGateway(gateway_folder, time.time_ns() // 10**9 * 1000) as line:
        unacknowledged = line.collector("db", *TOPICS, delay_s=rng.choice((0, 1000)))
        since = line.moment()
        produce(line, machines, rng)
        shutil.copytree(gateway_folder / "data", after_kill / "data", ignore=shutil.ignore_patterns("*.sock"))
        killed_at = line.machine.utc_ms

    for machine in machines:
        machine.end_unseen_stop()
    life.write_settings(after_kill, line_settings(port))
    with (
        VirtualGateway(after_kill, killed_at) as line,
        VirtualGateway(central_folder, beside=line, port=port) as central,
    ):
        here, there = line.collector("db", *TOPICS), central.collector("db", *TOPICS, password="secret")
        produce(line, machines, rng)
        time.sleep(30)
        rows = rows_in(unacknowledged.received + here.received)
        check_machines(rows, machines, line.json("status")["counters"]["ties_guessed"])
        assert rows_in(there.received) == rows, "at the central gateway"
        assert resent_rows(line, "db", here, since) == rows
        assert resent_rows(line, "central", there, since) == rows
        exported = exported_rows(line.run(f"history export --since {since} --format csv", None).out)
        assert exported == {
            (machine.name, tag, time, value)
            for machine in machines
            for time, values in machine.measurements
            for tag, value in values.items()
            if time >= int(since)  # an export selects by the device's time, which may have been set back
        }
