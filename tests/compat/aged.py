"""Open the folder of an aged gateway with real processes, and read what it holds."""

import csv
import io
import json

from tests.compat.release import Gateway
from tests.compat.scenario import put
from tests.support.aged import life
from tests.support.process.waiting import wait_for

FILE = "-c forebay.toml"
FIRST_METER, SECOND_METER = "works/meters/SN1", "works/meters/SN2"


def open_with(root, folder):
    return Gateway(root, folder, authority="data/ca/ca.crt")


def what_it_holds(gateway):
    def run(command):
        return gateway.cli(f"{command} {FILE}")

    lines = run("history export --since 200d --until 1d --format csv --topic spBv1.0/works/#").splitlines()
    return {
        "values": [line for line in lines if "the history has a hole" not in line],  # a note depends on the time now
        "messages": run("history export --since 200d --until 1d --topic works/#").splitlines(),
        "holes": json.loads(run("history show --json"))["holes"],
        "dead letters": gateway.control(cmd="session", client_id=life.DEAD_LETTER_QUEUE)["result"]["queue_messages"],
    }


def change_machines(gateway, plc):
    """Give a device and a PLC tag tables, and replace the device. Each change is a revision, and has values."""
    gateway.cli(f"source add meter --topic {FIRST_METER} --silence never {FILE}")
    send_reading(gateway, FIRST_METER, 100)
    gateway.cli(f"source tags meter --set ai1,name=Pressure,scale=0.5,unit=bar {FILE}")
    send_reading(gateway, FIRST_METER, 200)
    gateway.cli(f"source replace meter --topic {SECOND_METER} {FILE}")
    send_reading(gateway, SECOND_METER, 300)
    gateway.cli(f"input add oven {plc.address} --topic works/oven --interval 200ms --tag Temp=30008 {FILE}")
    wait_for(lambda: ("Temp", 215) in recent_values(gateway, "works/oven"), gateway.broker.log)
    gateway.cli(f"source tags oven --set Temp,name=Heat,scale=2,unit=K {FILE}")
    wait_for(lambda: ("Heat", 430) in recent_values(gateway, "works/oven"), gateway.broker.log)


def send_reading(gateway, topic, raw):
    put(gateway.connect("meter"), topic, json.dumps({"ai1": raw}).encode())


def recent_rows(gateway, topics):
    text = gateway.cli(f"history export --since 1h --format csv --topic {topics} {FILE}")
    return [row for row in csv.DictReader(io.StringIO(text)) if row["value"]]


def recent_values(gateway, topics):
    return [(row["metric"], float(row["value"])) for row in recent_rows(gateway, topics)]


def tag_tables(gateway):
    return [gateway.cli(f"source tags {name} --csv {FILE}") for name in ("meter", "oven")]
