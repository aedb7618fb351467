"""With default settings, real hosts behind a default mosquitto get a whole backlog and end with the current values.

FOREBAY_HOST_VALUES sets the backlog's size; ``make campaign NAME=sparkplug-model`` uses 30,000.
"""

import asyncio
import json
import os
import subprocess
import sys

import pytest

from sparkplug.sparkplug_b_pb2 import Payload as Pb
from tests.support.mqtt.wire import Wire
from tests.support.peers import tahu
from tests.support.peers.required import require
from tests.support.peers.tahu import Tahu
from tests.support.process.harness import Broker, Mosquitto
from tests.support.process.waiting import until
from tests.support.sparkplug.checking_relay import utc_ms
from tests.support.sparkplug.replay_rig import Source, control
from tests.system import peers

VALUES = int(os.environ.get("FOREBAY_HOST_VALUES", "2000"))


class Pysparkplug(Tahu):
    async def start(self):
        program = peers.HERE / "clients/sparkplug_pysparkplug_host.py"
        environment = {**os.environ, "PYTHONPATH": str(peers.ROOT / "build/peers/pysparkplug")}
        with self._log.open("ab") as log:
            process = await asyncio.create_subprocess_exec(
                sys.executable, program, *self._arguments[1:], stdout=subprocess.PIPE, stderr=log, env=environment
            )
        self._running = process, asyncio.create_task(self._read(process))
        return self


@pytest.mark.timeout(600)
@pytest.mark.parametrize(("driver", "keys"), [(Tahu, {}), (Pysparkplug, {}), (Tahu, {"keep_timestamps": True})])
async def test_host_receives_the_backlog_the_offline_periods_and_the_current_values(tmp_path, driver, keys):
    why = tahu.missing() if driver is Tahu else peers.missing(peers.PEERS[0])
    require("mosquitto", missing=why)
    with Mosquitto(tmp_path / "central") as central:
        row = {"name": "wan", "addresses": [f"mqtt://127.0.0.1:{central.port}"]}
        uplinks = json.dumps([{**row, "sparkplug": {"primary_host": "scada", **keys}}])
        with (
            Broker(tmp_path / "gateway", {"uplink": uplinks}) as gateway,
            Wire.connect(gateway.port, keepalive=0) as wire,
        ):
            source = Source("n", wire.publish, utc_ms)
            source.layout["plc"]["text"] = 4
            source.datatypes["text"] = 12
            source.births()
            source.death("plc")
            source.birth("plc")
            for _ in range(VALUES):
                source.send("DATA", "plc", [source.metric("plc", "a"), text()])
            wire.ping()
            await until(lambda: control(gateway, "status")["replays"][0]["backlog"] > VALUES, timeout_s=120)
            host = await driver(tmp_path / "host.log", "HostDriver", central.port, "scada").start()
            try:
                await until(lambda: len(host.events) > 100)
                source.data()  # changes once, during the catch-up
                await until(lambda: control(gateway, "status")["replays"][0]["backlog"] == 0, timeout_s=300)
                made = {(f"g/{one.source}", *one[1:]) for one in source.made if one.name != "text"}
                current = {(f"g/{key[0]}", key[1]): one.value for key, one in source.latest.items() if key[1] != "text"}
                await until(lambda: current.items() <= {one[1:3]: one.value for one in host.events}.items())
                assert len(made - {one[1:5] for one in host.events}) == 0
                nulls = [one for one in host.of("data") if one.value is None]
                assert [(one.name, one.historical) for one in nulls] == [("a", True), ("b", True), ("text", True)]
                if VALUES >= 1000:
                    await until(lambda: [one for one in host.of("data") if one.name == "Node Control/Rebirth"])
                assert not host.of("command")
            finally:
                await host.kill()


def text():
    return Pb.Metric(alias=4, timestamp=utc_ms(), string_value="x" * 500)
