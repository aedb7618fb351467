"""Mappings in a running gateway, checked at a collector and at Eclipse Tahu's host application."""

import asyncio
import json
import time

import pytest

from gateway.broker_access.control_client import open_tunnel
from gateway.client import Client, Subscription
from gateway.common.base.identity import MONITOR_PREFIX
from gateway.common.system.clock import ntp_synchronised
from sparkplug.check.checker import Checker
from sparkplug.check.verdicts import Outcome
from sparkplug.payload import decode
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.peers import tahu
from tests.support.peers.required import require
from tests.support.process.harness import Broker, Mosquitto
from tests.support.process.waiting import until, wait_for
from tests.support.sparkplug.checking_relay import utc_ms
from tests.support.sparkplug.replay_rig import control, rebirth_request
from tests.support.sparkplug.spb_bytes import data, metric, nbirth, ndeath
from tests.support.uplink.wan import Wan
from tests.unit.gateway.cli.conftest import forebay as forebay

ROW = '{name="m", topic="line/+/data", group="g", node="n", device="{2}", silence="never"}'
DEAD = "$dead/$sparkplug/mapping"


def collector(broker):
    return Wire.connect(broker.port, "collector", clean=False, timeout=60)


def read(wire, count):
    """Return the next messages other than commands, as topics and {name: value}."""
    found = []
    while len(found) < count:
        (packet,) = wire.take(1)
        if "CMD/" not in packet["topic"]:
            metrics = decode(packet["payload"]).metrics
            values = {one.name: one.value for one in metrics if one.name != "Node Control/Rebirth"}
            found.append((packet["topic"].removeprefix("spBv1.0/g/"), values))
    return found


def wait_status(broker, holds):
    seen = []

    def is_reached():
        seen.append(control(broker, "status")["mapping"])
        return holds(seen[-1])

    wait_for(is_reached, lambda: seen[-1])
    return seen[-1]


def test_commands_manage_a_mapping_whose_dead_letters_can_be_requeued(tmp_path, forebay):
    config = tmp_path / "forebay.toml"
    config.write_text(f'data_dir = "{tmp_path / "data"}"\n')
    at = ("--config", str(config))
    add = ("mapping", "add", "m", "-t", "line/+/data", "--group", "g", "--node", "n", "--device", "{2}", *at)
    with Broker(tmp_path / "data", arguments=at) as broker, collector(broker) as wire, Wire.connect(broker.port) as plc:
        wire.subscribe("spBv1.0/#", qos=1)
        assert forebay(*add, "--max-metrics", "1").code == 0
        assert "already exists" in forebay(*add).err
        tried = forebay("mapping", "test", "line/a/data", '{"x": 1, "y": 2}', *at)
        assert (tried.code, "Double" in tried.out, "max_metrics" in tried.out) == (1, True, True)
        before = utc_ms()
        plc.publish("line/a/data", b'{"x": 1}')  # QoS 0
        plc.publish("line/a/data", b'{"y": 2}')
        assert read(wire, 2) == [("NBIRTH/n", {"bdSeq": 0}), ("DBIRTH/n/a", {"x": 1})]
        wait_status(broker, lambda status: status["dead_letters"] == 1)
        after = utc_ms()
        assert "max_metrics = 1" in forebay("mapping", "list", *at).out
        assert "1 refused messages" in forebay("status", *at).out
        assert forebay("collector", "add", "ignition", "scada", "-t", "spBv1.0/other/#", *at).code == 0
        assert read(wire, 2) == [("NBIRTH/n", {"bdSeq": 0}), ("DBIRTH/n/a", {"x": 1})]  # a new replay requests it
        report = json.loads(forebay("doctor", "--json", *at).out)
        assert "$sparkplug/mapping" in [flow["collector"] for flow in report["flows"]]
        assert "mapping_dead_letters" in [one["code"] for one in report["findings"]]
        (qos0,) = [one for one in report["findings"] if one["code"] == "publish_qos0"]
        assert "nor stored" not in json.dumps(qos0)
        about_the_queue = [one["code"] for one in report["findings"] if one["collector"] == "$sparkplug/mapping"]
        assert about_the_queue == ["messages_dropped"]
        assert control(broker, "status")["drops"]["refused"] == 1
        plc.publish("spBv1.0/g/NCMD/n", rebirth_request())
        assert read(wire, 2) == [("NBIRTH/n", {"bdSeq": 0}), ("DBIRTH/n/a", {"x": 1})]
        assert forebay("sparkplug", "rebirth", "g/n", *at).code == 0
        assert read(wire, 2) == [("NBIRTH/n", {"bdSeq": 0}), ("DBIRTH/n/a", {"x": 1})]
        assert forebay("mapping", "remove", "m", *at).code == 0
        assert read(wire, 2) == [("DDEATH/n/a", {}), ("NDEATH/n", {"bdSeq": 0})]
        wait_status(broker, lambda status: status is None)
        assert forebay(*add, "--silence", "0.2s").code == 0
        assert forebay("queue", "requeue", DEAD, *at).code == 0
        assert read(wire, 1) == [("NBIRTH/n", {"bdSeq": 1})]
        (value,) = decode(wire.take(1)[0]["payload"]).metrics
        assert (value.name, value.value) == ("y", 2)
        assert before - 50 <= value.timestamp <= after
        assert read(wire, 2) == [("DDEATH/n/a", {}), ("NDEATH/n", {"bdSeq": 1})]


