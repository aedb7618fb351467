"""The consumer's connection, tested against a scripted broker."""

import asyncio
import logging
from pathlib import Path

import pytest

from gateway.client import Client
from gateway.consumer.connection import OFFER, BrokerTransport, first
from gateway.consumer.declaration import Registration, subscriptions
from gateway.consumer.dispatch import Dispatcher
from gateway.consumer.message import Message, Outgoing
from gateway.consumer.settlement import RETRY_COUNT
from gateway.consumer.source import MqttFilter, MqttTopic
from gateway.mqtt import packets
from gateway.mqtt.decode import Decoder
from gateway.mqtt.encode import encode
from gateway.mqtt.packets import Ack, Connack, Properties, Suback, Subscribe
from tests.support.process.waiting import until
from tests.unit.gateway.client.memory_broker import MemoryBroker
from tests.unit.gateway.consumer.rig import said


class Scripted:
    """A broker that sends scripted responses."""

    def __init__(self) -> None:
        self.properties = Properties()
        self.granted = 1
        self.code = 0
        self.subscribed: list[Subscribe] = []
        self.published: list[str] = []

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        decoder = Decoder(0)
        while data := await reader.read(65_536):
            decoder.feed(data)
            while (packet := decoder.next()) is not None:
                self.answer(packet, writer)
        writer.close()

    def answer(self, packet: packets.Packet, writer: asyncio.StreamWriter) -> None:
        if isinstance(packet, packets.Connect):
            writer.write(encode(Connack(False, 0, self.properties), 5))
        elif isinstance(packet, Subscribe):
            self.subscribed.append(packet)
            writer.write(encode(Suback(packet.packet_id, [self.granted] * len(packet.filters)), 5))
        elif isinstance(packet, packets.Publish):
            self.published.append(packet.topic.decode())
            writer.write(encode(Ack(packets.PUBACK, packet.packet_id, self.code), 5))


async def handler(message: Message[bytes]) -> None:
    pass


class Bench:
    def __init__(self, path: Path, *sources: MqttTopic | MqttFilter) -> None:
        self.script = Scripted()
        self.wanted = subscriptions([Registration(handler, source) for source in sources], 5)
        self.transport = BrokerTransport(20, 3600)
        self.dispatcher = Dispatcher(self.wanted, self.transport, path / "j", RETRY_COUNT, 5)

    async def __aenter__(self) -> Bench:
        self.server = await asyncio.start_server(self.script.serve, "127.0.0.1", 0)
        port = self.server.sockets[0].getsockname()[1]
        self.client = Client(
            "127.0.0.1",
            port,
            client_id="c",
            deliver=self.dispatcher.deliver,
            on_connected=self.transport.on_connected,
            on_lost=self.transport.on_lost,
        )
        self.transport.attach(self.client, self.dispatcher)
        await self.dispatcher.start()
        await self.client.open()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.dispatcher.finish(1)
        await self.client.close()
        self.server.close()


async def test_subscribe_packets_carry_subscription_identifiers(tmp_path: Path) -> None:
    async with Bench(tmp_path, MqttTopic("a"), MqttFilter("b/#")) as bench:
        states = [bench.transport.connected]
        await bench.transport.subscribe(bench.wanted)
        assert [*states, bench.transport.connected] == [False, True]
        found = {}
        for packet in bench.script.subscribed:
            assert packet.properties is not None
            for filter in packet.filters:
                found[filter.filter] = packet.properties.subscription_identifiers
                assert filter.retain_handling == 1  # a resumed session gets no retained messages again
        assert found == {one.wire_filter: [one.identifier] for one in bench.wanted}


async def test_subscription_identifiers_are_omitted_if_the_broker_lacks_support(tmp_path: Path) -> None:
    bench = Bench(tmp_path, MqttTopic("a"))
    bench.script.properties.subscription_identifier_available = 0
    async with bench:
        await bench.transport.subscribe(bench.wanted)
        properties = bench.script.subscribed[0].properties
        assert properties is None or properties.subscription_identifiers == []


async def test_overlapping_filters_are_refused_without_broker_identifier_support(tmp_path: Path) -> None:
    bench = Bench(tmp_path, MqttTopic("b/1"), MqttFilter("b/#"))
    bench.script.properties.subscription_identifier_available = 0
    async with bench:
        assert bench.dispatcher.stopped.is_set()
        assert "this broker has no subscription identifiers" in str(bench.dispatcher.failure)
        assert bench.script.subscribed == []


