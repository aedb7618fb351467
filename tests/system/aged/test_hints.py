"""What the gateway has decided about a message holds on every way to a database, and after a kill or an update."""

import csv
import io
import json
import re
import shutil
import time
from datetime import UTC, datetime

from gateway.common.base.carried_decisions import HINTS_KEY, WANTS_HINTS
from gateway.common.base.stamp import REQUEST
from tests.support.aged import life
from tests.support.aged.two_gateways import TOPICS, line_settings, make_central, milliseconds
from tests.support.aged.virtual_gateway import VirtualGateway
from tests.support.aged.virtual_outputs import virtual_outputs
from tests.support.peers.memory_output import Database
from tests.support.process.harness import free_port

POINT = re.compile(
    r'topic=plant/(\w+),metric=(\S+) (?:value_string="([^"]*)",)?(?:value=([^,]+),)?quality=(\d+)i (\d+)'
)
USER_PROPERTY = 0x26
JSON_COLLECTOR = life.collector_settings("db", *TOPICS).replace("topics =", "values = true\ntopics =")


def local(ms):
    return datetime.fromtimestamp(ms / 1000 + 19_800, UTC).strftime("%Y-%m-%d %H:%M:%S")


def send(wire, topic, payload):
    wire.publish_done(f"plant/{topic}", payload if isinstance(payload, bytes) else json.dumps(payload).encode())


def run_live(gateway, first, count):
    """Two meters, two logins, a foreign zone and quality codes, once a second."""
    hub, ovens = gateway.wire("hub"), [gateway.wire("left"), gateway.wire("right")]
    for n in range(first, first + count):
        send(hub, "energy", {"meter_id": f"m{n % 2}", "kwh": 1000 + 8000 * (n % 2) + n})
        send(ovens[n % 2], "ovens", {"heat": n})
        send(hub, "tank", {"time": local(gateway.machine.utc_ms), "level": str(n + 0.5)})
        send(hub, "kiln", {"temp": 180, "quality": 192})
        send(hub, "flow", b"%d" % n)
        time.sleep(1)
    return hub


def fail(gateway, hub):
    for minutes in range(30, 20, -1):
        send(hub, "tank", {"time": local(gateway.machine.utc_ms - 60_000 * minutes), "level": str(100 + minutes)})
    send(hub, "kiln", {"temp": 0, "quality": 24})
    send(hub, "flow", b"OVER")
    time.sleep(1)
    send(hub, "flow", b"")
    time.sleep(3)


def rows_in(lines):
    """Return the text, the number and the quality, by topic, name and time."""
    return {(topic, name, int(ns) // 10**6): tuple(rest) for topic, name, *rest, ns in POINT.findall(lines.decode())}


def rows_of(collector):
    return rows_in(b"".join(packet["payload"] for packet in collector.received))


def resent(gateway, destination, collector, since):
    collector.received.clear()
    assert not gateway.json(f"resend {destination} --since {since}")["error"]
    time.sleep(10)
    return rows_of(collector)


def as_table(text, topic=None, name=None):
    rows = [row for row in csv.DictReader(io.StringIO(text)) if row["quality"]]
    return {
        (topic or row["topic"].removeprefix("plant/"), name or row["metric"], milliseconds(row["time"]), row["quality"])
        for row in rows
    }


def test_every_way_gives_the_rows_of_the_first_delivery_also_after_a_kill(gateway_folder):
    port, after_kill, central_folder = free_port(), gateway_folder / "killed", gateway_folder / "central"
    make_central(central_folder)
    life.write_settings(gateway_folder, line_settings(port))
    with VirtualGateway(gateway_folder) as line:
        database, since = line.collector("db", *TOPICS), line.moment() - 3_600_000
        fail(line, run_live(line, 0, 30))
        first = rows_of(database)
        shutil.copytree(gateway_folder / "data", after_kill / "data", ignore=shutil.ignore_patterns("*.sock"))
        killed_at = line.machine.utc_ms
    assert {"m0/kwh", "m1/kwh", "left/heat", "right/heat"} < {name for _, name, _ in first}
    assert {("", "0", "0"), ("OVER", "", "64"), ("", "", "0"), ("121", "121", "192")} < set(first.values())

    life.write_settings(after_kill, line_settings(port))
    with (
        VirtualGateway(after_kill, killed_at) as line,
        VirtualGateway(central_folder, beside=line, port=port) as central,
    ):
        here, there = line.collector("db", *TOPICS), central.collector("db", *TOPICS, password="secret")
        time.sleep(30)
        assert rows_of(there) == first, "at the central gateway"
        assert resent(line, "db", here, since) == first
        assert resent(line, "central", there, since) == first
        table = {(*key, quality) for key, (_, _, quality) in first.items()}
        assert as_table(line.run(f"history export --since {since} --format csv", None).out) == table
        for topic, name in [("tank", "level"), ("energy", "m1/kwh"), ("flow", "flow")]:
            trend = as_table(line.run(f"history values plant/{topic} {name} --since {since}", None).out, topic, name)
            assert trend == {row for row in table if row[:2] == (topic, name)}
        here.received.clear()
        run_live(line, 30, 4)
        later = rows_of(here)
    assert {quality for _, _, quality in later.values()} == {"192"}, "the restart adds no mark"
    assert not {"kwh", "heat"} & {name for _, name, _ in later}


def test_repair_gives_the_rows_of_the_first_delivery(gateway_folder):
    database = Database()
    keys = 'name = "db"\ntype = "influxdb"\nurl = "http://127.0.0.1"\ndatabase = "plant"\ntopics = ["plant/#"]'
    life.write_settings(gateway_folder, f"[[output]]\n{keys}")
    with virtual_outputs(lambda *_: [database]), VirtualGateway(gateway_folder) as gateway:
        run_live(gateway, 0, 1)
        time.sleep(6)
        backup = database.dump()
        fail(gateway, run_live(gateway, 1, 8))
        time.sleep(6)
        first = set(database.rows)
        database.restore(backup)
        time.sleep(30)
    assert set(database.rows) == first and any(b"metric=m1/kwh" in point for point in first)


def test_collector_of_json_gets_the_hinted_values_and_only_a_client_that_asks_gets_the_hints(gateway_folder):
    life.write_settings(gateway_folder, JSON_COLLECTOR)
    with VirtualGateway(gateway_folder) as gateway:
        database, hub = gateway.collector("db", *TOPICS), gateway.wire("hub")
        asking = gateway.wire("asking", 5, props=[(USER_PROPERTY, REQUEST), (USER_PROPERTY, WANTS_HINTS)])
        plain = gateway.wire("plain", 5)
        asking.subscribe("plant/#")
        for n in range(4):
            hub.publish_done("plant/energy", b'{"meter_id":"m%d","kwh":1}' % (n % 2), retain=True)
        time.sleep(2)
        plain.subscribe("plant/#")
        assert HINTS_KEY.decode() not in repr(plain.take(1))
        assert all(HINTS_KEY.decode() in repr(packet) for packet in asking.take(4))
    assert [json.loads(packet["payload"])["metrics"][1]["name"] for packet in database.received] == [
        "kwh",
        "m1/kwh",
        "kwh",
        "m1/kwh",
    ]
