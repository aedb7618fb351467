"""The republish driver between two mosquitto servers, and the timing of its acknowledgements."""

import asyncio
import json
import shutil
from base64 import b64decode
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock, call

import pytest

from gateway.client import Client, Delivery, LostError, Subscription
from gateway.connectors.republish import driver
from gateway.connectors.republish.driver import BrokerEndpoint, RepublishDriver
from gateway.connectors.republish.state_file import StateFileError, load
from sparkplug._republish.sources import ToSource
from sparkplug.datatypes import DataType
from sparkplug.model import Metric, Payload
from sparkplug.payload import decode, encode
from sparkplug.republish import Republisher
from sparkplug.topic import NodeId
from tests.support.peers.required import require
from tests.support.process.harness import Mosquitto, free_port
from tests.support.process.waiting import until
from tests.support.sparkplug.messages import T0, data, nbirth
from tests.unit.gateway.connectors.inputs.virtual_time import elapsed_ms, in_virtual_time

OWN = NodeId("G", "E")


@pytest.fixture
def servers(tmp_path: Path) -> Iterator[tuple[Mosquitto, Mosquitto]]:
    require("mosquitto")
    with Mosquitto(tmp_path / "here", {"persistence": True}) as here, Mosquitto(tmp_path / "there") as there:
        yield here, there


class Ears:
    """Records the message type and device of each message at the destination."""

    def __init__(self, port: int) -> None:
        self.said: list[tuple[str, bytes]] = []
        self.came = asyncio.Event()
        self.link = Client("127.0.0.1", port, deliver=self.deliver)

    def deliver(self, one: Delivery) -> None:
        topic = one.topic.split("/")
        self.said.append(("/".join([topic[2], *topic[4:]]), one.payload))
        self.came.set()
        one.ack()

    async def until(self, type: str, count: int = 1) -> bytes:
        async with asyncio.timeout(60):
            while [name for name, _ in self.said].count(type) < count:
                self.came.clear()
                await self.came.wait()
        return [payload for name, payload in self.said if name == type][-1]


@asynccontextmanager
async def listening(port: int) -> AsyncIterator[Ears]:
    ears = Ears(port)
    await ears.link.open()
    await ears.link.subscribe([Subscription("spBv1.0/#")])
    yield ears
    await ears.link.close()


@asynccontextmanager
async def running(here: int, there: int, state: Path, *, commands: bool = False) -> AsyncIterator[RepublishDriver]:
    machine = Republisher(OWN, bd_seq=load(state).bd_seq, commands=commands)
    machine.restore(load(state).births, T0)
    source, destination = BrokerEndpoint("127.0.0.1", here, "take"), BrokerEndpoint("127.0.0.1", there, "give")
    runner = RepublishDriver(machine, source, destination, filters=["spBv1.0/#"], state=state, expiry_s=600, retry_s=20)
    task = asyncio.ensure_future(runner.run())
    try:
        yield runner
    finally:
        runner.stop()
        await task


async def publish(port: int, *messages: tuple[str, bytes]) -> None:
    link = Client("127.0.0.1", port)
    await link.open()
    for topic, payload in messages:
        assert await link.publish(topic, payload) == 0
    await link.close()


async def test_source_nodes_are_republished_and_a_death_is_sent_on_stop(
    servers: tuple[Mosquitto, Mosquitto], tmp_path: Path
) -> None:
    here, there = servers
    async with listening(there.port) as ears:
        async with running(here.port, there.port, tmp_path / "state") as runner:
            await ears.until("NBIRTH")
            await publish(here.port, nbirth(), data(T0 + 1, 1, 11))
            said = decode(await ears.until("DDATA/g:e"))
            assert [(one.value, one.timestamp, one.is_historical) for one in said.metrics] == [(11, T0 + 1, False)]
        await ears.until("NDEATH", 2)  # the will follows, since the DISCONNECT asks for it
        assert runner.totals.taken == 2
        assert load(tmp_path / "state").bd_seq == 0
        assert [one.topic for one in load(tmp_path / "state").births] == ["spBv1.0/g/NBIRTH/e"]