def test_kill_9_neither_skips_nor_repeats_a_value(tmp_path):
    spans = {}
    with Broker(tmp_path / "data", {"mapping": f"[{ROW}]", "decoded.enabled": True}) as broker:
        with collector(broker) as wire:
            wire.subscribe("uns/#", qos=1)
            wire.subscribe("spBv1.0/+/DDATA/#", qos=1)
        for first in (0, 40):
            with Wire.connect(broker.port) as plc:
                plc.subscribe("spBv1.0/g/NDEATH/n")  # with a receiver online, the mapping does not wait for the clock
                for value in range(first, first + 40):
                    before = utc_ms()
                    plc.publish_done("line/a/data", b'{"x": %d}' % value)
                    spans[value] = (before - 50, utc_ms() + 50)
                broker.kill9()
            broker.start()
        decoded, sent = {}, []
        with collector(broker) as wire:
            while 79 not in decoded:
                (packet,) = wire.take(1)
                if packet["topic"] == "uns/g/n/a/x":
                    row = json.loads(packet["payload"])
                    assert decoded.setdefault(row["value"], row["timestamp"]) == row["timestamp"]
                elif "DDATA" in packet["topic"]:
                    sent.append(decode(packet["payload"]).metrics[0].value)
    assert sent == sorted(set(sent))
    assert [value for value, (low, high) in spans.items() if not low <= decoded.get(value, 0) <= high] == []


@pytest.mark.skipif(ntp_synchronised(), reason="this machine's clock is synchronised")
def test_values_wait_for_a_wrong_clock_until_a_receiver_connects(tmp_path):
    with Broker(tmp_path / "data", {"mapping": f"[{ROW}]", "decoded.enabled": True}, faketime="-14d") as broker:
        with collector(broker) as wire:
            wire.subscribe("uns/g/n/a/x", qos=1)
        with Wire.connect(broker.port) as plc:
            before = utc_ms()
            plc.publish_done("line/a/data", b'{"x": 1}')
            plc.publish_done("line/a/data", b'{"x": 2}')
            after = utc_ms()
        assert "not synchronised" in wait_status(broker, lambda status: status["state"] == "waiting")["error"]
        with Wire(open_tunnel(broker.data_dir / "control.sock")) as browser:
            browser.send(mqtt.connect(MONITOR_PREFIX + "1"))
            browser.expect(mqtt.CONNACK, code=0)
            browser.subscribe("#")
            browser.expect_nothing(0.5)  # the topic browser does not end the wait
        broker.kill9()
        broker.set_faketime("+0")
        broker.start()
        with collector(broker) as wire:
            rows = [json.loads(packet["payload"]) for packet in wire.take(2)]
        assert [(row["value"], before - 100 <= row["timestamp"] <= after + 100) for row in rows] == [
            (1, True),
            (2, True),
        ]
        with Wire.connect(broker.port) as plc:
            plc.publish_done("line/a/data", b'{"x": 3}')
        wait_status(broker, lambda status: status["mapped"] == 3)  # it does not wait a second time


