"""To its clients, the other box is the same gateway."""

import pytest

from tests.image.pair.cards import PASSWORD
from tests.image.pair.clients import SparkplugHost, SparkplugNode
from tests.image.pair.network import SERVERS
from tests.image.pair.progress import now_ms, wait_until
from tests.support.peers.plc import NodeOpcua

pytestmark = pytest.mark.timeout(3600)


@pytest.fixture
def press(plant, tmp_path):
    """An OPC UA server that the gateway reads."""
    with NodeOpcua(tmp_path / "press", count=1, period_ms=1000, host="0.0.0.0") as server:
        address = f"opc.tcp://{SERVERS}:{server.port}"
        added = plant.cli(f"input add press {address} --timeout 60 --folder Line --trust {server.fingerprint()}")
        assert added.returncode == 0, added
        yield server
        plant.api.call("DELETE", "/inputs", name="press")


@pytest.fixture
def host(plant):
    added = plant.api.call("POST", "/collectors", product="ignition", name="scada", topics=["spBv1.0/#"])
    with SparkplugHost(plant.network.sides["a"], "scada", added["password"]) as client:
        yield client
    plant.api.call("DELETE", "/collectors", name="scada")


def expect_new_rows(historian, press):
    since = now_ms()

    def rows():
        return [(row.time_ms, row.value) for row in historian.rows() if row.source == "inputs/press"]

    wait_until("new OPC UA values are rows", lambda: any(at > since for at, _ in rows()))
    stored = [(at, value) for at, value in rows() if value is not None]
    assert len(stored) == len(set(stored))
    assert set(stored) <= set(press.steps().items())


def expect_live_node(host, node):
    since = now_ms()

    def is_live():
        return any(value.timestamp > since for value in host.view.live_data)

    wait_until("the Sparkplug host has live data", is_live, explain=lambda: (host.error, node.error))
    expected = set(node.acknowledged)
    what = f"the Sparkplug host has all {len(expected)} values"
    wait_until(what, lambda: expected <= host.received, explain=lambda: expected - host.received)


def test_2_clients_continue_after_a_switch_and_a_takeover(plant, press, host):
    def expect_all_to_work():
        device.expect_service()
        collector.expect_acknowledged(device)
        expect_live_node(host, node)
        expect_new_rows(plant.historian, press)

    first, second = plant.active(), plant.standby()
    plant.api.call("POST", "/users", name="newcomer", password=PASSWORD, role="device")
    with (
        plant.collector("clients") as collector,
        plant.device("clients/new", user="newcomer") as device,
        SparkplugNode(plant.network.sides["b"], "node") as node,
    ):
        expect_all_to_work()
        switched = plant.cli("pair switch")
        assert switched.returncode == 0, switched
        wait_until("the other box serves", lambda: plant.serving() == [second])
        expect_all_to_work()
        plant.expect_protected()
        second.power_off()
        second.detach()  # it boots meanwhile, but cannot help
        second.power_on()
        device.expect_service()
        second.attach()
        expect_all_to_work()
    assert plant.api.call("GET", "/pair")["this"]["box"] == first.letter
    plant.historian.expect_acknowledged(device)
    plant.expect_protected()