async def test_an_offline_primary_host_moves_the_node_to_the_next_server(
    servers: tuple[Mosquitto, Mosquitto], tmp_path: Path
) -> None:
    first, second = (BrokerEndpoint("127.0.0.1", one.port, "give") for one in servers)
    runner = RepublishDriver(
        Republisher(OWN, primary_host="h", servers=2),
        BrokerEndpoint("127.0.0.1", first.port, "take"),
        first,
        others=[second],
        filters=["spBv1.0/g/#"],
        state=tmp_path / "state",
        expiry_s=600,
        retry_s=20,
    )
    async with listening(first.port) as at_first, listening(second.port) as at_second:

        async def say(ears: Ears, online: bytes) -> None:
            await ears.link.publish("spBv1.0/STATE/h", b'{"online":%s,"timestamp":1}' % online, qos=1, retain=True)

        await say(at_first, b"false")
        await say(at_second, b"true")
        task = asyncio.ensure_future(runner.run())
        try:
            await at_second.until("NBIRTH")
            await say(at_first, b"true")
            await say(at_second, b"false")
            await at_first.until("NBIRTH")
        finally:
            runner.stop()
            await task
    assert runner.totals.sessions == 3


async def test_first_start_asks_the_nodes_with_a_certificate_for_a_rebirth(
    servers: tuple[Mosquitto, Mosquitto], tmp_path: Path
) -> None:
    here, there = servers
    async with listening(here.port) as sources:
        await sources.link.publish("$sparkplug/certificates/" + nbirth()[0], nbirth()[1], qos=1, retain=True)
        async with running(here.port, there.port, tmp_path / "state"):
            assert decode(await sources.until("NCMD")).metrics[0].name == "Node Control/Rebirth"


async def test_unconfirmed_messages_stay_at_the_source_broker(
    servers: tuple[Mosquitto, Mosquitto], tmp_path: Path
) -> None:
    here, there = servers
    async with listening(there.port) as ears, running(here.port, there.port, tmp_path / "state"):
        await ears.until("NBIRTH")
        await publish(here.port, nbirth())
        await ears.until("DBIRTH/g:e")
    nobody = free_port()
    async with running(here.port, nobody, tmp_path / "state") as runner:
        await publish(here.port, *(data(T0 + n, n, n) for n in range(1, 6)))
        for _ in range(1000):
            await asyncio.sleep(0.01 if runner.totals.taken < 6 else 0)
        assert runner.totals.taken == 6  # and what it asked of the source at its start
    async with listening(there.port) as ears, running(here.port, there.port, tmp_path / "state"):
        await ears.until("DDATA/g:e", 5)
        values = [decode(payload).metrics[0].value for name, payload in ears.said if name == "DDATA/g:e"]
        assert values == [1, 2, 3, 4, 5]


async def test_reconnect_to_the_destination_starts_a_session_with_the_next_bdseq(
    servers: tuple[Mosquitto, Mosquitto], tmp_path: Path
) -> None:
    here, there = servers
    async with listening(there.port) as ears, running(here.port, there.port, tmp_path / "state") as runner:
        await ears.until("NBIRTH")
        await publish(here.port, nbirth())
        await ears.until("DBIRTH/g:e")
        link = Client("127.0.0.1", there.port, client_id="give")  # takes the session over
        await link.open()
        await ears.until("NBIRTH", 2)
        await ears.until("DBIRTH/g:e", 2)
        await link.close()
        there.restart()  # blocks the loop, so that no failed attempt uses a bdSeq
        await until(lambda: runner.totals.sent["DBIRTH"] == 3)
    assert (runner.totals.lost, runner.totals.sessions) == (2, 3)
    assert load(tmp_path / "state").bd_seq == 2


