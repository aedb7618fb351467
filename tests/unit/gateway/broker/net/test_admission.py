import asyncio
import socket
import threading
import time
from collections.abc import AsyncIterator
from itertools import pairwise
from typing import cast
from unittest.mock import Mock

import pytest

from gateway.broker.core.router import Router
from gateway.broker.features.builtin import FEATURES
from gateway.broker.features.source_port import SourcePort
from gateway.broker.net import admission
from gateway.broker.net.admission import THREADS, Admission, Logins
from gateway.broker.net.connection import MqttProtocol, Turn
from gateway.broker.net.flapping import Flapping
from gateway.broker.net.throttle import Failures
from gateway.common.base.limits import Limits
from tests.support.mqtt import wire_format as mqtt
from tests.support.process.waiting import until
from tests.unit.gateway.broker.net.stepped_loop import Loop, Transport


class AdmissionRig:
    """Connections over socket pairs, with a ``verify`` password check that the test controls."""

    def __init__(self) -> None:
        loop = asyncio.get_running_loop()
        self.router = Router(Limits(), None, 0, 1, FEATURES)
        self.turn = Turn(self.router, lambda: 0, loop.call_soon, self.after, lambda peer, error: None)
        self.admission = Admission(self.turn)
        self.most = 0
        self.asked: list[str] = []  # the users whose passwords were hashed
        self._lock = threading.Lock()
        self._now = 0

    def after(self, now: int) -> None:
        self.admission.run()

    def verify(self, username: str, password: bytes) -> bool:
        with self._lock:
            self._now += 1
            self.most = max(self.most, self._now)
            self.asked.append(username)
        time.sleep(0.02)
        with self._lock:
            self._now -= 1
        if username == "breaks":
            raise RuntimeError("of the password file")
        return (username, password) == ("ann", b"secret")

    async def connack(
        self,
        anonymous: bool,
        username: str | None = None,
        password: str | None = None,
        version: int = 4,
        peer: str = "10.0.0.1:5000",
        client_id: str = "",
    ) -> int:
        """The reason code of the CONNACK."""
        ours, theirs = socket.socketpair()
        theirs.setblocking(False)
        connection = MqttProtocol(self.turn, peer, anonymous)
        loop = asyncio.get_running_loop()
        await loop.connect_accepted_socket(lambda: cast(asyncio.Protocol, connection), theirs)
        reader, writer = await asyncio.open_connection(sock=ours)
        writer.write(mqtt.connect(client_id, version, username=username, password=password))
        async with asyncio.timeout(60):
            answer = await reader.read(4)
        writer.close()
        await writer.wait_closed()
        if not answer:
            raise ConnectionResetError
        assert answer[0] == 0x20
        return answer[3]


@pytest.fixture
async def rig() -> AsyncIterator[AdmissionRig]:
    made = AdmissionRig()
    yield made
    made.admission.close()


async def test_without_users_the_anonymous_setting_applies_to_every_client(rig: AdmissionRig) -> None:
    assert await rig.connack(True) == 0
    assert await rig.connack(True, "ann", "any") == 0
    assert await rig.connack(False) == 5
    assert await rig.connack(False, "ann", "any") != 0
    assert await rig.connack(False, version=5) == 0x87


async def test_with_users_credentials_are_checked_even_on_anonymous_listeners(rig: AdmissionRig) -> None:
    rig.admission.verify = rig.verify
    for anonymous in (True, False):
        assert await rig.connack(anonymous, "ann", "secret") == 0
        assert await rig.connack(anonymous, "ann", "wrong") in (4, 5)
        assert await rig.connack(anonymous, "ann", "wrong", version=5) == 0x86
        assert await rig.connack(anonymous, "breaks", "x") in (4, 5)
    assert await rig.connack(True) == 0
    assert await rig.connack(False) == 5


async def test_a_password_without_a_slow_hash_needs_no_worker(rig: AdmissionRig) -> None:
    rig.admission.verify = rig.verify
    rig.admission.verify_at_once = lambda username, password: (username, password) == ("press", b"generated")
    assert await rig.connack(False, "press", "generated") == 0
    assert rig.asked == []
    assert await rig.connack(False, "press", "wrong") == 4
    assert await rig.connack(False, "ann", "secret") == 0


async def test_concurrent_logins_share_a_limited_thread_pool(rig: AdmissionRig) -> None:
    rig.admission.verify = rig.verify
    codes = await asyncio.gather(*(rig.connack(False, f"x{number}", "wrong") for number in range(20)))
    assert codes == [4] * 20
    assert len(rig.asked) == 20
    assert rig.most == THREADS


async def test_no_client_is_admitted_after_close(rig: AdmissionRig) -> None:
    rig.admission.close()
    with pytest.raises(ConnectionResetError):
        await rig.connack(True)


