"""The released version can open a store that a Sparkplug replay has used, and the replay continues afterwards."""

from pathlib import Path

from gateway.broker.net.control_client import ask
from tests.support.mqtt.wire import Wire
from tests.support.mqtt.wire_format import PUBLISH, SESSION_EXPIRY, USER_PROPERTY, Will
from tests.support.process.harness import Broker
from tests.support.process.waiting import wait_for
from tests.support.sparkplug.checking_relay import utc_ms
from tests.support.sparkplug.replay_rig import Source, StrictHost, control
from tests.support.sparkplug.spb_bytes import metric, nbirth


def test_the_backlog_of_a_primary_host_survives_a_rollback(released: Path, tmp_path: Path) -> None:
    current = Broker(tmp_path / "data", {"primary_host.id": "scada", "store.format": "compatible"})  # as on trial
    with current, Wire.connect(current.port, "n") as node:
        source = Source("n", node.publish, utc_ms)
        source.births()
        source.data(times=50)
        node.ping()
        wait_for(lambda: control(current, "status")["replays"][0]["backlog"], "the replay reads the messages")
        assert current.sigterm() == 0
    with Broker(tmp_path / "data", root=released) as old:
        Wire.connect(old.port).close()
        assert control(old, "status")["queue"]["messages"] == 52
        assert old.sigterm() == 0
    state, host = b'{"online":%s,"timestamp":1}', StrictHost()
    with current, Wire.connect(current.port, will=Will("spBv1.0/STATE/scada", state % b"false", 1, True)) as wire:
        wire.subscribe("spBv1.0/g/#")
        wire.publish("spBv1.0/STATE/scada", state % b"true", retain=True)
        while host.got != set(source.made):
            packet = wire.expect(PUBLISH)
            host.take(packet["topic"], packet["payload"])


def test_a_collector_gets_a_late_message_unchanged_after_a_rollback(released: Path, tmp_path: Path) -> None:
    current = Broker(tmp_path / "data", {"primary_host.id": "scada", "store.format": "compatible"})
    expiry = [(SESSION_EXPIRY, 3600)]
    with current:
        with Wire.connect(current.port, "collector", 5, False, props=expiry) as collector:
            collector.subscribe("spBv1.0/g/DDATA/#", qos=1)
        with Wire.connect(current.port, "n") as node:
            source = Source("n", node.publish, utc_ms)
            source.data()  # late, since it has no birth
            node.ping()
        assert current.sigterm() == 0
    with Broker(tmp_path / "data", root=released) as old, Wire.connect(old.port, "collector", 5, False) as collector:
        properties = dict(value for id, value in collector.expect(PUBLISH).props if id == USER_PROPERTY)
    assert properties.pop("forebay-late") == "1"
    assert properties.keys() == {"forebay-id", "forebay-received", "forebay-clock", "forebay-qos"}


def test_the_facts_of_an_upgraded_node_survive_a_rollback(released: Path, tmp_path: Path) -> None:
    current = Broker(tmp_path / "data", {"store.format": "compatible"})
    with current, Wire.connect(current.port, "n") as node:
        node.subscribe("spBv1.0/g/NCMD/n")
        node.publish("spBv1.0/g/NBIRTH/n", nbirth(0, 0, utc_ms(), metric("Node Control/QoS", 0)), qos=0)
        node.ping()
        command = {"metric": "Node Control/QoS", "datatype": "Int64", "value": 1}
        ask(current.data_dir / "control.sock", {"cmd": "sparkplug_write", "node": "g/n", **command})
        assert current.sigterm() == 0
    with Broker(tmp_path / "data", root=released) as old:
        (row,) = control(old, "sparkplug_nodes")
        assert (row["node"], row["connects"], "invalid" in old.log()) == ("g/n", 1, False)
        assert old.sigterm() == 0
    with current:
        assert control(current, "sparkplug_nodes")[0]["connects"] == 1
