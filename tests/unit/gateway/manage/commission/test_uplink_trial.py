"""The connection test reports each successful step and stops at the first failure."""

import asyncio
import base64
from pathlib import Path
from unittest.mock import AsyncMock, Mock, create_autospec

import pytest

from gateway.broker.net.small_client import ClientError
from gateway.broker.services.uplink.connect import DialError
from gateway.broker.services.uplink.core_config import NO_HEARTBEAT
from gateway.common.settings.groups.uplink import parsed
from gateway.manage.commission import uplink_trial as connection_test
from gateway.manage.commission.uplink_trial import trial
from gateway.mqtt.encode import make_publish
from gateway.mqtt.packets import Connack, Properties, Suback, Subscribe, Unsubscribe
from tests.support.process.harness import free_port
from tests.support.uplink.mock_remote import FakeRemote, Told
from tests.unit.gateway.broker.services.uplink.uplink_gateway import tried

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("version", ["5", "3.1.1"])
async def test_all_steps_succeed_against_a_working_broker(version: str) -> None:
    async with FakeRemote() as remote:
        steps = await tried(remote, version=version, user="u", password="p")
        assert steps == ["DNS", "TCP", "CONNECT", "SUBSCRIBE", "PUBLISH", "heartbeat", "status"]
        (connect,) = remote.connects
        assert (connect.client_id, connect.username, connect.password) == ("me-test", "u", b"p")
        assert connect.clean_start


async def test_websocket_handshake_is_reported_as_a_separate_step() -> None:
    async with FakeRemote(websocket=True) as remote:
        steps = await tried(remote, addresses=[f"ws://127.0.0.1:{remote.port}"])
        assert steps == ["DNS", "TCP", "WebSocket", "CONNECT", "SUBSCRIBE", "PUBLISH", "heartbeat", "status"]


async def test_each_failure_is_reported_at_its_step() -> None:
    async with FakeRemote() as remote:
        remote.connack = 0x86
        assert (await tried(remote))[
            -1
        ] == "CONNECT failed: bad user name or password (0x86): check the user name and password"
        remote.connack, remote.silent = 0, True
        assert (await tried(remote, connack_timeout=1))[-1] == "CONNECT failed: no answer within 1 s"
        remote.silent, remote.forwards = False, False
        assert (await tried(remote, connack_timeout=1))[
            -1
        ] == f"heartbeat failed: no answer within 1 s: {NO_HEARTBEAT.format(name='u')}"
        remote.denies = {"h"}
        assert (await tried(remote, heartbeat_topic="h"))[-1].startswith("SUBSCRIBE failed: h: not authorized (0x87)")
    remote.port = free_port()
    assert (await tried(remote))[-1] == f"TCP failed: 127.0.0.1 port {remote.port}: Connection refused"


async def test_connection_test_sends_the_real_uplink_connect_and_checks_each_rule() -> None:
    rules = [{"direction": "in", "filter": f"command/{number}"} for number in range(9)]
    async with FakeRemote() as remote:
        remote.denies = {"command/8"}
        steps = await tried(remote, rules=rules, heartbeat=0)
        assert steps[3:] == ["status", *["in"] * 8, "in failed: command/8: not authorized (0x87)"]
        (connect,) = remote.connects
        assert connect.will is not None
        assert connect.properties is not None
        assert (connect.will.retain, connect.properties.user_properties) == (
            True,
            [("uplink-origin", "test"), ("forebay-decisions", "1"), ("forebay-lines", "1")],
        )


async def test_a_rule_that_the_preset_forbids_fails_at_once() -> None:
    async with FakeRemote() as remote:
        (step,) = await tried(remote, preset="azure-iot-hub", client_id="d")
        assert step.endswith('takes messages only with remote_prefix = "devices/d/messages/events/"')


@pytest.mark.parametrize(("password", "last"), [("right", "status"), ("wrong", "proxy failed")])
async def test_connection_test_works_through_a_proxy(tmp_path: Path, password: str, last: str) -> None:
    async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while data := await reader.read(65_536):
            writer.write(data)
        writer.close()

    async def proxy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        request = await reader.readuntil(b"\r\n\r\n")
        if not request.startswith(b"CONNECT broker.invalid:1883 ") or base64.b64encode(b"gw:right") not in request:
            writer.write(b"HTTP/1.1 407 Proxy Authentication Required\r\n\r\n")
            writer.close()
            ended.set()
            return
        far_reader, far_writer = await asyncio.open_connection("127.0.0.1", remote.port)
        writer.write(b"HTTP/1.1 200 Connection established\r\n\r\n")
        await asyncio.gather(copy(reader, far_writer), copy(far_reader, writer))
        ended.set()

    ended = asyncio.Event()
    (tmp_path / "pw").write_text(password + "\n")
    async with FakeRemote() as remote, await asyncio.start_server(proxy, "127.0.0.1", 0) as server:
        steps = await tried(
            remote,
            addresses=["mqtt://broker.invalid"],
            proxy=f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}",
            proxy_user="gw",
            proxy_password_file=str(tmp_path / "pw"),
        )
        assert steps[-1].startswith(last)
        assert password == "right" or "407" in steps[-1]
        await asyncio.wait_for(ended.wait(), 60)  # or its sockets outlive the event loop


