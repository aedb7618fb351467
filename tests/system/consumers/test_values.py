"""Real Telegraf and InfluxDB store each value once, under its name and at its time, whatever the devices send."""

import json
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest

from sparkplug.datatypes import DataType
from sparkplug.model import Metric, Payload, PropertySet, PropertyValue
from sparkplug.payload import encode
from tests.support.mqtt.wire import Wire
from tests.support.peers import telegraf
from tests.support.peers.databases import Influx
from tests.support.peers.required import require
from tests.support.process.command import Forebay
from tests.support.process.harness import Broker
from tests.support.process.waiting import wait_for
from tests.support.sparkplug.messages import nbirth, rich_metrics, topic
from tests.system.consumers.programs import PATIENCE_S, running

pytestmark = pytest.mark.timeout(1500)  # Telegraf may have to be built

TEXT = 'a\\"b\n,c=1 \\'
FIELDS = ("value", "value_string", "value_bool", "payload", "payload_base64")


@contextmanager
def version_2(influxdb: Influx) -> Iterator[int]:
    """Stand in for InfluxDB 2, which answers 422 if any point is refused. InfluxDB 1 stores the points."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            while self.headers["Transfer-Encoding"] == "chunked":
                size = int(self.rfile.readline(), 16)
                body += self.rfile.read(size + 2)[:size]
                if not size:
                    break
            status, _ = influxdb.request("/write", body, db="plant")
            self.send_response(204 if status == 204 else 422)
            self.end_headers()

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        try:
            yield server.server_port
        finally:
            server.shutdown()
            thread.join()


def stored(
    forebay: Forebay, influxdb: Influx, folder: Path, messages: list[tuple[str, bytes]], *options: str
) -> list[dict]:
    """Publish during an outage that ends with a crash. Return the points once Telegraf has acknowledged everything."""
    program, missing = telegraf.binary()
    require(missing=missing)
    file = folder / "forebay.toml"
    broker = Broker(folder / "var", arguments=["--config", str(file)])
    file.write_text(f'data_dir = "{broker.data_dir}"\nlisten = ["127.0.0.1:{broker.port}"]\nallow_anonymous = true\n')
    added = forebay("collector", "add", "telegraf", "h", "-t", "plant/#", "--values", *options, "-c", str(file))
    (folder / "printed.conf").write_text(added.out)

    def is_drained() -> bool:
        return not json.loads(forebay("queue", "peek", "h", "-n", "1", "--json", "-c", str(file)).out)

    with version_2(influxdb) as port, broker:
        (folder / "ours.conf").write_text(
            '[agent]\nflush_interval = "200ms"\n'
            f"{influxdb.telegraf_output()}"
            f'[[outputs.influxdb_v2]]\nurls = ["http://127.0.0.1:{port}"]\ncontent_encoding = "identity"\n'
        )
        with Wire.connect(broker.port, "plc", timeout=60) as plc:
            for sent_topic, payload in messages:
                plc.publish_done(sent_topic, payload)
        broker.kill9()
        broker.start()
        with running([program, "--config", "ours.conf", "--config", "printed.conf"], folder / "telegraf.log"):
            wait_for(is_drained, "Telegraf does not acknowledge the backlog", PATIENCE_S)
        points = influxdb.query("SELECT * FROM h_values")
        assert not any("host" in point for point in points)
        return points


def test_no_payload_is_lost_or_blocks_the_others(forebay: Forebay, influxdb: Influx, tmp_path: Path) -> None:
    documents = [
        {"state": 2, "time": 1.5, "_field": 1e300},
        {"state": "RUN", "a b,c=d\\": TEXT},
        {"values": [{"id": "state", "v": True, "q": False}]},
        *({"n": 7} for _ in range(20)),
    ]
    payloads = [*(json.dumps(one).encode() for one in documents), b"\x01\x02", b'{"a":', b"m f=3i"]
    points = stored(forebay, influxdb, tmp_path, [("plant/a b", one) for one in payloads])
    found = [(one["metric"], *(one[key] for key in FIELDS if one[key] is not None)) for one in points]
    expected = [("state", 2), ("time", 1.5), ("_field", 1e300), ("state", "RUN"), ("a b,c=d%5C", TEXT), ("state", True)]
    expected += [("n", 7)] * 20 + [(None, "AQI="), (None, '{"a":'), ("m/f", 3)]
    assert sorted(found, key=str) == sorted(expected, key=str)
    assert {one["topic"] for one in points} == {"plant/a b"}
    assert [one["value_bool"] for one in points if one["quality"] == 0] == [True]


def test_tags_share_their_time_and_the_last_value_is_the_last_sent(forebay, influxdb, tmp_path):
    second = time.time_ns() // 10**9
    messages = [
        (f"plant/{meter}", json.dumps({"timestamp": second, "volts": volts + meter, "amperes": 10 * volts}).encode())
        for meter in range(10)
        for volts in (230, 0, 110, 0)
    ]
    assert len(stored(forebay, influxdb, tmp_path, messages)) == 80
    for tie in range(4):
        assert len(influxdb.query(f"SELECT value FROM h_values WHERE time = {second * 10**9 + tie}")) == 20
    last = influxdb.query("SELECT last(value) FROM h_values WHERE metric = 'volts' GROUP BY topic")
    assert [point["last"] for point in last] == list(range(10))


def sparkplug_backlog(start_ms: int) -> list[tuple[str, bytes]]:
    """Return two sessions with opposite aliases. Together they have more values than Telegraf's buffer holds."""
    unit = PropertySet({"engUnit": PropertyValue(DataType.String, "°C")})
    messages = []
    for session, aliases in enumerate((range(1, 31), range(30, 0, -1))):
        at = start_ms + 1000 * session
        born = [Metric(f"oven {n}/t", alias, at, DataType.Float, n, properties=unit) for n, alias in enumerate(aliases)]
        messages.append(nbirth(at, metrics=[*born, *rich_metrics()]))
        for seq in range(1, 181):
            metrics = [Metric(None, alias, None, DataType.Float, n + seq / 1000) for n, alias in enumerate(aliases)]
            messages.append((topic("NDATA"), encode(Payload(at + seq, metrics, seq), with_datatypes=False)))
    return messages