@pytest.mark.parametrize("offers", [False, True])
async def test_delayed_publish_support_is_detected(tmp_path: Path, offers: bool) -> None:
    bench = Bench(tmp_path, MqttTopic("a"))
    bench.script.properties.user_properties = [("x", "y"), *([OFFER] if offers else [])]
    async with bench:
        assert bench.dispatcher.copies.through_broker is offers


async def test_lower_granted_qos_is_logged(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    bench = Bench(tmp_path, MqttTopic("a"))
    bench.script.granted = 0
    async with bench:
        await bench.transport.subscribe(bench.wanted)
        assert said(caplog.records) == ["a: the broker grants QoS 0 instead of 1"]


@pytest.mark.parametrize("code", [0, 0x10, 0x87, 0x97])
async def test_publish_returns_the_reason_code_from_the_broker(tmp_path: Path, code: int) -> None:
    bench = Bench(tmp_path, MqttTopic("a"))
    bench.script.code = code
    async with bench:
        assert await bench.transport.publish(Outgoing("t", b"x", 1, Properties())) == code
        assert bench.script.published == ["t"]


async def test_unsendable_message_returns_a_reason_code(tmp_path: Path) -> None:
    bench = Bench(tmp_path, MqttTopic("a"))
    bench.script.properties.maximum_packet_size = 50
    async with bench:
        assert await bench.transport.publish(Outgoing("t", bytes(100), 1, Properties())) == 0x95


async def test_connections_are_logged(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    with caplog.at_level(logging.INFO):
        async with Bench(tmp_path, MqttTopic("a")) as bench:
            assert said(caplog.records)[-1] == f"connected to {bench.client.where}"
            bench.server.close()


async def test_warns_if_the_broker_shortens_the_session_expiry_or_loses_the_session(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    bench = Bench(tmp_path, MqttTopic("a"))
    bench.script.properties.session_expiry_interval = 60
    async with bench:
        assert said(caplog.records) == ["the broker set the session expiry to 60 s instead of 3600 s"]
        await bench.transport.subscribe(bench.wanted)
        bench.script.properties.session_expiry_interval = -1
        await bench.client.close()
        await bench.client.open()
        assert said(caplog.records)[1:] == ["the broker no longer has the session; its queued messages are lost"]


async def test_wait_ends_when_the_first_of_several_events_occurs() -> None:
    event, forever = asyncio.Event(), asyncio.Event()
    task = asyncio.ensure_future(forever.wait())
    waiting = asyncio.ensure_future(first(task, event, forever))  # type: ignore[arg-type]
    await asyncio.sleep(0)
    event.set()
    await waiting
    assert not task.done()
    task.cancel()
    await until(task.cancelled)


@pytest.mark.parametrize(
    ("expiry_s", "granted_s", "present", "warnings"), [(60, 60, True, 0), (60, 0, True, 1), (0, -1, False, 0)]
)
async def test_session_causes_a_warning_only_if_it_keeps_less_than_was_asked(
    tmp_path, caplog, expiry_s, granted_s, present, warnings
):
    transport, client = BrokerTransport(20, expiry_s), Client("127.0.0.1", 1)
    client.peer = client.peer._replace(session_expiry_s=granted_s)
    transport.attach(client, Bench(tmp_path, MqttTopic("a")).dispatcher)
    await transport.subscribe([])
    transport.on_connected(present)
    assert len(caplog.records) == warnings


@pytest.mark.usefixtures("virtual_clock")
async def test_slots_include_left_deliveries_and_copies_are_not_retained(monkeypatch, tmp_path):
    broker, bench, got = MemoryBroker(monkeypatch), Bench(tmp_path, MqttTopic("t")), []
    client = Client("127.0.0.1", 1, deliver=got.append)
    bench.transport.attach(client, bench.dispatcher)
    await client.open()
    for packet_id in (1, 2, 3):
        broker.link.send(f"32 07 00 01 74 00 0{packet_id} 00 78")
    got[0].leave()
    assert (bench.transport.slots, bench.transport.left) == (3, 1)
    await bench.transport.publish(Outgoing("t", b"x", 0))
    await client.close()
    assert not broker.link.of_type(packets.PUBLISH)[0].retain
