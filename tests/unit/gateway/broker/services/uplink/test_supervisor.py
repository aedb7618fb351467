"""An uplink on loopback: connecting, failover, stalls, certificate renewal and pausing."""

import asyncio
import ssl
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock, call

import pytest
import trustme

from gateway.broker.features.bridge_port import BridgePort
from gateway.broker.features.uplink.port import UplinkPort
from gateway.broker.services.uplink import state_machine
from gateway.broker.services.uplink.health import Traffic
from gateway.broker.services.uplink.saved_state import SavedState
from gateway.broker.services.uplink.supervisor import Supervisor
from gateway.common.base.uplink_config import CONNECTED, DENIED, LOST, REFUSED, STATUS, UNWELCOME, Activity, Event
from gateway.common.settings.groups.uplink import parsed
from gateway.mqtt.packets import Publish
from tests.support.process.harness import free_port
from tests.support.uplink.mock_remote import FakeRemote
from tests.unit.gateway.broker.services.uplink.conftest import server_tls
from tests.unit.gateway.broker.services.uplink.uplink_gateway import gateway

pytestmark = pytest.mark.slow


async def test_uplink_connects_and_verifies_forwarding() -> None:
    async with FakeRemote() as remote, gateway() as here:
        here.begin([f"mqtt://127.0.0.1:{remote.port}"])
        await here.is_in(state_machine.FORWARDING)
        view = here.supervisor.view(here.now()) if here.supervisor else {}
        assert view["address"] == f"mqtt://127.0.0.1:{remote.port}"
        assert view["error"] is None
        assert view["remote_client_id"] == "forebay-gw-u" == remote.connects[0].client_id
        assert here.retained("$SYS/broker/connection/forebay-gw-u/state") == b"1"
    assert here.retained("$SYS/broker/connection/forebay-gw-u/state") == b"0"


async def test_reconnects_after_a_broken_link() -> None:
    async with FakeRemote() as remote, gateway() as here:
        here.begin([f"mqtt://127.0.0.1:{remote.port}"])
        for times in range(1, 4):
            await here.until(lambda: here.state() == state_machine.FORWARDING and remote.dials == times, "the link")  # noqa: B023
            remote.cut()
            await here.until(lambda: here.state() != state_machine.FORWARDING, "its end")
        await here.is_in(state_machine.FORWARDING)


async def test_uplink_connects_once_the_remote_broker_is_up() -> None:
    port = free_port()
    async with gateway() as here:
        here.begin([f"mqtt://127.0.0.1:{port}"])
        await here.until(lambda: "Connection refused" in here.text.getvalue(), "the reason")
        async with FakeRemote(port=port):
            await here.is_in(state_machine.FORWARDING)
            assert here.text.getvalue().count("Connection refused") == 1


