"""The replay service in a real gateway: restarts, limits, commands and operation. See also test_sparkplug_host.py."""

import asyncio
import contextlib
import itertools
import json
import zlib
from pathlib import Path

import pytest
import trustme

from gateway.broker.services.replay.host_watch import HOST_WAIT_MS
from gateway.client import Client, Delivery, Subscription
from sparkplug._codec.compression import COMPRESSED
from sparkplug.sparkplug_b_pb2 import Payload as Pb
from tests.support.mqtt import wire_format
from tests.support.mqtt.wire import Wire
from tests.support.process.harness import Broker, Mosquitto, free_port
from tests.support.process.status_page import Page
from tests.support.process.waiting import until
from tests.support.sparkplug.checking_relay import utc_ms
from tests.support.sparkplug.replay_rig import control, rebirth_request
from tests.system.sparkplug.replay_site import STATE, Host, ReplaySite
from tests.system.sparkplug.replay_site import site as site

pytestmark = pytest.mark.needs("mosquitto")


def write(value: int) -> bytes:
    return Pb(timestamp=utc_ms(), metrics=[Pb.Metric(alias=2, long_value=value)]).SerializeToString()


@pytest.mark.parametrize("history", ["in_order", "live_first"])
async def test_replay_handles_new_births_and_a_node_death_during_a_gateway_restart(
    site: ReplaySite, history: str
) -> None:
    site.configure(f'history = "{history}"\nreplay_window = 0')
    host = await site.live()
    await site.status(lambda row: row["queued"] == 0)  # the births are now only in the stored cache
    site.wan.fail()
    site.source.data(times=300)
    site.source.layout = {None: {"speed": 3}, "plc": {"a": 1, "c": 2}}
    site.source.births()
    site.source.data(times=20)
    site.wire.ping()
    site.gateway.kill9()
    site.source.alive.clear()
    live = len(host.live_data)
    await site.start()
    site.wan.mend()
    await until(lambda: host.faults or host.got >= set(site.source.made))
    await until(lambda: not host.online)
    assert (host.faults, len(host.live_data)) == ([], live)
    await site.status(lambda row: row["queued"] == 0)
    bd_seqs = [one.long_value for _, m in host.messages for one in m.metrics if one.name == "bdSeq"]
    assert sorted(set(bd_seqs)) == [0, 1]


async def test_node_that_disconnects_without_a_death_is_reported_offline(site: ReplaySite) -> None:
    site.configure()
    host = await site.live()
    site.wire.disconnect()
    await until(lambda: not host.online)


async def test_stand_in_corrects_an_offline_state_of_another_client(site: ReplaySite) -> None:
    site.configure("stand_in = true")
    await site.start()
    seen: list[Delivery] = []
    node = Client("127.0.0.1", site.gateway.port, deliver=seen.append)
    await node.open()
    await node.subscribe([Subscription(STATE, 0), Subscription("STATE/scada", 0)])
    await until(lambda: len(seen) == 2)
    for n, (legacy, retain, as_will) in enumerate(itertools.product([False, True], repeat=3)):
        at = utc_ms() + 60_000 * (n + 1)  # nodes ignore a correction that is older
        topic, offline, online = STATE, *(b'{"online":%s,"timestamp":%d}' % (one, at) for one in (b"false", b"true"))
        if legacy:
            topic, offline, online = "STATE/scada", b"OFFLINE", b"ONLINE"
        seen.clear()
        with contextlib.closing(
            Wire.connect(site.gateway.port, "laptop", will=wire_format.Will(topic, offline, retain=retain))
            if as_will
            else Wire.connect(site.gateway.port, "laptop")
        ) as laptop:
            if not as_will:
                laptop.publish(topic, offline, retain=retain)
                laptop.ping()
        await until(lambda: len(seen) == 3)
        assert [one.payload for one in seen if one.topic == topic] == [offline, online]
    await node.close()


async def test_a_rebirth_request_is_answered_from_the_cache(site: ReplaySite) -> None:
    site.configure("commands = false")
    host = await site.live()
    site.source.data(times=3)
    await host.has(site.source)
    host.live.clear()
    await host.client.send("spBv1.0/g/DCMD/n/plc", write(1), 0)
    await host.client.send("spBv1.0/g/NCMD/n", rebirth_request(), 0)
    await host.has(site.source)
    assert (await site.status())["commands_dropped"] == 1
    site.wire.expect_nothing(0.1)


