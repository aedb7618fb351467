"""With default settings, Eclipse Tahu gets every value of a QoS 1 Paho device, and live values during a resend.

FOREBAY_HOST_VALUES sets the size of the resend; ``make campaign NAME=sparkplug-model`` uses 30,000.
"""

import asyncio
import contextlib
import json
import os
import subprocess
import sys

import pytest

from tests.support.mqtt.wire import Wire
from tests.support.peers import tahu
from tests.support.peers.required import require
from tests.support.peers.tahu import Tahu
from tests.support.process.harness import Broker, Mosquitto, beside_env
from tests.support.process.waiting import until
from tests.support.sparkplug.checking_relay import utc_ms
from tests.support.sparkplug.replay_rig import Source, control
from tests.support.uplink.wan import Wan
from tests.system import peers

VALUES = int(os.environ.get("FOREBAY_HOST_VALUES", "2000"))
FAULTS = 20


@contextlib.asynccontextmanager
async def plant(folder, **settings):
    require("mosquitto", missing=tahu.missing())
    with Mosquitto(folder / "central") as central:
        row = {"name": "wan", "addresses": [f"mqtt://127.0.0.1:{central.port}"], "sparkplug": {"primary_host": "scada"}}
        host = await Tahu(folder / "host.log", "HostDriver", central.port, "scada").start()
        try:
            with Broker(folder / "gateway", {"uplink": json.dumps([row]), **settings}) as gateway:
                await until(lambda: replay(gateway)["state"] == "live", timeout_s=120)
                yield gateway, host
        finally:
            await host.kill()


def replay(gateway):
    return control(gateway, "status")["replays"][0]


@pytest.mark.timeout(600)
async def test_paho_device_at_qos_1_loses_nothing_when_its_link_fails(tmp_path):
    async with plant(tmp_path) as (gateway, host), Wan(gateway.port) as link:
        arguments = ["paho1", link.port, "Plant", "press", 20, 60, ""]
        device = await asyncio.create_subprocess_exec(
            sys.executable,
            peers.HERE / "clients/spb_device.py",
            *map(str, arguments),
            stdout=subprocess.PIPE,
            env=beside_env(),
        )

        def got():
            return {one.value for one in host.of("birth", "data") if one.name == "Counter"} - {None, 0}

        try:
            await device.stdout.readline()
            await until(got)
            refused = replay(gateway)["refused"]  # a value from before its first birth ever
            for _ in range(FAULTS):
                link.fail()
                await asyncio.sleep(0.25)  # the device retries once in vain, and queues its values meanwhile
                link.mend()
                await device.stdout.readline()
                await asyncio.sleep(0.05)
            since = len(host.events)
            await until(
                lambda: any(one.name == "Counter" and not one.historical for one in host.of("data", since=since))
            )
            made = set(range(min(got()), max(got())))
            with contextlib.suppress(TimeoutError):
                await until(lambda: made <= got() or replay(gateway)["refused"] > refused)
            assert (sorted(made - got()), replay(gateway)["refused"]) == ([], refused)
            assert len(made) > 10 * FAULTS
        finally:
            device.kill()
            await device.wait()


@pytest.mark.timeout(600)
async def test_live_values_stay_live_during_a_resend(tmp_path, record_property):
    async with plant(tmp_path, **{"application_log.keep_bytes": "100MiB"}) as (gateway, host):
        with Wire.connect(gateway.port, keepalive=0) as wire:
            source = Source("n", wire.publish, utc_ms)
            source.births()
            for _ in range(VALUES // 200):
                source.data(times=200)
                await until(lambda: any(one.value == source.made[-1].value for one in host.events[-400:]))
            await until(lambda: replay(gateway)["nodes_live"] == 1 and replay(gateway)["backlog"] == 0)
            old, since, delays = {one.value for one in source.made}, len(host.events), []
            period = {"since": "2020-01-01T00:00:00Z", "until": "now"}
            control(gateway, "resend", destination="wan", **period)
            async with asyncio.timeout(300):
                while not old <= {one.value for one in host.of("data", since=since) if one.historical}:
                    mark = len(host.events)
                    source.data()
                    new = source.made[-1]
                    await until(lambda: any(one.value == new.value for one in host.events[mark:]))  # noqa: B023
                    delays.append(utc_ms() - new.timestamp)
                    assert not next(one for one in host.events[mark:] if one.value == new.value).historical
                    await asyncio.sleep(0.05)
            record_property("longest_delay_ms", max(delays))
            assert not host.of("birth", "command", since=since)
            if "FOREBAY_HOST_VALUES" in os.environ:  # a loaded machine says nothing about delays
                assert max(delays) < 2000