async def test_password_is_hashed_once_and_cached_until_the_users_change(rig: AdmissionRig) -> None:
    verify = rig.verify
    rig.admission.verify = verify
    for _ in range(3):
        assert await rig.connack(False, "ann", "secret") == 0
    assert await rig.connack(False, "ann", "wrong") == 4
    assert await rig.connack(False, "annsecret", "") == 4
    assert rig.asked == ["ann", "ann", "annsecret"]
    rig.admission.forget()
    assert await rig.connack(False, "ann", "secret") == 0
    assert rig.asked == ["ann", "ann", "annsecret", "ann"]


async def test_login_cache_is_cleared_when_users_change(rig: AdmissionRig) -> None:
    started, go_on = threading.Event(), threading.Event()

    def slow(username: str, password: bytes) -> bool:
        started.set()
        return go_on.wait(60)

    rig.admission.verify = slow
    login = asyncio.create_task(rig.connack(False, "ann", "old"))
    await asyncio.to_thread(started.wait, 60)
    rig.admission.forget()
    rig.admission.verify = rig.verify
    go_on.set()
    assert await login == 4, "checked again, against the new users"
    assert await rig.connack(False, "ann", "old") == 4


@pytest.mark.parametrize(("version", "reason"), [(4, 3), (5, 0x9F)])
async def test_repeated_wrong_passwords_are_refused_without_hashing(
    rig: AdmissionRig, version: int, reason: int
) -> None:
    rig.admission.verify = rig.verify
    rig.admission.failures = Failures(3)
    assert await rig.connack(False, "ann", "secret") == 0
    wrong = 4 if version == 4 else 0x86
    codes = [await rig.connack(False, "eve", "wrong", version) for _ in range(6)]
    assert codes == [wrong] * 3 + [reason] * 3
    assert rig.asked == ["ann", "eve", "eve", "eve"]
    codes = [await rig.connack(False, f"guess{i}", "wrong", version) for i in range(13)]
    assert codes == [wrong] * 12 + [reason]
    assert await rig.connack(False, "ann", "secret", version) == 0, "who was in before comes in again"
    assert await rig.connack(False, "new", "secret", version) == reason
    assert await rig.connack(False, "x", "wrong", version, peer="10.0.0.2:5000") == wrong
    assert await rig.connack(True, None, None, version) == 0


async def test_a_flood_of_wrong_passwords_costs_few_hashes(rig: AdmissionRig) -> None:
    rig.admission.verify = rig.verify
    rig.admission.failures = Failures(3)
    codes = await asyncio.gather(*(rig.connack(False, "x", "wrong") for _ in range(40)))
    assert sorted(set(codes)) == [3, 4]
    assert len(rig.asked) <= 3 + THREADS


async def test_waiting_logins_are_refused_one_per_event_loop_iteration(rig: AdmissionRig) -> None:
    """Live messages are handled between two refusals, and repeated calls must not increase the logins handled per
    iteration.
    """
    go = threading.Event()
    rig.admission.verify = lambda _username, _password: not go.wait(60)
    rig.admission.failures = Failures(1)
    logins = [asyncio.create_task(rig.connack(False, "x", "wrong")) for _ in range(40)]
    waiting = rig.admission._waiting
    await until(lambda: len(waiting) == 40 - THREADS)
    go.set()
    left = [len(waiting)]
    while waiting:
        await asyncio.sleep(0)
        left.append(len(waiting))
    assert max(before - after for before, after in pairwise(left)) == 1
    assert set(await asyncio.gather(*logins)) == {3, 4}


@pytest.mark.parametrize(("version", "reason"), [(4, 5), (5, 0x8A)])
async def test_banned_client_is_refused_before_the_password_check(rig: AdmissionRig, version: int, reason: int) -> None:
    rig.admission.verify = rig.verify
    rig.admission.banned = lambda host, client_id, user: host == "10.0.0.9" or client_id == "bad" or user == "eve"
    assert await rig.connack(True, None, None, version, client_id="bad") == reason
    assert await rig.connack(False, "eve", "any", version) == reason
    assert await rig.connack(False, "ann", "secret", version, peer="10.0.0.9:1") == reason
    assert rig.asked == []
    assert await rig.connack(False, "ann", "secret", version, client_id="good") == 0


async def test_clients_that_share_a_password_cost_few_hashes(rig: AdmissionRig) -> None:
    """After a power cut all clients connect at once, before any login is cached."""
    rig.admission.verify = rig.verify
    codes = await asyncio.gather(*(rig.connack(False, "ann", "secret") for _ in range(150)))
    assert codes == [0] * 150
    assert len(rig.asked) <= THREADS