async def test_backoff_is_cut_short_while_the_broker_is_unreachable(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(state_machine, "FIRST_MS", 86_400_000)
    monkeypatch.setattr(state_machine, "LAST_MS", 86_400_000)
    port = free_port()
    async with gateway() as here:
        here.begin([f"mqtt://127.0.0.1:{port}"])
        await here.until(lambda: "Connection refused" in here.text.getvalue(), "the reason")
        async with FakeRemote(port=port):
            await here.is_in(state_machine.FORWARDING)


async def test_fails_over_to_the_next_address_and_back_to_the_first() -> None:
    first, port = FakeRemote(), free_port()
    first.port = port
    async with FakeRemote() as second, gateway() as here:
        here.begin([f"mqtt://127.0.0.1:{port}", f"mqtt://127.0.0.1:{second.port}"], hold_off="1s")
        await here.is_in(state_machine.FORWARDING)
        assert second.links
        async with first:
            await here.until(lambda: first.links and not second.links, "the return to the first")
            await here.is_in(state_machine.FORWARDING)


async def test_refused_connect_is_logged_with_its_reason_and_backed_off() -> None:
    async with FakeRemote() as remote, gateway() as here:
        remote.connack = 0x87
        here.begin([f"mqtt://127.0.0.1:{remote.port}"])
        await here.is_in(state_machine.REFUSED)
        assert f"mqtt://127.0.0.1:{remote.port}: CONNECT: not authorized (0x87)" in here.text.getvalue()
        await asyncio.sleep(0.3)
        assert remote.dials == 1


async def test_uplink_fails_over_when_the_remote_broker_does_not_forward() -> None:
    async with FakeRemote() as first, FakeRemote() as second, gateway() as here:
        first.forwards = False
        addresses = [f"mqtt://127.0.0.1:{one.port}" for one in (first, second)]
        here.begin(addresses, heartbeat="200ms")
        await here.until(lambda: second.links, "the other address")
        await here.is_in(state_machine.FORWARDING)
        assert (
            f"WARNING uplink u: {addresses[0]} accepts messages but does not forward them: heartbeat "
            in here.text.getvalue()
        )


async def test_stall_ends_when_the_only_remote_broker_forwards_again() -> None:
    async with FakeRemote() as remote, gateway() as here:
        here.begin([f"mqtt://127.0.0.1:{remote.port}"], heartbeat="200ms")
        await here.is_in(state_machine.FORWARDING)
        remote.forwards = False
        await here.is_in(state_machine.STALLED)
        remote.forwards = True
        await here.is_in(state_machine.FORWARDING)
        assert remote.dials == 1


async def test_denied_heartbeat_is_not_treated_as_a_stall() -> None:
    async with FakeRemote() as remote, gateway() as here:
        remote.denies = {"forebay/heartbeat/forebay-gw-u"}
        supervisor = here.begin([f"mqtt://127.0.0.1:{remote.port}"], heartbeat="100ms")
        await here.until(lambda: supervisor.denied, "the refusal")
        await asyncio.sleep(0.5)
        view = supervisor.view(here.now())
        assert view["state"] == state_machine.CONNECTED
        assert "no heartbeat" in view["error"]
        assert supervisor.denied == {"forebay/heartbeat/forebay-gw-u": 0x87}


async def test_paused_uplink_stays_disconnected_until_resumed() -> None:
    async with FakeRemote() as remote, gateway() as here:
        supervisor = here.begin([f"mqtt://127.0.0.1:{remote.port}"], paused=True)
        await asyncio.sleep(0.2)
        assert (here.state(), remote.dials) == (state_machine.PAUSED, 0)
        supervisor.resume()
        await here.is_in(state_machine.FORWARDING)
        supervisor.pause()
        await here.until(lambda: not remote.links, "the end of the link")
        assert (here.state(), remote.dials) == (state_machine.PAUSED, 1)
        supervisor.resume()
        await here.is_in(state_machine.FORWARDING)


async def test_a_renewed_certificate_is_used_at_once(
    ca: trustme.CA, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("gateway.broker.services.uplink.supervisor.LOOK_MS", 100)
    context = server_tls(ca)
    context.verify_mode = ssl.CERT_REQUIRED
    ca.configure_trust(context)

    def issue(name: str) -> None:
        mine = ca.issue_cert(name, common_name=name)
        for part, pem in (("cert", mine.cert_chain_pems[0]), ("key", mine.private_key_pem)):
            pem.write_to_path(str(tmp_path / "fresh"))
            (tmp_path / "fresh").replace(tmp_path / f"{part}.pem")

    def seen() -> str:
        transport = remote.links[-1].transport if remote.links else None
        peer = transport.get_extra_info("peercert") if transport is not None else None
        return "" if peer is None else dict(pair[0] for pair in peer["subject"])["commonName"]

    issue("first")
    files: dict[str, Any] = {name: str(tmp_path / f"{name}.pem") for name in ("ca", "cert", "key")}
    async with FakeRemote(context) as remote, gateway() as here:
        here.begin([f"mqtts://localhost:{remote.port}"], **files)
        await here.is_in(state_machine.FORWARDING)
        assert seen() == "first"
        issue("second")
        await here.until(lambda: seen() == "second", "the new certificate")
        await here.is_in(state_machine.FORWARDING)
        dials = remote.dials
        (tmp_path / "cert.pem").write_text("half of it")
        await here.until(lambda: "cannot open a new connection" in here.text.getvalue(), "what is wrong with the file")
        assert (here.state(), remote.dials) == (state_machine.FORWARDING, dials)


async def test_missing_connack_times_out_and_the_uplink_reconnects() -> None:
    async with FakeRemote() as remote, gateway() as here:
        remote.silent = True
        here.begin([f"mqtt://127.0.0.1:{remote.port}"], connack_timeout=1)
        await here.until(lambda: "no answer" in here.text.getvalue(), "the end of patience")
        remote.silent = False
        await here.is_in(state_machine.FORWARDING)


async def test_messages_are_forwarded_to_the_remote_broker() -> None:
    async with FakeRemote() as remote, gateway() as here:
        here.begin([f"mqtt://127.0.0.1:{remote.port}"], heartbeat=0)
        await here.is_in(state_machine.CONNECTED)
        here.router.port(BridgePort).publish("t/1", b"x", 1, False, here.now())
        here.turn.touch()
        await here.until(lambda: remote.publishes, "the message")
        packet = remote.publishes[0]
        assert isinstance(packet, Publish)
        assert (packet.topic, packet.payload, packet.qos) == (b"t/1", b"x", 1)


@pytest.mark.parametrize("secure", [False, True])
async def test_uplink_connects_and_reconnects_over_a_websocket(ca: trustme.CA, tmp_path: Path, secure: bool) -> None:
    async with FakeRemote(server_tls(ca) if secure else None, websocket=True) as remote, gateway() as here:
        scheme = "wss" if secure else "ws"
        keys: dict[str, Any] = {"ca": str(tmp_path / "ca.pem")} if secure else {}
        here.begin([f"{scheme}://localhost:{remote.port}/mqtt"], **keys)
        await here.is_in(state_machine.FORWARDING)
        here.router.port(BridgePort).publish("t/1", b"x" * 100_000, 1, False, here.now())
        here.turn.touch()
        await here.until(lambda: remote.publishes[-1].topic == b"t/1", "the message")
        remote.cut()
        await here.until(lambda: remote.dials == 2, "the next link")
        await here.is_in(state_machine.FORWARDING)


async def test_server_without_websocket_support_is_reported() -> None:
    async with FakeRemote() as remote, gateway() as here:
        here.begin([f"ws://127.0.0.1:{remote.port}"])
        await here.until(lambda: "WebSocket: no WebSocket" in here.text.getvalue(), "the reason")


def row_of(ports=(1, 2), **keys):
    table = {"name": "u", "client_id": "edge", "rules": [{"direction": "in", "filter": "c"}], "hold_off": "60s"}
    return parsed(table | {"addresses": [f"mqtt://127.0.0.1:{port}" for port in ports]} | keys, "")


class Scripted:
    """A supervisor without sockets. The test gives it the core's events and fires its timer."""

    def __init__(self, monkeypatch, folder):
        self.now, self.logins, self.connections, self.candidate = 1000, [], [], None
        saved = asyncio.Future()
        saved.set_result(None)
        self.site = Mock(remembered=SavedState(folder), save_soon=lambda: saved)
        self.site.turn.now, self.site.turn.touch, self.port = (
            lambda: self.now,
            lambda: None,
            self.site.turn.router.port(UplinkPort),
        )
        self.activity, self.counters = Activity(pongs=1), {"acknowledged": 0}
        self.port.configure_mock(takes_summary=lambda _: False, connection_to_central=lambda _: None)
        self.port.configure_mock(activity=lambda _: self.activity, row=lambda *_: self.counters, beat=lambda *_: False)
        monkeypatch.setattr("gateway.broker.services.uplink.supervisor.dial", self.dial)
        monkeypatch.setattr(
            "gateway.broker.services.uplink.supervisor.MqttProtocol", lambda *given: self.logins.append(given[-1])
        )

    async def dial(self, row, remote):
        self.connections.append(Mock(candidate=self.candidate, error=None, traffic=Traffic))
        return self.connections[-1]

    async def start(self, **keys):
        self.uplink = Supervisor(row_of(**keys), self.site, False)
        self.uplink._loop = SimpleNamespace(create_task=asyncio.create_task, call_later=self.call_later)
        self.uplink.start()
        await self.wait(0)

    def call_later(self, delay_s, callback):
        self.delay_s, self.timer = delay_s, callback

    async def wait(self, ms):
        """Return the port of the connection that was opened, if any."""
        before = len(self.logins)
        self.now += ms
        self.timer()
        for _ in range(5):
            await asyncio.sleep(0)
        return int(self.logins[-1].remote[-1]) if len(self.logins) > before else None

    def event(self, kind, code=0, text="", of=-1, **fields):
        event = Event(self.logins[of], kind, code, text)
        for name, value in fields.items():
            setattr(event, name, value)
        self.uplink.on_event(event)

    def view(self, *keys):
        row = self.uplink.view(self.now)
        return [row[key] for key in keys]

    def published(self):
        return [sent.args[:2] for sent in self.site.turn.router.port(BridgePort).publish.call_args_list]


@pytest.fixture
async def scripted(monkeypatch, tmp_path):
    scripted = Scripted(monkeypatch, tmp_path)
    yield scripted
    scripted.uplink.stop()
    scripted.site.log.defect.assert_not_called()


async def test_status_has_the_recent_rate_and_only_the_denials_of_this_connection(scripted):
    await scripted.start()
    scripted.event(CONNECTED, expiry_s=0)
    scripted.event(DENIED, 0x87, "c")
    for scripted.counters["acknowledged"] in (100, 135):
        await scripted.wait(5000)
    assert scripted.view("since_s", "rate_s", "denied", "remote_session_expiry_s", "error") == [
        10,
        7,
        {"c": 0x87},
        0,
        None,
    ]
    assert scripted.delay_s == 1
    scripted.event(LOST, text="reset")
    assert scripted.view("rate_s", "address") == [0, None]
    assert await scripted.wait(100) == 1
    scripted.event(CONNECTED)
    scripted.event(LOST, of=0)
    assert scripted.view("state", "denied", "last_error") == ["connected", {}, "mqtt://127.0.0.1:1: reset"]
    assert [login.id_offset > 0 for login in scripted.logins] == [True, False]


async def test_cause_of_a_block_is_shown_after_two_seconds_and_a_pause_stops_the_clock(scripted):
    scripted.activity, scripted.counters["blocked"] = Activity(waiting=True), "quota"
    await scripted.start()
    scripted.event(CONNECTED)
    for expected in (["connected", None, None], ["stalled", "quota", "quota"]):
        await scripted.wait(1000)
        assert scripted.view("state", "error", "blocked") == expected
    scripted.port.ping.assert_called_with("u", 3000)
    scripted.uplink.pause()
    scripted.uplink.reconfigure(row_of(keep_alive=9))
    assert await scripted.wait(9000) is None
    assert scripted.view("state", "blocked", "no_progress_s") == ["paused", None, 2]
    scripted.uplink.resume()
    await scripted.wait(3000)
    assert scripted.view("no_progress_s") == [5]


@pytest.mark.parametrize(
    ("kind", "code", "port", "bridge"), [(REFUSED, 1, 1, False), (LOST, 0, 1, False), (REFUSED, 5, 2, True)]
)
async def test_bridge_flag_is_dropped_only_if_it_may_be_the_cause(scripted, kind, code, port, bridge):
    await scripted.start(version="3.1.1", try_private=True)
    scripted.event(kind, code)
    assert (await scripted.wait(100), scripted.logins[-1].bridge) == (port, bridge)


async def test_refused_will_is_left_out_until_the_uplink_is_resumed(scripted):
    await scripted.start(status_topic="s", ports=[1])
    for state in ("waiting", "refused"):
        scripted.event(REFUSED, 0x90)
        assert scripted.view("state") == [state]
        await scripted.wait(100)
    assert "status topic s" in str(scripted.view("warnings"))
    scripted.uplink.pause()
    scripted.uplink.resume()
    await scripted.wait(0)
    assert [login.status_topic for login in scripted.logins] == ["s", "", "s"]


async def test_each_ip_address_is_tried_before_the_next_name(scripted):
    scripted.candidate = Mock(count=2, ip="127.0.0.1")
    await scripted.start()
    for port in (1, 2, 2):
        scripted.event(REFUSED, 0x88)
        assert await scripted.wait(100) == port
    assert scripted.candidate.failed.call_count == 3


@pytest.mark.parametrize(
    ("fields", "error", "alarm"),
    [
        ({}, None, True),
        ({"code": 0x8E}, None, True),
        ({"code": 0x8B}, None, False),
        ({"unanswered": ["c"]}, None, False),
        ({"unprovoked": False}, None, False),
        ({}, TimeoutError(), False),
        ({}, ConnectionResetError(), False),
    ],
)
async def test_only_unexplained_orderly_closes_and_named_takeovers_raise_the_alarm(scripted, fields, error, alarm):
    await scripted.start()
    for _ in range(10):
        scripted.event(CONNECTED)
        scripted.connections[-1].error = error
        scripted.event(LOST, **{"unprovoked": True, "moved": True} | fields)
        retried_at_once = await scripted.wait(100)
        await scripted.wait(30_000)
    assert any(scripted.view("takeovers")) == alarm
    assert scripted.logins[-1].contested == (not retried_at_once) == (alarm or isinstance(error, ConnectionError))


async def test_suspect_message_is_tried_at_the_same_broker_without_a_send_timeout(scripted):
    await scripted.start()
    for blamed, port in [(True, 1), (False, 2)]:
        scripted.event(CONNECTED)
        scripted.event(LOST, blamed=blamed)
        assert (await scripted.wait(100), scripted.connections[-1].without_send_timeout.called) == (port, blamed)


@pytest.mark.parametrize(("ports", "port"), [((1, 3, 2), 2), ((3, 2), 3), ((1, 3), 1)])
async def test_new_settings_keep_the_standby_unless_it_is_removed_or_the_primary_changes(scripted, ports, port):
    await scripted.start(status_topic="old")
    scripted.event(LOST)
    await scripted.wait(100)
    scripted.event(CONNECTED)
    scripted.uplink.reconfigure(row_of(ports, status_topic="new"))
    assert await scripted.wait(0) == port
    scripted.event(LOST, of=-2, replaced=True)
    scripted.event(CONNECTED)
    assert scripted.published() == [("old", b"0"), ("old", b"1"), ("old", b"0"), ("new", b"1")]


async def test_connection_with_old_settings_ends_when_the_new_ones_fail(scripted):
    await scripted.start()
    scripted.event(CONNECTED)
    scripted.uplink.reconfigure(row_of(user="wrong"))
    await scripted.wait(0)
    assert not scripted.port.close.called
    scripted.event(REFUSED, 0x86)
    assert (scripted.port.close.called, scripted.view("address")) == (True, [None])


@pytest.mark.parametrize("vacated", [False, True])
async def test_standby_is_visited_without_a_will_unless_its_session_was_emptied(scripted, vacated):
    await scripted.start()
    scripted.event(LOST)
    await scripted.wait(100)
    scripted.event(CONNECTED)
    assert (await scripted.wait(60_000), scripted.logins[-1].visits) == (1, False)
    scripted.event(LOST, of=-2, replaced=True, vacated=vacated)
    scripted.event(CONNECTED)
    assert await scripted.wait(120_000) == (None if vacated else 2)
    if not vacated:
        visit = scripted.logins[-1]
        assert (visit.visits, visit.status_topic, visit.beat_topic) == (True, "", "")
        scripted.event(CONNECTED)
        assert await scripted.wait(0) == 1


@pytest.mark.parametrize("for_good", [False, True])
async def test_only_a_removed_uplink_ends_its_subscriptions(scripted, for_good):
    await scripted.start(heartbeat=0, status_topics="off")
    scripted.event(CONNECTED)
    scripted.uplink.stop(for_good)
    assert scripted.port.unsubscribe.call_args_list == [call("u", ["c"], 1000)] * for_good
    assert scripted.published() == []


async def test_status_topic_that_ends_a_connection_is_left_out_of_the_next(scripted):
    await scripted.start(status_topics="both")
    scripted.event(CONNECTED)
    scripted.event(UNWELCOME, text=STATUS)
    scripted.event(LOST, blamed=True)
    await scripted.wait(100)
    assert [bool(login.status_topic) for login in scripted.logins] == [True, False]


async def test_defect_in_an_attempt_is_shown_and_does_not_end_the_retries(scripted, monkeypatch):
    await scripted.start()
    scripted.event(LOST)
    with monkeypatch.context() as patch:
        patch.setattr("gateway.broker.services.uplink.supervisor.dial", Mock(side_effect=KeyError))
        await scripted.wait(100)
    assert (scripted.view("error"), await scripted.wait(100)) == (["mqtt://127.0.0.1:2: KeyError"], 1)
    scripted.site.log.defect.assert_called_once()
    scripted.site.log.defect.reset_mock()


async def test_visit_ends_if_the_way_back_to_the_primary_fails(scripted):
    await scripted.start()
    scripted.event(LOST)
    for wait_ms in (100, 60_000, 120_000):
        await scripted.wait(wait_ms)
        scripted.event(CONNECTED)
    assert (scripted.logins[-1].visits, await scripted.wait(0)) == (True, 1)
    scripted.event(LOST)
    assert scripted.view("address") == [None]
    assert (await scripted.wait(100), scripted.logins[-1].visits) == (2, False)


async def test_missing_certificate_is_tried_as_soon_as_it_is_there(tmp_path, monkeypatch):
    monkeypatch.setattr(state_machine, "REFUSED_MS", 86_400_000)
    monkeypatch.setattr("gateway.broker.services.uplink.supervisor.SAMPLE_MS", 10)
    async with gateway() as here:
        here.begin([f"mqtts://127.0.0.1:{free_port()}"], ca=str(tmp_path / "ca.crt"))
        await here.is_in(state_machine.REFUSED)
        (tmp_path / "ca.crt").write_text("no certificate")
        await here.until(lambda: here.text.getvalue().count("ca.crt") > 1, "the next attempt")