def test_backlog_from_safe_mode_keeps_its_times_and_its_silences(tmp_path):
    settings = {"mapping": f"[{ROW.replace('never', '0.3s')}]", "safe_mode.crashes": 1}
    with Broker(tmp_path / "data", settings) as broker:
        with collector(broker) as wire:
            wire.subscribe("spBv1.0/#", qos=1)
        broker.kill9()
        broker.start()
        with Wire.connect(broker.port) as plc:
            before = utc_ms()
            plc.publish_done("line/a/data", b"1")
            after = utc_ms()
            time.sleep(0.7)  # the silence
            plc.publish_done("line/a/data", b"2")
        assert wait_status(broker, lambda status: status["state"] == "paused")["queued"] == 2
        control(broker, "safe_mode_leave")
        with collector(broker) as wire:
            packets = wire.take(6)
    kinds = [packet["topic"].split("/")[2] for packet in packets]
    assert kinds == ["NBIRTH", "DBIRTH", "DDEATH", "NDEATH", "NBIRTH", "DBIRTH"]
    _, first, death, _, _, second = (decode(packet["payload"]) for packet in packets)
    assert before - 50 <= first.metrics[0].timestamp <= after + 50
    assert first.metrics[0].timestamp + 250 <= death.timestamp < second.metrics[0].timestamp


def test_real_node_keeps_its_id_whether_it_comes_first_or_later(tmp_path):
    row = '{name="m", topic="line/+/data", group="g", node="{2}"}'
    with Broker(tmp_path / "data", {"mapping": f"[{row}]"}) as broker:
        with collector(broker) as wire, Wire.connect(broker.port) as plc, Wire.connect(broker.port) as edge:
            wire.subscribe("spBv1.0/#", qos=1)
            edge.publish_done("spBv1.0/g/NBIRTH/first", nbirth(7, 0, utc_ms(), metric("real", 1, 1)))
            for name in ("first", "later", "free"):
                plc.publish_done(f"line/{name}/data", b"1")
            assert [topic for topic, _ in read(wire, 3)] == ["NBIRTH/first", "NBIRTH/later", "NBIRTH/free"]
            strays = {"NDATA": data(9, 1, utc_ms()), "NDEATH": ndeath(0), "NBIRTH": b""}
            for kind, payload in strays.items():  # they do not make "free" a real node
                edge.publish_done(f"spBv1.0/g/{kind}/free", payload)
            assert [packet["payload"] for packet in wire.take(3)] == [*strays.values()]
            edge.publish_done("spBv1.0/g/NBIRTH/later", nbirth(0, 0, utc_ms(), metric("real", 1, 1)))
            edge.publish_done("spBv1.0/g/NDATA/later", data(1, 2, utc_ms()))
            assert [topic for topic, _ in read(wire, 3)] == ["NDEATH/later", "NBIRTH/later", "NDATA/later"]
            (node,) = [row for row in control(broker, "sparkplug_nodes") if row["node"] == "g/later"]
            assert (node["born"], node["late"], node["seq_gaps"]) == (True, 0, 0)
        broker.kill9()
        broker.start()
        with collector(broker), Wire.connect(broker.port) as plc:
            for name in ("first", "later", "free"):
                plc.publish_done(f"line/{name}/data", b"2")
            status = wait_status(broker, lambda status: status["mapped"] == 1)
        assert (status["dead_letters"], status["nodes_online"]) == (3, 1)
        assert "real edge node" in status["mappings"][0]["last_refusal"]