@pytest.mark.parametrize("has_birth", [False, True])
async def test_data_that_no_birth_names_is_kept_once_in_a_file(
    servers: tuple[Mosquitto, Mosquitto], tmp_path: Path, monkeypatch: pytest.MonkeyPatch, has_birth: bool
) -> None:
    monkeypatch.setattr("sparkplug._republish.early_data.WAIT_MS", 200)
    here, there = servers
    kept = tmp_path / "state.refused"
    unnamed = [
        (
            "spBv1.0/g/NDATA/e",
            encode(Payload(T0 + n, [Metric(None, alias, T0, DataType.Int32, n) for alias in (8, 9)], n)),
        )
        for n in range(1, 21)
    ]
    async with listening(there.port) as ears, running(here.port, there.port, tmp_path / "state"):
        await ears.until("NBIRTH")
        await publish(here.port, *([nbirth()] if has_birth else []), *unnamed)
        await until(lambda: kept.exists() and kept.read_text().count("\n") >= len(unnamed))
    lines = [json.loads(line) for line in kept.read_text().splitlines()]
    assert [(line["topic"], b64decode(line["payload_base64"])) for line in lines] == unnamed
    assert all("birth" in line["reason"] for line in lines)


async def test_unstorable_birth_stops_the_run_and_is_not_acknowledged(
    servers: tuple[Mosquitto, Mosquitto], tmp_path: Path
) -> None:
    here, there = servers
    folder = tmp_path / "folder"
    folder.mkdir()

    async def until_it_ends(ears: Ears) -> None:
        async with running(here.port, there.port, folder / "state") as runner:
            await ears.until("NBIRTH")
            shutil.rmtree(folder)
            await publish(here.port, nbirth())
            for _ in range(1000):
                await asyncio.sleep(0 if runner.totals.taken else 0.01)
            assert runner.totals.taken

    async with listening(there.port) as ears:
        with pytest.raises(StateFileError, match="folder/state: cannot be written"):
            await until_it_ends(ears)
        ears.said.clear()
        folder.mkdir()
        async with running(here.port, there.port, folder / "state"):
            await ears.until("DBIRTH/g:e")


async def test_commands_are_forwarded_to_the_source_node(servers: tuple[Mosquitto, Mosquitto], tmp_path: Path) -> None:
    here, there = servers
    async with (
        listening(there.port) as ears,
        listening(here.port) as sources,
        running(here.port, there.port, tmp_path / "state", commands=True) as runner,
    ):
        await ears.until("NBIRTH")
        await publish(here.port, nbirth())
        await ears.until("DBIRTH/g:e")
        command = encode(Payload(T0, [Metric("speed", None, T0, DataType.Int32, 5)]))
        await publish(there.port, ("spBv1.0/G/DCMD/E/g:e", command))
        (said,) = decode(await sources.until("NCMD")).metrics
        assert (said.alias, said.value) == (1, 5)
        assert runner.totals.commands == 1


async def test_a_message_that_arrives_twice_does_not_stop_the_acknowledgements(
    servers: tuple[Mosquitto, Mosquitto], tmp_path: Path
) -> None:
    here, there = servers
    async with listening(there.port) as ears, running(here.port, there.port, tmp_path / "state"):
        await ears.until("NBIRTH")
        await publish(here.port, nbirth())
        await ears.until("DBIRTH/g:e")
        link = Client("127.0.0.1", here.port)
        await link.open()
        messages = [data(T0 + seq, seq, seq) for seq in range(1, 200) for _ in range(2)]
        await asyncio.gather(*(link.publish(*one) for one in messages))
        await link.close()
        await ears.until("DDATA/g:e", 199)


class MemoryClient:
    """A client whose ping is answered only when ``answers`` is set."""

    def __init__(self, **options) -> None:
        self.options, self.lost, self.answers = options, asyncio.Event(), asyncio.Event()
        self.open, self.close, self.send, self.subscribe = AsyncMock(), AsyncMock(), AsyncMock(), AsyncMock()
        self.reopen = AsyncMock(side_effect=lambda _: self.lost.clear())
        self.passed, self.lost_reason = self.answers.wait, str

    def deliver(self, topic, payload, retain=False, **properties):
        user = [(f"forebay-{key}", value) for key, value in properties.items()]
        delivery = Mock(topic=topic, payload=payload, retain=retain, qos=1, user_properties=user)
        self.options["deliver"](delivery)
        return delivery