async def test_flapping_client_is_banned_and_reported(rig: AdmissionRig) -> None:
    rig.admission.flapping = Flapping(3, 1000, 5000)
    for peer in ("10.0.0.1:1", "10.0.0.2:1", "10.0.0.1:2"):
        assert await rig.connack(True, client_id="a", version=5, peer=peer) == 0
    assert await rig.connack(True, client_id="a", version=5, peer="10.0.0.2:2") == 0x8A
    (alarm,) = rig.router.take_alarms()
    assert "a has connected more than 3 times within 1 s, the last time from 10.0.0.1:2 and 10.0.0.2:2" in alarm
    assert await rig.connack(True, client_id="a", version=5) == 0x8A
    assert await rig.connack(True, client_id="b", version=5) == 0
    assert rig.admission.flapping.lift("a", 0)
    assert await rig.connack(True, client_id="a", version=5) == 0


async def test_only_authenticated_connections_count_as_flapping(rig: AdmissionRig) -> None:
    """If unauthenticated connections counted, anyone could get a client banned by using its name."""
    rig.admission.verify = rig.verify
    rig.admission.flapping = Flapping(3, 1000, 5000)
    for _ in range(10):
        assert await rig.connack(False, "ann", "wrong", client_id="a", version=5) == 0x86
    assert await rig.connack(False, "ann", "secret", client_id="a", version=5) == 0
    for _ in range(10):
        assert await rig.connack(True, client_id="", version=5) == 0


@pytest.fixture
async def stepped():
    loop = Loop()
    loop.admit, loop.admission = False, Admission(loop.turn)
    loop.admission._pool = Mock(submit=lambda work, *arguments: work(*arguments))
    return loop


async def is_admitted(loop, user="ann", realm=0, certificate=None, meanwhile=lambda: None):
    connection, transport = MqttProtocol(loop.turn, "plc:1", False), Transport()
    connection.realm, transport.get_extra_info = realm, {"peercert": certificate}.get
    connection.connection_made(transport)
    connection.data_received(mqtt.connect("", username=user, password="secret"))
    loop.admission.run()
    meanwhile()
    for _ in range(3):
        await asyncio.sleep(0)
    loop.run()
    return transport.writes == [b"\x20\x02\0\0"]


async def test_login_cache_is_limited_and_does_not_span_realms(stepped, monkeypatch):
    monkeypatch.setattr(admission, "KNOWN_MAX", 2)
    own, other = Mock(return_value=True), Mock(return_value=False)
    stepped.admission.verify, stepped.admission.realms = own, {5: Logins(other, "cn")}
    for user in "abcba":
        assert await is_admitted(stepped, user)
    assert [one.args[0] for one in own.mock_calls] == list("abca")
    assert not await is_admitted(stepped, "a", realm=5) and other.called


async def test_waiting_login_fails_if_the_password_file_is_deleted(stepped):
    stepped.admission.verify = lambda *_: True
    assert not await is_admitted(stepped, meanwhile=lambda: setattr(stepped.admission, "verify", None))


def certificate_of(name, end="Jan 1 00:00:00 1971 GMT"):
    return {"subject": [[("commonName", name)]], "notBefore": "Jan 1 00:00:00 1970 GMT", "notAfter": end}


@pytest.mark.parametrize(("name", "source"), [("eve", "cn"), ("", "cn"), ("bob", "off")])
async def test_banned_nameless_or_unused_certificate_admits_nobody(stepped, name, source):
    stepped.admission.banned, stepped.admission.certificate_user = lambda host, id, user: user == "eve", source
    assert not await is_admitted(stepped, certificate=certificate_of(name))


async def test_expiry_is_watched_until_the_client_uses_short_lived_certificates(stepped):
    assert await is_admitted(stepped, certificate=certificate_of("bob"))
    assert stepped.router.port(SourcePort).publishers.certificates == {"bob": (365 * 86_400, "plc")}
    assert await is_admitted(stepped, certificate=certificate_of("bob", "Feb 20 00:00:00 1970 GMT"))
    assert stepped.router.port(SourcePort).publishers.certificates == {}


async def test_waiting_logins_are_limited_and_a_client_that_has_left_costs_no_hash(stepped, monkeypatch):
    monkeypatch.setattr(admission, "WAITING_MAX", 2)
    stepped.admission.verify = Mock(return_value=True)
    links = {user: stepped.open() for user in ("gone", "ann", "late")}
    for user, (connection, _) in links.items():
        connection.data_received(mqtt.connect(user, username=user, password="secret"))
    stepped.admission.run()
    stepped.lose(links["gone"][0])
    for _ in range(5):
        await asyncio.sleep(0)
    stepped.admission.verify.assert_called_once_with("ann", b"secret")
    assert [user for user, (_, transport) in links.items() if transport.aborted] == ["late"]