async def test_retained_and_delayed_commands_are_dropped(site: ReplaySite) -> None:
    site.configure("commands = true", top='[bridge]\ncommand_expiry = "2s"')
    with Wire.connect(site.central.port) as other:
        other.publish_done("spBv1.0/g/DCMD/n/plc", write(1), retain=True)
    host = await site.live()
    await site.status(lambda row: row["commands_dropped"] == 1)
    connection = next(one for name, one in site.wan.connections.items() if name.endswith(":g:n"))
    held: list[bytes] = []
    connection.client.write, deliver = held.append, connection.client.write  # TCP delivers it after a stall
    await host.client.send("spBv1.0/g/DCMD/n/plc", write(2), 0)
    await asyncio.sleep(2.5)
    connection.client.write = deliver
    deliver(b"".join(held))
    await site.status(lambda row: row["commands_dropped"] == 2)
    async with asyncio.timeout(60):
        while not (await site.status())["commands"]:
            await host.client.send("spBv1.0/g/DCMD/n/plc", write(3), 0)
            await asyncio.sleep(0.2)
    assert Pb.FromString(site.wire.expect(wire_format.PUBLISH)["payload"]).metrics[0].long_value == 3


async def test_unforwardable_data_is_dead_lettered_and_reported(site: ReplaySite) -> None:
    site.configure(uplink='max_payload = "5000B"')
    host = await site.live()
    publish, source = site.source.publish, site.source
    source.send("DATA", "plc", [Pb.Metric(alias=99, long_value=1)])
    source.send("DATA", "plc", [Pb.Metric(alias=2, bytes_value=bytes(6000))])
    for body in (lambda data: zlib.compress(bytes(5_000_000)), zlib.compress):
        source.publish = lambda topic, data, body=body: publish(
            topic, Pb(uuid=COMPRESSED, body=body(data)).SerializeToString()
        )
        source.made.clear()
        source.data()
    await host.has(source)
    row = await site.status(lambda row: row["dead_letters"] == 3)
    assert row["refused"] == control(site.gateway, "status")["drops"]["refused"] == 3
    assert "live, 1 of 1 nodes live, 3 refused messages" in " ".join((await site.forebay("status")).split())
    assert "define" in await site.forebay("queue", "peek", "$dead/$sparkplug/uplink/wan")
    assert "alias 99" in await site.forebay("uplink", "dead-letters", "wan", "--json")
    findings = json.loads(await site.forebay("doctor", "--json", code=4))["findings"]  # the health is failing
    assert "replay_dead_letters" in {one["code"] for one in findings}
    assert [one["code"] for one in findings if "$sparkplug" in one["collector"]] == ["messages_dropped"]
    assert "permissions" not in json.dumps(findings)
    assert "3 refused messages queued again" in await site.forebay("uplink", "replay", "wan")


async def test_uplink_rules_skip_sparkplug_topics_and_local_state_follows_the_link(site: ReplaySite) -> None:
    site.configure(uplink='rules = [{direction = "both", filter = "#"}]')
    host = await site.live()
    with Wire.connect(site.gateway.port) as local, Wire.connect(site.central.port) as remote:
        local.subscribe(STATE, "spBv1.0/g/DDATA/#")
        while b"true" not in (await asyncio.to_thread(local.expect, wire_format.PUBLISH, topic=STATE))["payload"]:
            pass  # the local STATE can follow the host's births
        remote.subscribe("plain")
        site.source.data()
        site.wire.publish("plain", b"1", 1)
        await asyncio.to_thread(remote.expect, wire_format.PUBLISH, topic="plain")
        await host.has(site.source)
        site.wan.fail()
        topics = [(await asyncio.to_thread(local.expect, wire_format.PUBLISH))["topic"] for _ in range(2)]
        assert topics == ["spBv1.0/g/DDATA/n/plc", STATE]  # no echo
        site.wan.mend()
        assert b"true" in (await asyncio.to_thread(local.expect, wire_format.PUBLISH))["payload"]
        await host.has(site.source)
        remote.subscribe(STATE)
        while (packet := remote.expect(wire_format.PUBLISH))["topic"] == "plain":
            pass  # it is repeated if the link failed before its PUBACK
        assert b"true" in packet["payload"]


