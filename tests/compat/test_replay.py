"""A store that a Sparkplug replay has used opens in the release, and the replay continues afterwards."""

from pathlib import Path

from tests.harness import Broker
from tests.page import wait_for
from tests.replay_rig import Source, StrictHost, control
from tests.sparkplug_relay import utc_ms
from tests.wire import Wire
from tests.wire_format import PUBLISH, Will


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