def test_sparkplug_gives_the_points_of_decoded_topics_and_a_resend_adds_none(
    forebay: Forebay, influxdb: Influx, tmp_path: Path
) -> None:
    program, missing = telegraf.binary()
    require(missing=missing)
    file = tmp_path / "forebay.toml"
    broker = Broker(tmp_path / "var", arguments=["--config", str(file)])
    file.write_text(
        f'data_dir = "{broker.data_dir}"\nlisten = ["127.0.0.1:{broker.port}"]\nallow_anonymous = true\n'
        '[application_log]\nkeep_bytes = "100MiB"\n'
    )

    def run(*words: str) -> str:
        done = forebay(*words, "-c", str(file))
        assert done.code == 0, done.out + done.err
        return done.out

    def is_drained() -> bool:
        return not any(json.loads(run("queue", "peek", name, "-n", "1", "--json")) for name in ("new", "old"))

    def points(name: str) -> list[dict]:
        return influxdb.query(f"SELECT * FROM {name}_values")

    started_ms = int(file.stat().st_mtime - 60) * 1000
    output = influxdb.telegraf_output()
    for name, options in (("new", ["-t", "#"]), ("old", ["-t", "spBv1.0/#", "--decoded"])):
        printed = run("collector", "add", "telegraf", name, "--values", *options)
        (tmp_path / f"{name}.conf").write_text(f'[agent]\nflush_interval = "200ms"\n{output}{printed}')
    with broker:
        with Wire.connect(broker.port, "plc", timeout=60) as plc:
            for name, payload in [*sparkplug_backlog(started_ms), *[("line/n", b"7")] * 20]:
                plc.publish_done(name, payload)
        broker.kill9()
        broker.start()
        with (
            running([program, "--config", "new.conf"], tmp_path / "new.log"),
            running([program, "--config", "old.conf"], tmp_path / "old.log"),
        ):
            wait_for(is_drained, "Telegraf does not acknowledge the backlog", PATIENCE_S)
            delivered = points("new")
            of_ovens = [point for point in delivered if point["metric"].startswith("oven")]
            assert len(of_ovens) == 2 * 181 * 30
            assert all(point["metric"] == f"oven {int(point['value'])}/t" for point in of_ovens)
            of_node = [point for point in delivered if point["topic"] != "line/n"]
            assert len(delivered) - len(of_node) == 20
            wait_for(lambda: len(points("old")) >= len(of_node), "the decoded values do not arrive", PATIENCE_S)
            assert points("old") == of_node
            forebay("resend", "new", "--since", "10m", "-c", str(file))
            wait_for(is_drained, "Telegraf does not acknowledge the copies", PATIENCE_S)
            assert points("new") == delivered
            influxdb.query("DROP MEASUREMENT new_values")
            forebay("resend", "new", "--since", "10m", "-c", str(file))
            wait_for(is_drained, "Telegraf does not acknowledge the copies", PATIENCE_S)
            assert points("new") == delivered