def test_id_that_a_stray_birth_has_taken_can_be_reclaimed(tmp_path, forebay):
    at = ("--data-dir", str(tmp_path / "data"))
    with Broker(tmp_path / "data", {"mapping": f"[{ROW}]"}) as broker, collector(broker) as wire:
        wire.subscribe("spBv1.0/#", qos=1)
        with Wire.connect(broker.port) as plc, Wire.connect(broker.port) as stray:
            plc.publish_done("line/a/data", b'{"x": 1}')
            read(wire, 2)
            stray.publish_done("spBv1.0/g/NBIRTH/n", nbirth(7, 0, utc_ms()))
            assert read(wire, 2) == [("NDEATH/n", {"bdSeq": 0}), ("NBIRTH/n", {"bdSeq": 7})]
            plc.publish_done("line/a/data", b'{"x": 2}')
            wait_status(broker, lambda status: status["dead_letters"] == 1)
            assert "is connected" in forebay("mapping", "reclaim", "g/n", *at).err
            stray.disconnect()
            assert forebay("mapping", "reclaim", "g/n", *at).code == 0
            plc.publish_done("line/a/data", b'{"x": 3}')
        assert read(wire, 2) == [("NBIRTH/n", {"bdSeq": 8}), ("DBIRTH/n/a", {"x": 3})]
        assert forebay("queue", "requeue", DEAD, *at).code == 0
        assert read(wire, 1) == [("DDATA/n/a", {"x": 2})]


def test_requeued_values_keep_their_time_and_the_newest_becomes_current(tmp_path, forebay):
    row = ROW.removesuffix("}") + ", max_metrics=1}"
    with Broker(tmp_path / "data", {"mapping": f"[{row}]"}) as broker:
        with collector(broker) as wire, Wire.connect(broker.port) as plc:
            wire.subscribe("spBv1.0/#", qos=1)
            for count, payload in enumerate((b'{"x": 1}', b'{"y": 1}', b'{"y": 2}')):
                plc.publish_done("line/a/data", payload)
                wait_status(broker, lambda status, count=count: status["mapped"] + status["dead_letters"] > count)
                time.sleep(0.01)  # so that the arrival times differ
        after = utc_ms()
        broker.sigterm()
        broker.settings["mapping"] = f"[{ROW}]"
        broker.start()
        with collector(broker) as wire:
            assert forebay("queue", "requeue", DEAD, "--data-dir", str(broker.data_dir)).code == 0
            metrics = []
            while [(one.name, one.value) for one in metrics] != [("x", 1), ("y", 2)]:  # a birth
                metrics = decode(wire.take(1)[0]["payload"]).metrics
    assert metrics[1].timestamp <= after + 50


