"""Each kind of destination keeps its series and its form of payloads on a round trip.

Every kind exists twice: as the release's command adds it, and written by hand with as few keys as it takes. What the
release delivers in the first turn is the measure for the other turns. That release is the latest one, or an older one
in which an absent key meant another shape.
"""

import contextlib
import json
import re
from collections import defaultdict

import pytest

from gateway.common.util.times import utc_ms
from tests.compat import rows
from tests.compat.release import LATEST, Gateway, configure, round_trip
from tests.compat.scenario import PERSISTENT, put
from tests.compat.value_kinds import DEVICE_MS
from tests.conformance.peer import Peer, TcpHost
from tests.support.peers import telegraf
from tests.support.peers.databases import PASSWORD, USER, WAIT_S
from tests.support.peers.required import require
from tests.support.process.harness import Broker, free_port, gateway_root
from tests.support.process.waiting import wait_for
from tests.support.sparkplug import spb_bytes as spb
from tests.system.consumers.programs import running

FILE = "-c forebay.toml"
PRODUCTS = ("telegraf", "factry", "ignition", "node-red", "redpanda", "other")
COLLECTORS = {f"{product}-{form}": product for product in PRODUCTS for form in ("raw", "values")}
OUTPUTS = ("postgresql", "influxdb", "fields", "hand-postgresql", "hand-influxdb")
UPLINKS = ("raw", "values", "hand-raw", "hand-values")
# By table or measurement. A batch has six values in four messages.
ROWS_OF_A_BATCH = {
    "added": 6,
    "forebay_values": 6,
    "influxdb_values": 6,
    "fields_fields": 4,
    "hand-influxdb_values": 6,
    "real_values": 6,
}
BY_HAND = """
[[output]]
name = "hand-postgresql"
type = "postgresql"
url = "{postgresql}/plant"
topics = ["plant/#", "spBv1.0/#"]
user = "{user}"
password = "{password}"

[[output]]
name = "hand-influxdb"
type = "influxdb"
url = "{influxdb}"
database = "plant"
topics = ["plant/#", "spBv1.0/#"]
user = "{user}"
password = "{password}"
"""
UPLINK_BY_HAND = """
[[uplink]]
name = "hand-{form}"
addresses = ["{address}"]
rules = [{{ direction = "out", filter = "plant/#", remote_prefix = "hand-{form}/" }}]
"""
COLLECTOR_BY_HAND = """
[[collector]]
name = "hand-{name}"
client_id = "hand-{name}"
product = "{product}"
topics = ["plant/#"]
"""


def declare(release, influxdb, postgresql, remote_port):
    """Write the settings, and a configuration for the real Telegraf. Return the collectors' passwords."""
    folder, address, passwords = release.folder, f"mqtt://127.0.0.1:{remote_port}", {}
    text = f'data_dir = "data"\nlisten = ["127.0.0.1:{release.broker.port}"]\nallow_anonymous = true\n'
    (folder / "forebay.toml").write_text(text)
    (folder / "secret").write_text(PASSWORD)
    common = f"--database plant --user {USER} --password-file secret -t plant/# -t spBv1.0/# {FILE}"
    release.cli(f"output add postgresql postgresql {postgresql.url()} --table added {common}")
    release.cli(f"output add influxdb influxdb {influxdb.url()} {common}")
    release.cli(f"output add influxdb fields {influxdb.url()} --layout fields {common}")
    by_hand = BY_HAND.format(postgresql=postgresql.url(), influxdb=influxdb.url(), user=USER, password=PASSWORD)
    for form, option, key in (("raw", "", ""), ("values", "--values", "values = true\n")):
        release.cli(f"uplink add {form} {address} --out plant/# --remote-prefix {form}/ {option} {FILE}")
        by_hand += UPLINK_BY_HAND.format(form=form, address=address) + key
        for product in PRODUCTS:
            name, choice = f"{product}-{form}", option or ("--accept-undated" if product == "factry" else "")
            added = release.cli(f"collector add {product} {name} -t plant/# --client-id {name} {choice} --json {FILE}")
            passwords[name] = json.loads(added)["password"].encode()
            by_hand += COLLECTOR_BY_HAND.format(name=name, product=product) + key
    release.cli(f"collector add telegraf real -t plant/# -t spBv1.0/# --values --host 127.0.0.1 --out real.conf {FILE}")
    with (folder / "real.conf").open("a") as file:
        file.write(f'\n[agent]\ninterval = "200ms"\nflush_interval = "100ms"\n{influxdb.telegraf_output()}')
    with (folder / "forebay.toml").open("a") as file:
        file.write(by_hand)
    return passwords


def time_of(batch):
    """It is no whole second, because a crash gives the readings of such a coarse clock other ties."""
    return DEVICE_MS + 1000 * batch + 100


def publish(gateway, batch):
    """Publish two plain messages and a Sparkplug node. The batches differ only in their times."""
    device, time_ms = gateway.connect("device"), time_of(batch)
    for parts in (7, 8):
        reading = {"timestamp": time_ms + parts, "parts": parts, "mode": f"step {parts}"}
        put(device, "plant/press", json.dumps(reading).encode())
    # The node's clock is right, and its metrics are old.
    born = spb.metric("Level", 5, alias=1) + spb.number(3, time_ms)
    changed = spb.metric("", 6, alias=1) + spb.number(3, time_ms + 1)
    put(device, "spBv1.0/g/NBIRTH/n", spb.nbirth(0, 0, utc_ms(), born))
    put(device, "spBv1.0/g/NDATA/n", spb.payload(changed, time=utc_ms(), seq=1))


