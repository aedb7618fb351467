"""Probe a node, upgrade its QoS and verify the result from another machine, with real client libraries
as edge nodes.
"""

import contextlib
import json
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from gateway.manage.commission import profiles
from sparkplug.payload import decode
from tests.support.mqtt.wire import Wire
from tests.support.peers.required import require
from tests.support.process.command import Forebay
from tests.support.process.managed_gateway import PASSWORD, Managed
from tests.support.process.waiting import wait_for
from tests.system import peers
from tests.system.sparkplug.device_processes import SYSTEM_TESTS, environment, online

NODE = "plant/press"
PROBE = "--yes --json --step acknowledge --step outage --reconnect 60 --settle 5 --outage 3".split()


@pytest.fixture
def port(gateway: Managed, forebay: Forebay) -> int:
    assert forebay("--gateway", "gw", "config", "set", "allow_anonymous=true").code == 0
    return gateway.broker.port


@contextlib.contextmanager
def device(gateway: Managed, *line: object, env: dict[str, str] | None = None) -> Iterator[None]:
    log = Path("device.log")
    with log.open("wb") as out:
        process = subprocess.Popen(list(map(str, line)), stdout=out, stderr=out, env=env or environment())
    try:
        wait_for(lambda: NODE in online(gateway.broker), log.read_text)
        yield
    finally:
        process.kill()
        process.wait()


def remote(forebay: Forebay, *words: str, code: int = 0) -> Any:
    result = forebay("--gateway", "gw", "sparkplug", *words, NODE)
    assert result.code == code, result
    return json.loads(result.out)


def level(forebay: Forebay) -> tuple[str, str, str]:
    (row,) = remote(forebay, "ladder", "--json")
    return row["step"], row["verdict"], row["source"]


def counts_around(port: int, absence: contextlib.AbstractContextManager[object]) -> list[int]:
    """Return the counter values that a collector receives before, during and after its own disconnection."""
    counts: list[int] = []

    def read(more: int) -> None:
        with Wire.connect(port, "collector", clean=False, timeout=60) as collector:
            collector.subscribe("spBv1.0/plant/NDATA/press", qos=1)
            since = time.time_ns() // 1_000_000
            while more:
                data = decode(collector.take(1)[0]["payload"])
                assert isinstance(data.metrics[0].value, int) and data.timestamp
                counts.append(data.metrics[0].value)
                more -= data.timestamp > since

    read(3)
    with absence:
        time.sleep(1)
    read(20)
    return sorted(set(counts))


def is_complete(counts: list[int]) -> bool:
    return len(counts) > 25 and counts == list(range(counts[0], counts[-1] + 1))


def test_paho_device_gets_a_qos_upgrade_and_loses_no_data_in_a_gateway_crash(
    gateway: Managed, forebay: Forebay, port: int
) -> None:
    @contextlib.contextmanager
    def crash() -> Iterator[None]:
        gateway.broker.kill9()
        yield
        gateway.broker.start()

    with device(
        gateway,
        sys.executable,
        SYSTEM_TESTS / "clients/spb_device.py",
        "switchable",
        port,
        "plant",
        "press",
        100,
        2,
        "",
    ):
        assert remote(forebay, "probe", *PROBE)["verdict"] == "qos0_lossy"
        assert level(forebay) == ("ingest", "qos0_lossy", "probe")
        assert remote(forebay, "upgrade", "--yes", "--json")["done"]
        assert level(forebay)[0] == "ingest"  # a QoS 1 header proves nothing
        assert remote(forebay, "probe", *PROBE)["verdict"] == "qos1_ram"
        assert level(forebay) == ("device", "qos1_ram", "probe")
        assert is_complete(counts_around(port, crash()))


def test_sparkplug_client_ignores_a_qos_upgrade_and_the_gateway_stores_its_data(
    gateway: Managed, forebay: Forebay, port: int
) -> None:
    require(missing=peers.missing(peers.PEERS[3]))
    add = ("--gateway", "gw", "user", "add", "press", "--role", "device", "--password-file", "-")
    assert forebay(*add, stdin=PASSWORD.encode()).code == 0
    script = SYSTEM_TESTS / "clients/counting_client.mjs"
    with device(gateway, "node", script, port, "plant", "press", 100, 2, "press", PASSWORD):
        result = remote(forebay, "probe", *PROBE)
        assert result["findings"]["outage"]["before_birth"] > 0
        assert (
            result["verdict"] == profiles.load()[0]["cirruslink-sparkplug-client"].evidence.verdict == "qos0_native_sf"
        )
        upgrade = remote(forebay, "upgrade", "--yes", "--json", code=1)
        assert "still arrived at QoS 0" in upgrade["why"]
        assert level(forebay) == ("native", "qos0_native_sf", "probe")
        assert is_complete(counts_around(port, contextlib.nullcontext()))


def test_probe_of_mqtt_spb_wrapper_at_qos_1_matches_its_device_profile(
    gateway: Managed, forebay: Forebay, port: int
) -> None:
    require(missing=peers.missing(peers.PEERS[1]))
    env = {**os.environ, "PYTHONPATH": str(peers.ROOT / "build/peers/tahu")}
    with device(
        gateway, sys.executable, SYSTEM_TESTS / "clients/counting_wrapper.py", port, "plant", "press", 100, env=env
    ):
        verdict = remote(forebay, "probe", *PROBE)["verdict"]
    assert verdict == profiles.load()[0]["javierfernandez-mqtt-spb-wrapper"].upgrade.verdict == "qos1_no_retry"


def test_the_simulator_is_upgraded_to_qos_1_without_any_choice(gateway: Managed, forebay: Forebay, port: int) -> None:
    node, simulate = "Simulation/node-1", ["sparkplug", "simulate", "--host", "127.0.0.1", "--port", str(port)]

    def data_qos() -> int | None:
        rows = json.loads(forebay("--gateway", "gw", "sparkplug", "ladder", "--json").out)
        return rows[0]["data_qos"] if rows else None

    with subprocess.Popen([sys.executable, "-m", "gateway", *simulate], env=environment()) as process:
        try:
            wait_for(lambda: data_qos() == 0)
            assert forebay("--gateway", "gw", "sparkplug", "upgrade", node, "--yes").code == 0
            wait_for(lambda: data_qos() == 1)
        finally:
            process.kill()