async def test_tahu_gets_every_value_across_a_wan_outage_and_a_crash(tmp_path):
    require("mosquitto", missing=tahu.missing())
    checker, spans = Checker(grace_ms=10_000), {}

    def publish(numbers, *fields):
        with Wire.connect(gateway.port) as plc:
            for number in numbers:
                document = {
                    "count": -number,
                    "temperature": 20 + number / 2,
                    "state": f"s{number}",
                    "on": number % 2 > 0,
                }
                before = utc_ms()
                plc.publish_done("line/press/data", json.dumps({key: document[key] for key in fields}).encode())
                spans.update({(key, document[key], number): (before - 50, utc_ms() + 50) for key in fields})

    def missing():
        times = {}
        for event in host.of("birth", "data"):
            if event.source == "g/n/press":
                times.setdefault((event.name, event.value), set()).add(event.timestamp)
        return [
            key for key, (low, high) in spans.items() if not any(low <= at <= high for at in times.get(key[:2], ()))
        ]

    with Mosquitto(tmp_path / "central") as central:
        async with Wan(central.port, checker.see) as wan:
            uplink = {"name": "wan", "addresses": [f"mqtt://127.0.0.1:{wan.port}"], "sparkplug": {"primary_host": "h"}}
            host = await tahu.Tahu(tmp_path / "host.log", "HostDriver", central.port, "h").start()
            try:
                with Broker(tmp_path / "gateway", {"mapping": f"[{ROW}]", "uplink": json.dumps([uplink])}) as gateway:
                    await asyncio.to_thread(publish, range(5), "count", "temperature")
                    await until(lambda: not missing())
                    wan.fail()
                    await asyncio.to_thread(publish, range(5, 150), "count", "temperature")
                    await asyncio.to_thread(publish, range(150, 300), "count", "temperature", "state")
                    gateway.kill9()
                    await asyncio.to_thread(gateway.start)
                    with collector(gateway) as local:  # it ends the wait for the clock, and gets only stored output
                        local.subscribe("spBv1.0/g/DDATA/#", qos=1)
                        await asyncio.to_thread(publish, range(300, 320), "count", "state", "on")
                        while (await asyncio.to_thread(read, local, 1))[0][1].get("count") != -319:
                            pass
                    wan.mend()
                    await until(lambda: not missing())
                    await asyncio.to_thread(publish, range(320, 325), "count", "temperature")
                    await until(lambda: not missing())
                    status = control(gateway, "status")
            finally:
                await host.kill()
    assert (status["mapping"]["dead_letters"], status["replays"][0]["refused"]) == (0, 0)
    values = [event for event in host.of("birth", "data") if event.name == "count" and event.value is not None]
    assert len({(event.value, event.timestamp) for event in values}) == 325  # none has a second time
    assert not [event for event in values if event.event == "data" and 5 <= -event.value < 320 and not event.historical]
    # The failed link swallowed CONNECTs, so bdSeq jumps. Data has datatypes, as that of Tahu's own nodes does.
    expected = ("will-message-payload-bdSeq", "nbirth-bdseq-increment", "metric-datatype-not-req")
    assert [one for one in checker.findings() if one.outcome is Outcome.FAIL and not one.id.endswith(expected)] == []


async def test_tahu_gets_few_births_when_400_devices_gain_a_field_live_and_in_a_backlog(tmp_path):
    require("mosquitto", missing=tahu.missing())

    async def births_for(field, outage):
        def publish():
            with Wire.connect(gateway.port) as plc:
                for n in range(400):
                    plc.publish(f"line/d{n}/data", json.dumps({field: n}).encode())
                plc.publish_done("line/d0/data", json.dumps({field: 0}).encode())

        def current():
            events = host.of("birth", "data", since=mark)
            return {one.value for one in events if one.name == field and not one.historical} >= set(range(400))

        mark, before = len(host.events), len(births)
        if outage:
            wan.fail()
        await asyncio.to_thread(publish)
        if outage:
            await asyncio.to_thread(read_until_born, field)
            wan.mend()
        await until(current)
        return len(births) - before

    def read_until_born(field):
        while field not in read(local, 1)[0][1]:
            pass

    def count(one):
        births.append(one.topic)
        one.ack()

    births = []
    with Mosquitto(tmp_path / "central") as central:
        async with Wan(central.port) as wan:
            uplink = {"name": "wan", "addresses": [f"mqtt://127.0.0.1:{wan.port}"], "sparkplug": {"primary_host": "h"}}
            counter = Client("127.0.0.1", central.port, deliver=count)
            await counter.open()
            await counter.subscribe([Subscription("spBv1.0/g/DBIRTH/#")])
            host = await tahu.Tahu(tmp_path / "host.log", "HostDriver", central.port, "h").start()
            settings = {"mapping": f"[{ROW}]", "uplink": json.dumps([uplink])}
            try:
                with Broker(tmp_path / "gateway", settings) as gateway, collector(gateway) as local:
                    local.subscribe("spBv1.0/g/DBIRTH/n/d399")
                    await births_for("x", False)
                    counts = [await births_for("y", False), await births_for("z", True)]
            finally:
                await host.kill()
                await counter.close()
    print("DBIRTHs, live and after an outage:", counts)
    assert counts[0] <= 1200
    assert counts[1] <= 2000  # two of these rounds belong to the new session