@pytest.fixture
def in_memory(monkeypatch):
    def client(_host, _port, client_id, **options):
        rig.clients[client_id] = made = MemoryClient(**options)
        if client_id == "down":
            made.open.side_effect = LostError("down")
        return made

    async def start(*names):
        source, first, *others = (
            BrokerEndpoint("127.0.0.1", 1, name, name, name.encode()) for name in ("take", *names)
        )
        rig.driver = RepublishDriver(
            rig.machine,
            source,
            first,
            others=others,
            filters=["spBv1.0/#"],
            state=Path("unused"),
            expiry_s=600,
            retry_s=900,
            first_retry_s=3,
        )
        rig.task = asyncio.create_task(rig.driver.run())
        await asyncio.sleep(0.5)
        return rig.clients["take"], rig.clients[names[-1]]

    rig = SimpleNamespace(start=start, clients={}, machine=Republisher(OWN), saved=[])
    monkeypatch.setattr(driver, "Client", client)
    monkeypatch.setattr(driver, "save", lambda _, state: rig.saved.append((state.bd_seq, len(state.births))))
    monkeypatch.setattr(driver, "utc_ms", lambda: T0 + elapsed_ms())
    return rig


@in_virtual_time
async def test_data_is_acknowledged_only_after_a_ping_that_follows_it(in_memory) -> None:
    source, destination = await in_memory.start("give")
    destination.answers.set()
    source.deliver(*nbirth())
    await asyncio.sleep(3)
    destination.answers.clear()
    delivery = source.deliver(*data(T0 + 3500, 1, 11))
    await asyncio.sleep(1)
    assert (in_memory.driver.totals.sent["DDATA"], delivery.ack.called) == (1, False)
    destination.answers.set()
    await asyncio.sleep(0.1)
    assert (delivery.ack.call_count, in_memory.saved) == (1, [(0, 0), (0, 1)])


@pytest.mark.parametrize("flag", ["late", "repeated", "foreign"])
@in_virtual_time
async def test_the_gateways_properties_are_passed_on_and_retained_data_is_skipped(in_memory, monkeypatch, flag) -> None:
    source, _ = await in_memory.start("give")
    monkeypatch.setattr(Republisher, "take", Mock(return_value=[]))
    monkeypatch.setattr(Republisher, "awaits_birth", lambda *_: True)
    assert source.deliver("t", b"old", retain=True).ack.called
    assert source.deliver("t", b"new", id="7", received="5", qos="2", **{flag: "1"}).postpone.called
    flags = {"late": False, "repeated": False, "foreign": False, flag: True}
    Republisher.take.assert_called_once_with("7", "t", b"new", T0 + 500, received=5, qos=1, **flags)


@in_virtual_time
async def test_a_lost_source_is_subscribed_and_asked_again(in_memory, monkeypatch) -> None:
    for name in ("gateway_lost", "ask_all"):
        monkeypatch.setattr(Republisher, name, Mock(return_value=[ToSource(name, b"")]))
    source, _ = await in_memory.start("give")
    source.lost.set()
    await asyncio.sleep(0.1)
    assert (source.reopen.mock_calls, source.subscribe.call_count) == ([call(3), call(900)], 2)
    assert [sent.args[0] for sent in source.send.mock_calls] == ["ask_all", "gateway_lost", "ask_all"]


@in_virtual_time
async def test_an_unreachable_destination_gives_way_to_the_next_with_its_own_login(in_memory) -> None:
    await in_memory.start("down", "give")
    logins = [(client.options["username"], client.options["password"]) for client in in_memory.clients.values()]
    assert logins == [(name, name.encode()) for name in ("take", "take", "down", "give")]
    assert (in_memory.driver.totals.sessions, in_memory.driver.totals.sent["NBIRTH"]) == (1, 1)
