"""The log cursor of an APPLICATION-type client: deliveries, acknowledgements, and moving to another gateway."""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock, Mock, call

import pytest

from gateway.broker.core.client.engine_state import CLOSED, ENDED, OPENED, Arrived, EngineEvent
from gateway.broker.features.engine_port import EnginePort
from gateway.broker.services.engine import application, driver
from gateway.broker.services.engine.base.protocol import (
    CursorTaken,
    EngineDown,
    EngineEntry,
    EngineRecord,
    EngineRefused,
)
from gateway.common.util.log import Log
from tests.conformance.client import Client
from tests.support.core.core_rig import connect, session_of
from tests.unit.gateway.broker.services.engine.engine_gateway import EngineGateway


@pytest.fixture
async def gateway(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[EngineGateway]:
    monkeypatch.setattr(application, "REJOIN_S", 0.05)
    monkeypatch.setattr(application, "RETRY_S", 0.01)
    made = EngineGateway(monkeypatch)
    made.driver.start()
    await made.until(lambda: made.state == "up")
    yield made
    await made.driver.stop()
    assert made.faults == []


def put(gateway: EngineGateway, count: int, topic: str = "plant/a", expires_ms: int = 0) -> None:
    first = len(gateway.engine.log)
    gateway.engine.log += [
        EngineRecord(topic, b"%d" % n, 1, False, b"", expires_ms) for n in range(first, first + count)
    ]
    gateway.engine.came.set()


async def reader(gateway: EngineGateway, *filters: str, name: str = "app-1") -> Client:
    client = connect(gateway.broker, name)
    client.subscribe(*filters, qos=1)
    await gateway.until(lambda: name in gateway.engine.cursors)
    return client


async def come(gateway: EngineGateway, client: Client, count: int) -> list[bytes]:
    await gateway.until(lambda: len(session_of(gateway.broker, "app-1").inflight) >= count)
    return [client.take().payload for _ in range(count)]


async def test_delivers_engine_messages_and_returns_acknowledgements(gateway: EngineGateway) -> None:
    client = await reader(gateway, "plant/#")
    put(gateway, 3)
    assert await come(gateway, client, 3) == [b"0", b"1", b"2"]
    cursor = gateway.engine.cursors["app-1"]
    await gateway.until(lambda: cursor.committed_n == 3)
    assert cursor.settled == {1, 2, 3}


async def test_reading_pauses_at_the_limit_of_unacknowledged_messages(
    gateway: EngineGateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(application, "UNSETTLED_MAX", 5)
    client = await reader(gateway, "plant/#")
    put(gateway, 12)
    cursor = gateway.engine.cursors["app-1"]
    assert await come(gateway, client, 5) == [b"0", b"1", b"2", b"3", b"4"]
    assert await come(gateway, client, 5) == [b"5", b"6", b"7", b"8", b"9"]
    await gateway.until(lambda: cursor.at == 12)


async def test_reconnect_resumes_after_acknowledged_messages(gateway: EngineGateway) -> None:
    client = await reader(gateway, "plant/#")
    put(gateway, 3)
    assert await come(gateway, client, 1) == [b"0"]
    await gateway.until(lambda: gateway.engine.cursors["app-1"].settled == {1})
    client.drop()
    await gateway.until(lambda: not gateway.driver.view(0)["applications"][0]["connected"])
    client = connect(gateway.broker, "app-1")
    assert await come(gateway, client, 2) == [b"1", b"2"]


async def test_messages_are_not_skipped_before_the_client_has_resubscribed(gateway: EngineGateway) -> None:
    await gateway.engine.open("app-1", ["plant/a", "plant/b"], False, False)
    put(gateway, 1, "plant/b")
    client = connect(gateway.broker, "app-1")
    client.subscribe("plant/a", qos=1)
    await gateway.until(lambda: ("open", "app-1", ("plant/a",), False) in gateway.engine.calls)
    client.subscribe("plant/b", qos=1)
    assert await come(gateway, client, 1) == [b"0"]


async def test_filters_that_are_not_resubscribed_are_dropped_after_a_timeout(gateway: EngineGateway) -> None:
    await gateway.engine.open("app-1", ["plant/a", "plant/b"], False, False)
    client = connect(gateway.broker, "app-1")
    client.subscribe("plant/a", qos=1)
    await gateway.until(lambda: gateway.engine.cursors["app-1"].filters == ["plant/a"])


async def test_client_that_moved_to_another_gateway_is_disconnected(gateway: EngineGateway) -> None:
    client = await reader(gateway, "plant/#")
    gateway.engine.cursors["app-1"].taken = True
    gateway.engine.came.set()
    await gateway.until(lambda: session_of(gateway.broker, "app-1").connection is None)
    client.expect_closed(0x8E)


async def test_reading_resumes_after_an_error(gateway: EngineGateway) -> None:
    client = await reader(gateway, "plant/#")
    gateway.engine.fall()
    await gateway.until(lambda: gateway.state == "down")
    gateway.engine.up = True
    put(gateway, 2)
    assert await come(gateway, client, 2) == [b"0", b"1"]


async def test_client_that_moved_gateway_during_an_engine_outage_is_disconnected(gateway: EngineGateway) -> None:
    client = await reader(gateway, "plant/#")
    gateway.engine.fall()
    gateway.engine.cursors["app-1"].taken = True
    gateway.engine.up = True
    await gateway.until(lambda: session_of(gateway.broker, "app-1").connection is None)
    client.expect_closed(0x8E)


async def test_reading_resumes_after_the_engine_refused_the_consumer(
    gateway: EngineGateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    client = await reader(gateway, "plant/#")
    cursor, tries = gateway.engine.cursors["app-1"], 0
    resume = cursor.resume

    async def refused() -> None:
        nonlocal tries
        tries += 1
        if tries < 3:
            raise EngineRefused("not allowed")
        await resume()

    monkeypatch.setattr(cursor, "resume", refused)
    cursor.broken = True
    put(gateway, 2)
    assert await come(gateway, client, 2) == [b"0", b"1"]
    assert "app-1: not allowed" in gateway.text.getvalue()


async def test_failed_commit_is_retried_without_new_acknowledgements(
    gateway: EngineGateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    client = await reader(gateway, "plant/#")
    cursor, tries = gateway.engine.cursors["app-1"], 0
    committed = cursor.committed

    async def failing() -> None:
        nonlocal tries
        tries += 1
        if tries < 3:
            raise EngineDown("lost")
        await committed()

    monkeypatch.setattr(cursor, "committed", failing)
    put(gateway, 3)
    await come(gateway, client, 3)
    await gateway.until(lambda: cursor.committed_n == 3)


async def test_session_end_and_clean_start_are_passed_on_to_the_engine(gateway: EngineGateway) -> None:
    client = await reader(gateway, "plant/#")
    client.drop()
    gateway.broker.router.remove_session("app-1", gateway.broker.now)
    await gateway.until(lambda: ("forget", "app-1", False) in gateway.engine.calls)
    connect(gateway.broker, "app-1", clean=True).subscribe("plant/#", qos=1)
    await gateway.until(lambda: ("open", "app-1", ("plant/#",), True) in gateway.engine.calls)


async def test_no_consumer_is_opened_without_a_subscription(gateway: EngineGateway) -> None:
    client = await reader(gateway, "plant/#")
    client.unsubscribe("plant/#")
    await gateway.until(lambda: ("forget", "app-1", True) in gateway.engine.calls)
    client.subscribe("plant/b", qos=1)
    await gateway.until(lambda: ("open", "app-1", ("plant/b",), False) in gateway.engine.calls)


async def test_consumer_of_an_offline_application_is_declared_at_startup(gateway: EngineGateway) -> None:
    client = await reader(gateway, "plant/#")
    client.drop()
    await gateway.until(lambda: ("declare", "app-1", ("plant/#",)) in gateway.engine.calls)


async def test_expired_messages_are_acknowledged_without_delivery(gateway: EngineGateway) -> None:
    client = await reader(gateway, "plant/#")
    put(gateway, 1, expires_ms=1)
    put(gateway, 1)
    assert await come(gateway, client, 1) == [b"1"]
    await gateway.until(lambda: gateway.engine.cursors["app-1"].settled == {1, 2})


async def test_subscribing_while_another_consumer_opens_loses_no_message(
    gateway: EngineGateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    calls = gateway.engine.calls
    opened = gateway.engine.open
    first, go = asyncio.Event(), asyncio.Event()

    async def slowly(*given: Any) -> Any:
        first.set()
        await go.wait()
        return await opened(*given)

    async def noted(number: int, records: Sequence[EngineRecord], kept: Callable[[int], None]) -> None:
        calls.append(("append",))
        kept(len(records))

    monkeypatch.setattr(gateway.engine, "open", slowly)
    monkeypatch.setattr(gateway.engine, "append", noted)
    connect(gateway.broker, "app-1").subscribe("plant/#", qos=1)
    await gateway.until(first.is_set)
    connect(gateway.broker, "app-2").subscribe("plant/#", qos=1)
    connect(gateway.broker, "p", clean=True, expiry=0).publish("plant/a", b"1", 1)
    await gateway.until(lambda: gateway.driver.view(0)["in_flight"] == 1)
    go.set()
    await gateway.until(lambda: ("append",) in calls)
    assert [one[:2] for one in calls] == [("open", "app-1"), ("open", "app-2"), ("append",)]


async def test_refused_consumer_blocks_no_other_application(
    gateway: EngineGateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(driver, "AGAIN_S", 0.01)
    opened, refused = gateway.engine.open, [EngineRefused("too many consumers"), CursorTaken("elsewhere")]

    async def open(application: str, *given: Any) -> Any:
        if application == "app-1" and refused:
            raise refused.pop()
        return await opened(application, *given)

    monkeypatch.setattr(gateway.engine, "open", open)
    await reader(gateway, "plant/#", name="app-2")
    client = await reader(gateway, "plant/#")
    put(gateway, 1)
    assert await come(gateway, client, 1) == [b"0"]
    assert "app-1: too many consumers" in gateway.text.getvalue()
    assert gateway.state == "up"


class Mocked:
    """An application between a mock core and a mock engine, whose cursor returns ``batches``."""

    def __init__(self):
        self.engine, turn, self.batches = AsyncMock(), Mock(now=lambda: 700), asyncio.Queue()
        self.port, self.cursor = turn.router.port(EnginePort), self.engine.open.return_value
        self.port.room.return_value, self.port.drain_rate.return_value = application.UNSETTLED_MAX, 0
        self.cursor.configure_mock(
            before=(), ack=Mock(), at_end=Mock(), read=Mock(side_effect=lambda *_: self.batches.get())
        )
        self.client = application.Application("a", self.engine, turn, Mock(spec=Log), asyncio.Event())

    def event(self, kind, fresh=False):
        self.client.on_event(EngineEvent(kind, "a", ["x"], fresh))


@pytest.fixture
async def mocked():
    mocked = Mocked()
    mocked.event(OPENED)
    yield mocked
    await mocked.client.close()


@pytest.mark.parametrize("at_end", [False, True])
async def test_backlog_is_read_at_the_drain_rate_with_monotonic_deadlines(mocked, monkeypatch, at_end):
    monkeypatch.setattr(application, "read_clocks", lambda: SimpleNamespace(wall_ms=90_000))
    mocked.port.drain_rate.return_value, mocked.cursor.at_end.return_value = 100, at_end
    mocked.batches.put_nowait([EngineEntry(4, EngineRecord("x", b"v", 0, True, b"p", 95_000))])
    await mocked.client.settle()
    await asyncio.sleep(0)
    mocked.cursor.read.assert_called_once_with(2, application.READ_S)
    mocked.port.bring.assert_called_once_with("a", [Arrived(4, b"x", b"v", 0, True, b"p", 5700)], 700)
    assert mocked.port.caught_up.called == at_end


@pytest.mark.parametrize("then", ["settle", "close"])
async def test_acknowledgement_that_comes_with_the_disconnect_is_committed(mocked, then):
    await mocked.client.settle()
    mocked.event(CLOSED)
    mocked.client.settled(4)
    await getattr(mocked.client, then)()
    assert mocked.cursor.method_calls == [call.ack(4), call.committed(), call.close()]
    assert not mocked.client.over


async def test_position_is_deleted_once_and_everywhere_if_any_end_was_a_clean_start(mocked):
    mocked.event(ENDED, fresh=True)
    mocked.event(ENDED)
    for _ in range(2):
        await mocked.client.settle()
    assert (mocked.engine.method_calls, mocked.client.over) == ([call.forget("a", True)], True)


async def test_opening_stays_pending_after_a_failure_and_reads_nothing_for_a_client_that_left(mocked):
    mocked.engine.open.side_effect = EngineDown("away")
    with pytest.raises(EngineDown):
        await mocked.client.settle()
    assert mocked.client.dirty
    mocked.engine.open.side_effect = lambda *_: mocked.event(CLOSED) or mocked.cursor
    await mocked.client.settle()
    assert not mocked.client.view()["reads"]


async def test_only_a_lasting_backlog_of_an_idle_client_is_an_error(mocked):
    await mocked.client.settle()
    errors = []
    for lag, unacknowledged in [(5, 0), (5, 0), (5, 1), (5, 0), (5, 0), (5, 0), (0, 0)]:
        mocked.cursor.lag.return_value, mocked.port.room.return_value = lag, application.UNSETTLED_MAX - unacknowledged
        await mocked.client.measure()
        errors.append(bool(mocked.client.view()["error"]))
    assert errors == [False] * 5 + [True, False]


@pytest.mark.parametrize(("rejoin_s", "narrows"), [(3600, False), (0, True)])
async def test_filters_from_another_gateway_stay_only_for_the_time_to_resubscribe(
    mocked, monkeypatch, rejoin_s, narrows
):
    monkeypatch.setattr(application, "REJOIN_S", rejoin_s)
    mocked.cursor.before = ["x", "y"]
    for _ in range(2):
        await mocked.client.settle()
        await asyncio.sleep(0)
    assert mocked.cursor.narrow.called == mocked.cursor.read.called == narrows
