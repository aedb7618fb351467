"""Check the same delivery guarantee for every kind of remote broker, counted at the receiver.

A backlog of 5,000 messages, 10 of them unacceptable, is sent through random link cuts. The other 4,990 must arrive in
order (ignoring duplicates), and exactly those 10 must be in the dead-letter queue.
"""

import json
import random
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from gateway.broker.store.admin.queue_reader import waiting
from gateway.broker_access.control_client import ask
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.peers.engines import NatsServer, nats_binary
from tests.support.peers.required import require
from tests.support.process.harness import Broker, Mosquitto, free_port
from tests.support.process.waiting import wait_for
from tests.support.uplink.cloud_mock import SERVICES, CloudMock
from tests.system.relay import Relay

COUNT, BAD, CUTS = 5000, 10, 6
BATCH = 20
PATIENCE_S = 120.0
REAL = ("mosquitto", "forebay", "nats")
ONLY_V3 = ("nats", "azure-iot-hub")


class Remote(NamedTuple):
    port: int
    payloads: list[bytes]  # as they arrive
    unacceptable: list[tuple[str, int]]  # topics and payload sizes
    keys: dict[str, object]  # of the uplink
    prefix: str = ""


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as made:
        yield made


def subscriber(stack: ExitStack, port: int, qos: int) -> list[bytes]:
    payloads: list[bytes] = []
    wire = stack.enter_context(Wire.connect(port, "receiver", keepalive=0))
    wire.subscribe("line/#", qos=qos)

    def read() -> None:
        with suppress(OSError):
            while (packet := wire.read_packet(10 * PATIENCE_S)) is not None:
                if packet.type == mqtt.PUBLISH:
                    payloads.append(packet["payload"])
                    if packet["qos"]:
                        wire.puback(packet["pid"])

    threading.Thread(target=read, daemon=True).start()
    return payloads


def start_remote(stack: ExitStack, folder: Path, name: str, version: str) -> Remote:
    if name == "mosquitto":  # with 3.1.1, it acknowledges and discards what exceeds message_size_limit
        limit = "message_size_limit" if version == "5" else "max_packet_size"
        port = stack.enter_context(Mosquitto(folder, {limit: 10_000})).port
        return Remote(port, subscriber(stack, port, 1), [("line/a", 20_000), ("line/a\r", 0)], {})
    if name == "forebay":
        limits = {"mqtt.max_packet_size": 10_000, "mqtt.max_topic_levels": 8}
        # The receiver has a clean session, whose queue would otherwise overflow when it reads slowly.
        port = stack.enter_context(Broker(folder, limits | {"mqtt.max_mqueue_len": "unlimited"})).port
        return Remote(port, subscriber(stack, port, 1), [("line/a", 20_000), ("line" + "/a" * 9, 0)], {})
    if name == "nats":
        if not nats_binary()[0]:
            require(missing=nats_binary()[1])
        port = free_port()
        stack.enter_context(NatsServer(folder, sync="", lines=f'mqtt {{ listen: "127.0.0.1:{port}" }}'))
        wait_for(
            lambda: "Listening for MQTT" in (folder.parent / f"{folder.name}.log").read_text(), "no MQTT", PATIENCE_S
        )
        return Remote(port, subscriber(stack, port, 0), [("line/a b", 0)], {})
    service = SERVICES[name]
    mock = stack.enter_context(CloudMock(service))
    stack.callback(lambda: mock.violations and pytest.fail(f"the preset broke a documented limit: {mock.violations}"))
    unacceptable = [("line/forbidden", 0)]
    if name.startswith(("aws", "azure")):
        unacceptable.append(("line/a", service.payload + 1))
    if service.levels < 100:
        unacceptable.append(("line" + "/a" * service.levels, 0))
    # The preset's rate has a test of its own: here it would take a minute.
    keys = {"preset": name, "client_id": "device", "max_rate": "unlimited", "max_bytes_per_s": "unlimited"}
    return Remote(mock.port, mock.payloads, unacceptable, dict(keys), service.prefix.decode())


def paused_gateway(stack: ExitStack, folder: Path, port: int, rule: dict[str, object], **keys: object) -> Broker:
    row = {"name": "up", "addresses": [f"mqtt://127.0.0.1:{port}"], "rules": [rule], **keys}
    gateway = stack.enter_context(Broker(folder, {"uplink": json.dumps([row]), "durability": "os"}))
    command(gateway, "uplink_pause")
    return gateway


def command(gateway: Broker, name: str) -> Any:
    return ask(gateway.data_dir / "control.sock", {"cmd": name, "name": "up"})


