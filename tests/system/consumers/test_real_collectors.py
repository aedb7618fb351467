"""Real Telegraf and Node-RED use the printed settings unedited, over TLS, and get everything across an outage."""

import json
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.support.mqtt.wire import Wire
from tests.support.peers import telegraf
from tests.support.peers.required import require
from tests.support.process.cli_gateway import Installed
from tests.support.process.waiting import wait_for
from tests.support.sparkplug.spb_bytes import data, metric, nbirth
from tests.system.consumers.programs import PATIENCE_S, NodeRed, rows, running
from tests.system.drivers import install_npm

EACH = 150  # messages of each kind in each phase
T = 1_700_000_000_000
Values = set[tuple[str, int]]

pytestmark = pytest.mark.timeout(900)


@pytest.fixture
def gateway(tmp_path: Path) -> Iterator[Installed]:
    made = Installed(tmp_path / "gateway")
    made.init()
    with made:
        yield made


def add(gateway: Installed, product: str) -> str:
    return gateway.run("collector", "add", product, "historian", "-t", "line/#", "-t", "spBv1.0/#", "--decoded")


def publish(plc: Wire, phase: int) -> Values:
    """Publish JSON, and Sparkplug values by alias at QoS 0. Each phase starts with a birth."""
    numbers = range(phase * EACH + 1, (phase + 1) * EACH + 1)
    plc.publish("spBv1.0/g/NBIRTH/e", nbirth(phase, 0, T + numbers[0] - 1, metric("Oven/Temp", 0, 1)), 0)
    for seq, number in enumerate(numbers, 1):
        plc.publish("spBv1.0/g/NDATA/e", data(seq, number, T + number), 0)
        plc.publish_done("line/press", json.dumps({"count": number, "state": "run"}).encode())
    plc.publish_done("line/note", b"phase %d, not JSON" % phase)
    return {(kind, number) for kind in ("json", "sparkplug") for number in numbers} | {("text", phase)}


def check_outage(
    gateway: Installed,
    line: list[str],
    log: Path,
    received: Callable[[], Values],
    set_up: Callable[[], None] = lambda: None,
) -> None:
    """Publish before the collector first connects, while it runs, and while it is offline, including a
    gateway crash.
    """
    with gateway.plc() as plc:
        sent = publish(plc, 0)
        with running(line, log):
            set_up()
            wait_for(lambda: received() >= sent, "the first backlog does not arrive", PATIENCE_S)
            sent |= publish(plc, 1)
            wait_for(lambda: received() >= sent, "live messages do not arrive", PATIENCE_S)
        sent |= publish(plc, 2)
        gateway.kill9()
    gateway.start()
    with running(line, log):
        wait_for(lambda: received() >= sent, "the outage is not made up", PATIENCE_S)
        (session,) = [row for row in json.loads(gateway.run("sessions", "list", "--json")) if row["connected"]]
    assert session["client_id"] == "historian"
    assert received() - sent == {("sparkplug", 0)}, "the value in the births"


def test_telegraf_receives_all_messages_across_an_outage(gateway: Installed, tmp_path: Path) -> None:
    program, missing = telegraf.binary()
    require(missing=missing)
    printed, output = add(gateway, "telegraf"), tmp_path / "points.jsonl"
    assert f"ssl://127.0.0.1:{gateway.tls_port}" in printed
    (tmp_path / "printed.conf").write_text(printed)
    (tmp_path / "ours.conf").write_text(
        f'[agent]\ninterval = "1s"\nflush_interval = "1s"\n[[outputs.file]]\nfiles = ["{output}"]\n'
        'data_format = "json"\njson_timestamp_units = "1ms"\n'
    )

    def received() -> Values:
        found = set()
        for point in rows(output):
            fields, topic = point["fields"], point["tags"]["topic"]
            if point["name"] == "Oven/Temp":
                assert not fields["value"] or point["timestamp"] == T + fields["value"], "the device's timestamp"
                found.add(("sparkplug", fields["value"]))
            elif topic == "line/press":
                assert fields["state"] == "run"
                found.add(("json", fields["count"]))
            else:
                found.add(("text", int(fields["payload"][6])))
        return found

    line = [program, "--config", "ours.conf", "--config", "printed.conf"]
    check_outage(gateway, line, tmp_path / "telegraf.log", received)


def test_node_red_receives_all_messages_across_an_outage(gateway: Installed, tmp_path: Path) -> None:
    require(missing=install_npm("node-red"))
    node_red = NodeRed(tmp_path, add(gateway, "node-red"))
    nodes, output = node_red.nodes, node_red.output
    assert [(one["usetls"], one["port"]) for one in nodes if "usetls" in one] == [(True, str(gateway.tls_port))]

    def received() -> Values:
        found = set()
        for row in rows(output):
            payload = row["payload"]
            if row["topic"] == "uns/g/e/_/Oven/Temp":
                found.add(("sparkplug", payload["value"]))
            else:
                found.add(("json", payload["count"]) if row["topic"] == "line/press" else ("text", int(payload[6])))
        return found

    check_outage(gateway, node_red.command, node_red.log, received, node_red.deploy)
