"""What 0.10.0 has split keeps its names at the update and at a rollback. An answer rejoins a wrong split."""

import json
import time
from collections import Counter

from gateway.common.util.times import utc_ms
from tests.compat import rows
from tests.compat.release import Gateway, configure, extract
from tests.compat.scenario import put
from tests.support.peers.databases import PASSWORD
from tests.support.process.harness import gateway_root
from tests.support.process.waiting import wait_for

FILE = "-c forebay.toml"
LAST_THAT_GUESSED = "0.10.0"
RELAY, METERS = "plant/relay", "plant/meters"
FIELDS = ("source", "output", "apower", "total", "voltage")


class Plant:
    """Two meters take turns, and one relay says what has switched it last."""

    def __init__(self, database):
        self.database, self.sent = database, 0

    def run(self, gateway, count):
        device = gateway.connect("plant")
        for number in range(self.sent, self.sent + count):
            is_on = number // 3 % 2 == 0
            power = (900.5 if is_on else 0.5) + number % 7
            relay = ("MQTT" if is_on else "timer", is_on, power, 50.25 + number, 230.5)
            meter = {"meter_id": "AB"[number % 2], "kwh": (100.5, 9000.5)[number % 2] + number}
            put(device, RELAY, json.dumps(dict(zip(FIELDS, relay, strict=True)) | {"timestamp": utc_ms()}).encode())
            put(device, METERS, json.dumps(meter).encode())
            time.sleep(0.02)
        self.sent += count
        rows.wait_until_stored(gateway, ["db"])

    def names(self, topic, view="forebay_values"):
        return Counter(name for (name,) in self.database.query(f"SELECT name FROM {view} WHERE source = '{topic}'"))

    def assert_names_stay(self, gateway):
        before = self.names(RELAY), self.names(METERS)
        self.run(gateway, 6)
        assert self.names(RELAY) - before[0] == {f"{by}/{name}": 3 for by in ("MQTT", "timer") for name in FIELDS}
        assert self.names(METERS) - before[1] == {f"{by}/{name}": 3 for by in "AB" for name in ("meter_id", "kwh")}

    def assert_relay_is_one_device(self):
        assert self.names(RELAY) == dict.fromkeys(FIELDS, self.sent)
        for view in ("forebay_values_last", "forebay_values_catalog"):
            assert self.names(RELAY, view) == dict.fromkeys(FIELDS, 1)
        totals = self.database.query("SELECT value, quality FROM forebay_values WHERE name = 'total' ORDER BY time")
        assert totals == [(50.25 + number, 192) for number in range(self.sent)]


def questions(gateway):
    alarms = gateway.control(cmd="health")["result"]["alarms"]
    return [alarm["fields"]["topic"] for alarm in alarms if alarm["problem"] == "devices_in_doubt"]


def test_splits_keep_their_names_until_the_answer_rejoins_the_wrong_one(postgresql, tmp_path):
    (old := tmp_path / "old").mkdir()
    extract(old, LAST_THAT_GUESSED)
    folder, plant = configure(tmp_path / "site"), Plant(postgresql)
    (folder / "password").write_text(PASSWORD)
    (folder / "forebay.toml").write_text('data_dir = "data"\n')

    with Gateway(old, folder) as gateway:
        gateway.cli(f"output add postgresql db {postgresql.url()}/plant {postgresql.login} -t plant/# {FILE}")
        plant.run(gateway, 120)
        assert {"total", "timer/total", "MQTT/total"} <= plant.names(RELAY).keys()
        assert postgresql.query("SELECT count(*) FROM forebay_values_sets") != [(0,)]
        gateway.stop()
    for root in (gateway_root(), old):
        with Gateway(root, folder) as gateway:
            plant.assert_names_stay(gateway)
            assert questions(gateway) == ([] if root == old else [RELAY])
            gateway.stop()

    with Gateway(gateway_root(), folder) as gateway:
        plant.assert_names_stay(gateway)
        assert questions(gateway) == [RELAY]
        meters = plant.names(METERS)
        shown = json.loads(gateway.cli(f"source devices {RELAY} --json {FILE}"))
        assert {"timer/total", "MQTT/total"} <= {row["name"] for row in shown["several"]}
        assert ({row["name"] for row in shown["one"]}, shown["cautions"]) == (set(FIELDS), [])
        gateway.cli(f"source devices {RELAY} --one {FILE}")
        rows.wait_until_stored(gateway, ["db"])
        plant.assert_relay_is_one_device()
        assert plant.names(METERS) == meters
        wait_for(lambda: not questions(gateway), "the question is closed")
        gateway.stop()

    with Gateway(old, folder) as gateway:
        plant.run(gateway, 6)
        gateway.cli(f"resend db --since 1h {FILE}", (0, 1))
        rows.wait_until_stored(gateway, ["db"])
        plant.assert_relay_is_one_device()
        gaps = json.loads(gateway.cli(f"report --json {FILE}", (0, 1, 4)))["gaps"]
        assert [gap for gap in gaps if gap["cause"] == "table_lost"] == []