def publish_all(gateway: Broker, messages: list[tuple[str, bytes]], qos: int) -> None:
    with Wire.connect(gateway.port, "plc", timeout=PATIENCE_S) as wire:
        for at in range(0, len(messages), BATCH):
            pids = [wire.publish(topic, payload, qos) for topic, payload in messages[at : at + BATCH]]
            for pid in pids:
                wire.expect(mqtt.PUBACK if qos == 1 else mqtt.PUBREC, pid=pid)
            for pid in pids if qos == 2 else ():
                wire.pubrel(pid)
            for pid in pids if qos == 2 else ():
                wire.expect(mqtt.PUBCOMP, pid=pid)


@pytest.mark.parametrize("name", [*REAL, *SERVICES])
def test_backlog_arrives_in_order_and_only_poison_messages_are_dead_lettered(tmp_path: Path, name: str) -> None:
    """The versions and QoS levels run side by side, since each mostly waits for reconnects."""

    def run(version: str, qos: int) -> None:
        folder = tmp_path / f"{version}-{qos}"
        folder.mkdir()
        try:
            with ExitStack() as stack:
                check_contract(stack, folder, name, version, qos)
        except BaseException as e:
            e.add_note(f"with MQTT {version} at QoS {qos}")
            raise

    versions = ("3.1.1",) if name in ONLY_V3 else ("3.1.1", "5")
    with ThreadPoolExecutor(4) as pool:
        for future in [pool.submit(run, version, qos) for version in versions for qos in (1, 2)]:
            future.result()


def cut_a_connect(relay: Relay) -> None:
    """Cut the connection, then cut the next connection before its CONNACK."""
    relay.freeze(True)
    relay.passed()  # returns once the relay is frozen
    dials = relay.dials
    relay.cut()
    wait_for(lambda: relay.dials > dials, "no reconnect", PATIENCE_S)
    relay.cut()
    relay.freeze(False)


def check_contract(stack: ExitStack, tmp_path: Path, name: str, version: str, qos: int) -> None:
    rng = random.Random(f"{name} {version} {qos}")
    remote = start_remote(stack, tmp_path / "remote", name, version)
    relay = stack.enter_context(Relay("127.0.0.1", remote.port))
    rule = {"direction": "out", "filter": "line/#", "qos": qos, "remote_prefix": remote.prefix}
    gateway = paused_gateway(stack, tmp_path / "gateway", relay.port, rule, version=version, **remote.keys)
    messages = [("line/a", b"%d" % number) for number in range(COUNT)]
    tail = [COUNT - 2, COUNT - 1] if (name, version) == ("forebay", "5") else []  # no accepted message follows these
    bad = sorted(rng.sample(range(COUNT - 2), BAD - len(tail))) + tail
    for at, number in enumerate(bad):
        topic, size = remote.unacceptable[at % len(remote.unacceptable)]
        messages[number] = topic, (b"%d" % number).ljust(size)
    publish_all(gateway, messages, qos)

    command(gateway, "uplink_resume")
    for cut, arrived in enumerate(sorted(rng.sample(range(1, COUNT - 500), CUTS))):
        deadline = time.monotonic() + PATIENCE_S
        while len(remote.payloads) < arrived and time.monotonic() < deadline:
            time.sleep(0.002)
        if cut == CUTS // 2:
            cut_a_connect(relay)
        else:
            relay.cut()
        assert len(remote.payloads) >= arrived, command(gateway, "uplinks")

    def drained() -> bool:
        (row,) = command(gateway, "uplinks")
        return not row["queue_messages"] and not row["inflight"] and len(set(remote.payloads)) >= COUNT - BAD

    wait_for(drained, "the backlog does not drain", PATIENCE_S)
    numbers = [int(payload) for payload in remote.payloads]
    assert list(dict.fromkeys(numbers)) == [number for number in range(COUNT) if number not in bad]
    if qos == 2 and (name not in SERVICES or SERVICES[name].qos == 2):
        assert (len(numbers), command(gateway, "uplinks")[0]["possible_duplicates"]) == (COUNT - BAD, 0)
    dead = [one.message for one in waiting(gateway.data_dir / "forebay.db", "$dead/up")]
    assert sorted((m.topic.decode(), m.payload) for m in dead) == sorted(messages[number] for number in bad)


def test_cloud_preset_keeps_live_messages_below_the_rate_limit_of_the_service(stack: ExitStack, tmp_path: Path) -> None:
    mock = stack.enter_context(CloudMock(SERVICES["aws-iot"], rate=100))
    gateway = paused_gateway(
        stack, tmp_path / "gateway", mock.port, {"direction": "out", "filter": "#"}, preset="aws-iot"
    )
    command(gateway, "uplink_resume")
    wait_for(lambda: command(gateway, "uplinks")[0]["state"] == "connected", "no connection", PATIENCE_S)
    started = time.monotonic()
    publish_all(gateway, [("line/a", b"%d" % number) for number in range(240)], 1)
    wait_for(lambda: len(set(mock.payloads)) == 240, "not all arrive", PATIENCE_S)
    assert time.monotonic() - started > 2.4