async def test_uplink_can_be_added_paused_and_removed_while_a_node_is_online(site: ReplaySite) -> None:
    await site.start()
    host = await site.host()
    site.node_connects()
    site.source.data()
    address = f"mqtt://127.0.0.1:{site.wan.port}"
    await site.forebay(
        "uplink", "add", "wan", address, "--sparkplug", "--primary-host", "scada", "--set", "sparkplug.stand_in=true"
    )
    await asyncio.to_thread(site.wire.expect, wire_format.PUBLISH, topic="spBv1.0/g/NCMD/n")
    await until(lambda: "n/plc" in host.online)
    assert host.live == {}, "the stored births have old values"
    site.source.made.clear()
    site.source.births()
    await host.has(site.source)
    await site.forebay("uplink", "pause", "wan")
    await until(lambda: not host.online)
    site.source.data(times=50)
    await site.status(lambda row: row["backlog"] >= 40)
    assert "queued messages" in await site.forebay("uplink", "remove", "wan", code=1)
    await site.forebay("uplink", "resume", "wan")
    await site.forebay("uplink", "drain", "wan")
    await host.has(site.source)
    await site.forebay("uplink", "remove", "wan")
    await until(lambda: not host.online)
    assert [row["client_id"] for row in control(site.gateway, "sessions") if row["client_id"].startswith("$")] == []


async def test_backlog_over_its_limit_is_dropped_and_counted_and_the_rest_arrives(site: ReplaySite) -> None:
    site.configure("replay_window = 0", 'max_bytes = "20KiB"')
    host = await site.live()
    await site.status(lambda row: row["queued"] == 0)
    site.wan.fail()
    await site.status(lambda row: row["state"] == "disconnected")
    for _ in range(20):
        site.source.data(times=100)
        site.wire.ping()
    await site.status(lambda row: row["dropped"] > 1000 and row["queued"] < 500)
    site.wan.mend()
    row = await site.status(lambda row: row["queued"] == 0)
    await until(lambda: len(set(site.source.made) - host.got) <= row["dropped"])
    await until(lambda: host.faults or host.live == site.source.latest)
    assert host.faults == []
    assert host.live == site.source.latest


async def test_collector_add_ignition_sets_up_a_direct_host(site: ReplaySite) -> None:
    await site.start()
    added = json.loads(
        await site.forebay("collector", "add", "ignition", "scada", "-t", "spBv1.0/#", "--stand-in", "--json")
    )
    with Wire.connect(site.gateway.port) as bound:
        bound.subscribe(STATE)
        assert b"true" in bound.expect(wire_format.PUBLISH)["payload"]
        site.node_connects()
        site.source.data(times=300)
        host = await site.host(site.gateway.port, username="scada", password=added["password"].encode())
        await host.has(site.source)
        assert host.live_data == []
        await host.client.send("spBv1.0/g/DCMD/n/plc", write(5), 0)
        await asyncio.to_thread(site.wire.expect, wire_format.PUBLISH, topic="spBv1.0/g/DCMD/n/plc")
        host.live.clear()
        await host.client.send("spBv1.0/g/NCMD/n", rebirth_request(), 0)
        await host.has(site.source)
        await host.client.close(with_will=True)
        await site.status(lambda row: row["state"] == "disconnected")
        bound.expect_nothing()
        await site.forebay("collector", "remove", "scada")
        assert b"false" in bound.expect(wire_format.PUBLISH)["payload"]
    assert control(site.gateway, "status")["replays"] == []


async def test_uplink_fails_over_to_the_next_address_over_tls_and_websocket(site: ReplaySite, tmp_path: Path) -> None:
    port, authority, pem = free_port(), trustme.CA(), tmp_path / "cert.pem"
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    authority.issue_cert("127.0.0.1").private_key_and_cert_chain_pem.write_to_path(pem)
    addresses = json.dumps([f"mqtt://127.0.0.1:{free_port()}", f"wss://127.0.0.1:{port}"])
    site.configure(uplink=f'ca = "{tmp_path / "ca.pem"}"')
    site.file.write_text(site.file.read_text().replace(f'["mqtt://127.0.0.1:{site.wan.port}"]', addresses))
    with Broker(tmp_path / "other", {"listeners.wss": f"127.0.0.1:{port}", "tls.cert": pem, "tls.key": pem}) as other:
        site.central = other
        host = await site.live()
        site.source.data(times=300)
        await host.has(site.source)
        assert await asyncio.to_thread(site.gateway.sigterm) == 0
        await until(lambda: not host.online)