class MockBroker:
    """Stands in for the test's client, and answers as a broker that ``refuses`` some CONNECTs."""

    def __init__(self, monkeypatch, refuses=lambda connect: False):
        self.sent, self.steps, self.refuses, self.properties = [], {}, refuses, None
        self.client = AsyncMock(send=self.sent.append, write=Mock(), expect=self.expect, closed=asyncio.Event())
        monkeypatch.setattr(connection_test, "SmallClient", lambda *_: self.client)
        monkeypatch.setattr(connection_test, "dial", create_autospec(connection_test.dial, return_value=Mock()))

    async def expect(self, step, kind):
        if kind is Connack:
            return Connack(False, 0x87 if self.refuses(self.sent[-1]) else 0, self.properties)
        return Suback(2, [1])

    async def test(self, topics=(), **keys):
        rules = [
            {"direction": "in", "filter": "c"},
            {"direction": "out", "filter": "#", "local_prefix": "here/", "remote_prefix": "there/"},
        ]
        keys = {"status_topics": "both"} | keys
        row = parsed({"name": "u", "addresses": ["mqtt://127.0.0.1:1"], "rules": rules, "heartbeat": 0} | keys, "")
        await trial(row, row.addresses[0], "me", self.steps.__setitem__, topics)


@pytest.mark.parametrize(("client_id", "is_own"), [("me", False), ("other", True)])
async def test_session_and_retained_state_of_the_real_uplink_are_left_alone(monkeypatch, client_id, is_own):
    broker = MockBroker(monkeypatch)
    await broker.test(client_id=client_id, status_topic="s")
    connect, *_, before_last, disconnect = broker.sent
    assert not connect.will.retain
    assert [
        connect.clean_start,
        isinstance(before_last, Unsubscribe),
        disconnect.properties.session_expiry_interval == 0,
    ] == [is_own] * 3


@pytest.mark.parametrize(
    ("refuses", "advice"),
    [
        (lambda connect: connect.will, "status_topics"),
        (lambda connect: connect.properties.user_properties, "origin_property"),
    ],
)
async def test_feature_that_causes_a_refusal_is_named(monkeypatch, refuses, advice):
    with pytest.raises(DialError, match=advice):
        await MockBroker(monkeypatch, refuses).test()


async def test_refused_bridge_flag_is_no_failure_and_limits_and_remote_topics_are_reported(monkeypatch):
    broker = MockBroker(monkeypatch, lambda connect: connect.bridge)
    broker.properties = Properties()
    broker.properties.maximum_qos = broker.properties.retain_available = 0
    await broker.test(["here/a"], version="3.1.1", try_private=True)
    assert broker.steps["CONNECT"] == "as me, QoS up to 0, no retained messages"
    broker.client.publish.assert_called_once_with("there/a", b"")


@pytest.mark.parametrize("topic", ["there/a", "here/+", "here/#", "here/a/b"])
async def test_topic_that_the_uplink_would_not_send_is_refused(monkeypatch, topic):
    with pytest.raises(DialError, match=r"^out: "):
        await MockBroker(monkeypatch).test([topic], max_topic_levels=2)


@pytest.mark.parametrize(("method", "error"), [("outlasts", "^status: s: closed: "), ("publish", "^out: closed$")])
async def test_disconnect_after_a_publish_names_the_step(monkeypatch, method, error):
    broker = MockBroker(monkeypatch)
    getattr(broker.client, method).side_effect = ClientError("PUBLISH", "closed")
    with pytest.raises(DialError, match=error):
        await broker.test(["here/a"], status_topic="s")


async def test_bridge_awaits_no_heartbeat_and_publishes_no_status_that_is_off(monkeypatch):
    broker = MockBroker(monkeypatch)
    await broker.test(
        ["here/a"], version="3.1.1", try_private=True, heartbeat=30, status_topics="off", max_topic_levels=2
    )
    assert list(broker.steps) == ["CONNECT", "SUBSCRIBE", "PUBLISH", "heartbeat", "out", "in"]
    assert broker.steps["heartbeat"].startswith("not awaited")


@pytest.mark.parametrize(("topic", "works"), [("spBv1.0/STATE/scada", True), ("spBv1/0/STATE/scada", False)])
async def test_renamed_sparkplug_topic_is_named(monkeypatch, topic, works):
    answer = Told.answer

    def with_retained_state(link, packet):
        answer(link, packet)
        if isinstance(packet, Subscribe):
            link.write(make_publish(topic, b"{}", 0, version=5).frame)

    monkeypatch.setattr(Told, "answer", with_retained_state)
    async with FakeRemote() as remote:
        last = (await tried(remote, heartbeat=0, sparkplug={"primary_host": "scada"}))[-1]
    assert last == "Sparkplug" if works else "as RabbitMQ does" in last
