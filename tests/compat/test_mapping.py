"""A rollback opens a store with mappings, and the next upgrade maps what was left."""

import json
import time
from pathlib import Path

import pytest

from sparkplug.payload import decode
from tests.compat.release import Gateway, configure
from tests.support.mqtt.wire import Wire
from tests.support.process.harness import gateway_root
from tests.support.process.waiting import wait_for

MAPPING = '[{name="m", topic="line/+", group="g", node="n", metric="x", silence="never"}]'


@pytest.mark.parametrize("version", ["0.2.0"])
def test_mapped_values_survive_a_rollback_and_a_second_upgrade(released: Path, tmp_path: Path) -> None:
    folder = configure(tmp_path / "site")
    spans: dict[int, tuple[float, float]] = {}
    times: dict[int, set[int]] = {}

    def current() -> Gateway:
        gateway = Gateway(gateway_root(), folder)
        gateway.broker.settings |= {"mapping": MAPPING, "store.format": "compatible"}
        return gateway

    def publish(gateway: Gateway, value: int) -> None:
        with Wire.connect(gateway.broker.port) as plc:
            before = time.time_ns() / 1e6
            plc.publish_done("line/a", b"%d" % value)
            spans[value] = (before - 60, time.time_ns() / 1e6 + 60)

    def collect(gateway: Gateway, last: int) -> None:
        with Wire.connect(gateway.broker.port, "collector", clean=False, timeout=60) as wire:
            if not wire.connack["present"]:
                wire.subscribe("spBv1.0/#", qos=1)
                publish(gateway, last)
            while last not in times:
                (packet,) = wire.take(1)
                for metric in decode(packet["payload"]).metrics if "CMD" not in packet["topic"] else ():
                    if metric.name == "x":
                        times.setdefault(metric.value, set()).add(metric.timestamp)

    with current() as new:
        collect(new, 1)
        publish(new, 2)
        wait_for(lambda: new.control(cmd="status")["result"]["mapping"]["mapped"] >= 2)
        publish(new, 3)  # its commit has the mapped 2; it may stay unmapped itself
    with Gateway(released, folder) as old:
        collect(old, 2)
    with current() as new:
        publish(new, 4)
        collect(new, 4)
        assert new.control(cmd="status")["result"]["mapping"]["dead_letters"] == 0
    assert {value: len(found) for value, found in times.items()} == dict.fromkeys(spans, 1), times
    assert [value for value, (low, high) in spans.items() if not low <= min(times[value]) <= high] == []


@pytest.mark.parametrize("version", ["0.4.0"])
@pytest.mark.parametrize("end", ["stop", "crash while a rollback is expected"])
def test_new_field_of_a_large_device_survives_a_rollback(released: Path, tmp_path: Path, end: str) -> None:
    folder = configure(tmp_path / "site")
    settings = {"mapping": '[{name="m", topic="line/+", group="g", node="n", device="{2}", silence="never"}]'}
    if end != "stop":
        settings["store.format"] = "compatible"
    new, old = Gateway(gateway_root(), folder), Gateway(released, folder)
    new.broker.settings |= settings
    old.broker.settings |= settings
    with new, Wire.connect(new.broker.port, "collector", clean=False) as wire:
        wire.subscribe("spBv1.0/g/DBIRTH/#", qos=1)
        with Wire.connect(new.broker.port) as plc:
            plc.publish_done("line/a", json.dumps({f"x{number}": number for number in range(200)}).encode())
            plc.publish_done("line/a", b'{"added": 7}')
        wait_for(lambda: new.control(cmd="status")["result"]["mapping"]["mapped"] >= 2)
        if end == "stop":
            assert new.broker.sigterm() == 0
        else:
            with Wire.connect(new.broker.port) as other:
                other.publish_done("other", b"its commit has the mapped messages", qos=1, retain=True)
    with old, Wire.connect(old.broker.port, "collector", clean=False, timeout=60) as wire:
        values = {}
        while "added" not in values:
            values = {metric.name: metric.value for metric in decode(wire.take(1)[0]["payload"]).metrics}
    assert (values["added"], len(values)) == (7, 201)