async def test_replay_continues_after_its_queue_is_dropped_or_session_removed(site: ReplaySite) -> None:
    site.configure()
    host = await site.live()
    for command in ("discard", "remove"):
        control(site.gateway, "uplink_pause", name="wan")
        await until(lambda: not host.online)
        site.source.data(times=20)
        await site.status(lambda row: row["backlog"] >= 15)
        control(site.gateway, command, client_id="$sparkplug/uplink/wan")
        await site.status(lambda row: row["backlog"] == 0)
        site.source.made.clear()
        site.source.data(times=5)
        control(site.gateway, "uplink_resume", name="wan")
        await host.has(site.source)


async def test_web_ui_and_metrics_show_the_replay(site: ReplaySite) -> None:
    page = Page(free_port())
    site.gateway.settings["http.listen"] = f"127.0.0.1:{page.port}"
    site.configure()
    await site.live()

    def shows(path: str, text: str) -> bool:
        with contextlib.suppress(OSError):
            return text in page.ask("GET", path).text
        return False

    await until(lambda: shows("/metrics", 'replay_nodes_live{primary_host="scada",uplink="wan"} 1'))
    await until(lambda: shows("/destination?name=wan", "1 live of 1 online"))


async def test_uplink_obeys_next_server_and_switches_away_from_an_offline_host(
    site: ReplaySite, tmp_path: Path
) -> None:
    with Mosquitto(tmp_path / "second") as second:
        site.configure("commands = true")
        site.file.write_text(site.file.read_text().replace('"]', f'", "mqtt://127.0.0.1:{second.port}"]'))
        twin = await site.host(second.port)
        host = await site.live()
        move = Pb(metrics=[Pb.Metric(name="Node Control/Next Server", boolean_value=True)]).SerializeToString()
        await host.client.send("spBv1.0/g/NCMD/n", move, 0, False)
        await twin.has(site.source)
        site.wire.ping()  # it would fail on a command
        await twin.client.send(STATE, b"OFFLINE", 1, True)
        site.source.data()
        await until(lambda: host.got >= set(site.source.made), timeout_s=HOST_WAIT_MS / 1000 - 5)


async def test_data_is_kept_while_an_ignored_state_message_leaves_the_host_in_doubt(site: ReplaySite) -> None:
    site.configure("replay_window = 0")
    host = await site.live()
    await host.client.send(STATE, b'{"online":false,"timestamp":5}', 1, True)
    await site.status(lambda row: row["host_in_doubt"])
    await host.client.close()
    site.source.data(times=20)
    await site.status(lambda row: row["sent_live"] + row["sent_history"] >= 20)
    assert "ignored an offline STATE" in " ".join((await site.forebay("status")).split())
    assert "ignored an offline STATE" in site.gateway.log()
    later = await site.host()
    await until(lambda: later.got >= set(site.source.made[-20:]))


async def test_end_of_a_dead_node_backlog_is_resent_to_a_host_that_missed_it(site: ReplaySite) -> None:
    site.configure()
    await site.start()
    site.node_connects()
    site.source.data(times=1200)
    site.source.death(None)
    await site.status(lambda row: row["backlog"] > 1200 and not row["nodes_alive"])
    host = Host(site.central.port)
    site.hosts.append(host)
    take = host.take
    host.take = lambda topic, data: None if len(host.got) > 1100 and b"Rebirth" not in data else take(topic, data)
    await host.open()
    await until(lambda: host.faults)
    assert "out of sequence" in host.faults[0]
    host.take = take
    await host.client.send("spBv1.0/g/NCMD/n", rebirth_request(), 0, False)
    assert (await site.status(lambda row: row["rate"] < 1000))["rate"] <= 250
    await until(lambda: host.got >= set(site.source.made))


async def test_doctor_judges_a_node_by_the_qos_of_its_data(site: ReplaySite) -> None:
    site.configure()
    host = await site.live()
    site.source.publish = lambda topic, payload: site.wire.publish(topic, payload, 1)
    site.source.data()
    await host.has(site.source)
    assert "publishes Sparkplug at QoS 0" not in await site.forebay("doctor", "--json")
