"""A remote host counts as present only for times at which that is proven."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock, call

import pytest

from gateway.broker.services.replay import host_watch
from gateway.broker.services.replay.host_watch import HOST_WAIT_MS, OFFLINE_WAIT_MS, HostWatch
from gateway.broker.services.uplink.connect import DialError
from gateway.broker.services.uplink.state_machine import STEADY_MS
from gateway.common.settings.groups.uplink import parsed

ONLINE, OFFLINE = b'{"online":true,"timestamp":%d}', b'{"online":false,"timestamp":%d}'


class Link:
    pinged_at, keep_alive_ms = 0, 60_000

    def __init__(self, version, now, on_message):
        self.on_message, self.closed = on_message, asyncio.Future()
        self.check, self.disconnect, self.ping = Mock(), Mock(), Mock()

    async def open(self, connection, connect, filters):
        return []

    def abort(self, why):
        if not self.closed.done():
            self.closed.set_result(why)


class Rig:
    def __init__(self, addresses):
        self.now, self.events = 0, Mock()
        urls = [f"mqtt://127.0.0.1:{port + 1}" for port in range(addresses)]
        row = parsed({"name": "up", "addresses": urls, "rules": [{"direction": "out", "filter": "a"}]}, "")
        sparkplug = SimpleNamespace(primary_host="scada", legacy_state=False, replay_window_ms=1000)
        context = Mock(turn=SimpleNamespace(now=lambda: self.now))
        self.watch = HostWatch(context, row, sparkplug, "edge", self.events.lost, self.events.found, self.events.seen)

    async def wait(self, ms):
        """Return the port in use afterwards."""
        self.now += ms
        self.watch.tick()
        for _ in range(10):
            await asyncio.sleep(0)
        return int(self.watch.address.rpartition(":")[2])

    def state(self, payload):
        self.events.reset_mock()
        self.watch.link.on_message(self.watch.host.topic, payload, True)
        return self.events.mock_calls


@pytest.fixture
def addresses():
    return 1


@pytest.fixture
async def rig(monkeypatch, addresses):
    monkeypatch.setattr(host_watch, "Link", Link)
    monkeypatch.setattr(host_watch, "dial", lambda *_, shared: asyncio.sleep(0))
    monkeypatch.setattr(host_watch, "pause_ms", lambda *_: 0)
    rig = Rig(addresses)
    await rig.wait(0)
    yield rig
    rig.watch.close()


@pytest.mark.parametrize(
    ("addresses", "before", "after", "is_same"),
    [
        (1, ONLINE % 5, ONLINE % 5, True),
        (1, ONLINE % 5, ONLINE % 6, False),
        (1, b"ONLINE", b"ONLINE", False),
        (2, ONLINE % 5, ONLINE % 5, False),
    ],
)
async def test_after_a_broken_link_only_the_same_state_at_the_same_broker_is_the_same_session(
    rig, before, after, is_same
):
    rig.state(before)
    rig.watch.link.abort("reset")
    await rig.wait(700)
    rig.events.lost.assert_called_with(False)
    assert not rig.watch.available
    assert rig.state(after) == ([] if is_same else [call.lost(True)]) + [call.found(700)]


@pytest.mark.parametrize(
    ("state", "events"), [(ONLINE % 5, [call.seen(1000)]), (OFFLINE % 5, [call.lost(True)]), (OFFLINE % 4, [])]
)
async def test_a_pong_proves_the_host_for_the_time_of_its_ping_unless_a_state_came_between(rig, state, events):
    rig.state(ONLINE % 5)
    await rig.wait(1500)
    rig.state(state)
    [on_pong] = rig.watch.link.ping.call_args.args
    on_pong(1000)
    on_pong(999)
    assert rig.events.mock_calls == events


@pytest.mark.parametrize("addresses", [2])
async def test_a_broker_without_a_state_is_left_after_a_wait(rig):
    assert [await rig.wait(ms) for ms in (HOST_WAIT_MS - 1, 1, HOST_WAIT_MS - 1)] == [1, 2, 2]
    rig.state(ONLINE % 5)
    assert await rig.wait(HOST_WAIT_MS) == 2


@pytest.mark.parametrize("addresses", [2])
async def test_an_offline_host_is_sought_at_once_at_each_broker_and_then_slowly(rig):
    for wait_ms, port in [(0, 2), (0, 1), (OFFLINE_WAIT_MS - 1, 1), (1, 2)]:
        rig.state(OFFLINE % 5)
        assert await rig.wait(wait_ms) == port
    rig.state(ONLINE % 6)
    rig.state(OFFLINE % 6)
    assert await rig.wait(0) == 1


@pytest.mark.parametrize(
    ("addresses", "refused", "expected"), [(1, False, [2, 3, 4]), (2, False, [1, 1, 2]), (2, True, [10, 1, 10])]
)
async def test_pause_grows_with_each_round_of_addresses_and_the_error_ends_with_the_outage(
    rig, monkeypatch, refused, expected
):
    rounds = []
    monkeypatch.setattr(host_watch, "pause_ms", lambda count, _: rounds.append(count) or 0)
    monkeypatch.setattr(host_watch, "dial", AsyncMock(side_effect=[*[DialError("TLS", "no", refused)] * 3, None, None]))
    rig.watch.link.abort("reset")
    port = await rig.wait(0)
    assert (rounds, rig.watch.error) == ([1, *expected], "")
    rig.state(ONLINE % 5)
    rig.watch.link.abort("reset")
    assert (await rig.wait(STEADY_MS), rounds[-1]) == (port, 0)


async def test_host_is_checked_four_times_in_a_replay_window(rig):
    for ms, pings in [(249, 0), (1, 1)]:
        await rig.wait(ms)
        assert rig.watch.link.ping.call_count == pings
    assert rig.watch.link.check.call_count == 2
    assert not rig.watch.try_next_address("there is none")


async def test_connections_use_the_login_and_share_a_tls_context_until_a_file_changes(monkeypatch, tmp_path):
    monkeypatch.setattr(host_watch, "tls_context", Mock(side_effect=["old", "new"]))
    monkeypatch.setattr(host_watch, "dial", lambda *_, shared: asyncio.sleep(0, shared))
    table = {
        "name": "up",
        "addresses": ["mqtts://127.0.0.1:1"],
        "sparkplug": {},
        "user": "u",
        "password": "p",
        "keep_alive": 7,
    }
    row = parsed(table | {"ca": str(tmp_path / "ca")}, "")
    watch = HostWatch(Mock(), row, row.sparkplug, "edge", Mock(), Mock(), Mock())
    watch.close()
    for context in ("old", "new"):
        assert [await watch.dial(), await watch.dial()] == [context] * 2
        row.ca.write_text("renewed")
    connect = watch.connect_packet("n", None)
    assert (connect.client_id, connect.username, connect.password, connect.keep_alive, connect.clean_start) == (
        "edge:n",
        "u",
        b"p",
        7,
        True,
    )


@pytest.mark.parametrize(("outcome", "rounds", "error"), [(["state"], 10, "is refused"), (KeyError(), 2, "KeyError")])
async def test_refused_subscription_or_a_defect_is_shown_and_retried(rig, monkeypatch, outcome, rounds, error):
    pauses = []
    monkeypatch.setattr(host_watch, "pause_ms", lambda count, _: pauses.append((count, rig.watch.error)) or 0)
    monkeypatch.setattr(Link, "open", AsyncMock(side_effect=[outcome, []]))
    rig.watch.link.abort("reset")
    await rig.wait(0)
    count, shown = pauses[-1]
    assert (count, shown.endswith(error), rig.watch.error) == (rounds, True, "")


@pytest.mark.parametrize("addresses", [3])
async def test_requests_for_the_next_server_move_a_steady_link_by_one_address(rig):
    rig.state(ONLINE % 5)
    await rig.wait(STEADY_MS)
    assert [rig.watch.try_next_address("requested") for _ in range(2)] == [True, True]
    assert await rig.wait(0) == 2


async def test_state_of_another_host_is_ignored(rig):
    rig.state(ONLINE % 5)
    rig.watch.link.on_message("spBv1.0/STATE/other", OFFLINE % 5, False)
    assert rig.watch.available


async def test_state_on_a_renamed_topic_is_named_as_the_cause_and_starts_no_replay(rig):
    rig.watch.link.on_message("spBv1/0/STATE/scada", ONLINE % 5, True)
    assert (rig.watch.available, rig.watch.host.renamed_topic) == (False, "spBv1/0/STATE/scada")
    assert "RabbitMQ" in rig.watch.host.ignored
    rig.state(ONLINE % 6)
    assert (rig.watch.available, rig.watch.host.renamed_topic, rig.watch.host.ignored) == (True, "", "")