def by_batch(lines):
    """Sort lines by the batch whose device time they have, and write that time in the same way for all."""
    batches = defaultdict(list)
    for line in lines:
        for batch in range(8):
            if (second := str(time_of(batch) // 1000)) in line:
                batches[batch].append(line.replace(second, "SECOND"))
    return {batch: sorted(found) for batch, found in batches.items()}


def in_databases(influxdb, postgresql):
    """Return each table's and each measurement's rows as lines, with their whole keys."""
    found = defaultdict(list)
    _, answer = influxdb.request("/query", db="plant", epoch="ns", q="SELECT * FROM /_(values|fields)$/ GROUP BY *")
    for series in json.loads(answer)["results"][0].get("series", ()):
        for values in series["values"]:
            point = [*series["tags"].items(), *zip(series["columns"], values, strict=True)]
            found[series["name"]].append(repr([(key, value) for key, value in point if value not in ("", None)]))
    for table in ("added", "forebay_values"):
        query = f"SELECT extract(epoch FROM time), to_jsonb(v) - 'time' FROM {table} v"
        found[table] = list(map(repr, postgresql.query(query)))
    return found


def shape_of_tables(postgresql):
    """Leave out the machines and gaps, which an existing database gets beside its tables."""
    query = "SELECT relname, relkind FROM pg_class WHERE relnamespace = 'public'::regnamespace AND NOT relispartition"
    return sorted(postgresql.query(f"{query} AND relname !~ '_(machines|gaps|writers|complete|named|catalog)'"))


def take_until(client, batch, lines):
    """Collect messages up to the last one of a batch. ``lines`` are sets, since a kill may repeat a message."""
    while len(by_batch(lines).get(batch, ())) < 2:
        message = client.take()
        names = sorted(name for name, _ in message.props.get("user_property", ()))
        payload = re.sub(rb'^{"timestamp":\d+,"metrics"', b'{"timestamp":ARRIVAL,"metrics"', message.payload)
        lines.add(repr((message.topic, payload, names)))
    client.disconnect()


@pytest.mark.parametrize(
    ("begins_with", "kind_by_hand"), [("released", "v"), ("before_steps", "r")], ids=["latest", "older"]
)
def test_every_kind_of_destination_goes_on_as_before(
    released, begins_with, kind_by_hand, request, influxdb, postgresql, tmp_path
):
    first = request.getfixturevalue(begins_with)
    program, missing = telegraf.binary()
    require(missing=missing)
    folder, port, received = configure(tmp_path / "site"), free_port(), defaultdict(set)

    def collector(gateway, name):
        login = {"username": name, "password": passwords[name]} if name in passwords else {}
        return gateway.connect(name, **PERSISTENT, **login)

    with (
        Broker(tmp_path / "remote") as remote,
        contextlib.closing(Peer(TcpHost(remote), "")) as cloud,
        contextlib.ExitStack() as outage,
    ):
        passwords = declare(Gateway(first, folder, port=port), influxdb, postgresql, remote.port)
        collectors = [*COLLECTORS, *(f"hand-{name}" for name in COLLECTORS)]
        for name in UPLINKS:
            subscriber = cloud.connect_raw(name, **PERSISTENT)
            subscriber.subscribe(f"{name}/#", qos=1)
            subscriber.disconnect()

        for turn, gateway in enumerate(round_trip(released, folder, first=first, port=port)):
            outage.close()
            live = 2 * turn
            for name in collectors if turn == 0 else ():
                client = collector(gateway, name)
                client.subscribe("plant/#", qos=1)
                client.disconnect()
            publish(gateway, live)
            for name in collectors:
                take_until(collector(gateway, name), live, received[f"collector {name}"])
            for name in UPLINKS:
                take_until(cloud.connect_raw(name, **PERSISTENT), live, received[f"uplink {name}"])
            with running([program, "--config", str(folder / "real.conf")], tmp_path / "telegraf.log"):
                wait_for(lambda live=live: has_last_point(influxdb, live), "Telegraf has written", WAIT_S)
            rows.wait_until_stored(gateway, OUTPUTS)

            if turn == 0:
                tables = shape_of_tables(postgresql)
                assert {("added", "v"), ("forebay_values", kind_by_hand)} <= set(tables)
            assert shape_of_tables(postgresql) == tables
            stored = in_databases(influxdb, postgresql)
            assert {name: len(lines) for name, lines in stored.items()} == {
                name: count * (live + 1) for name, count in ROWS_OF_A_BATCH.items()
            }
            for name, lines in (stored | received).items():
                batches = by_batch(lines)
                assert sorted(batches) == [*range(live + 1)], f"{name} in turn {turn}"
                for batch, found in batches.items():
                    assert found == batches[0], f"batch {batch} of {name} in turn {turn}"

            outage.enter_context(rows.outage(influxdb, postgresql))
            publish(gateway, live + 1)  # the next version delivers this batch


def has_last_point(influxdb, batch):
    time_ms = time_of(batch) + 1
    return time_ms in [point["time"] for point in influxdb.query("SELECT * FROM /^real/")]


@pytest.mark.parametrize("direction", ["update", "rollback"])
def test_each_kind_of_value_gives_the_same_rows(released, direction, influxdb, postgresql, tmp_path):
    first, second = (released, gateway_root()) if direction == "update" else (gateway_root(), released)
    folder = rows.declare_outputs(released, tmp_path / "site", influxdb, postgresql)
    with Gateway(first, folder) as gateway:
        rows.publish_each_kind(gateway)
        gateway.stop()
    delivered = rows.stored(influxdb, postgresql)
    assert rows.as_lines(delivered) == rows.pinned(LATEST)

    with Gateway(second, folder) as gateway:
        influxdb.query("DROP MEASUREMENT influxdb_values")
        rows.resend_everything(gateway)
        assert rows.stored(influxdb, postgresql) == delivered, "a resend fills InfluxDB, and doubles no row"
