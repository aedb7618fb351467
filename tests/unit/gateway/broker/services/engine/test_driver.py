"""The engine driver: appends, publisher acknowledgements and failures."""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from gateway.broker.features.dead_letter_port import DeadLetterPort
from gateway.broker.features.engine_port import EnginePort
from gateway.broker.services.engine import driver
from gateway.broker.services.engine.base.protocol import EngineDown, EngineRecord, Rejected
from gateway.common.base.destinations import ENGINE_ID
from tests.support.core.engine_rig import application
from tests.support.core.memory_engine import MemoryCursor
from tests.support.core.timed_client import TimedClient
from tests.support.mqtt import wire_format as mqtt
from tests.unit.gateway.broker.services.engine.engine_gateway import EngineGateway


@pytest.fixture
async def gateway(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[EngineGateway]:
    monkeypatch.setattr(driver, "REFUSED_S", 0.01)
    made = EngineGateway(monkeypatch)
    made.driver.start()
    yield made
    await made.driver.stop()
    assert made.faults == []
    assert "defect" not in made.text.getvalue()


def publisher(gateway: EngineGateway) -> TimedClient:
    return TimedClient(gateway.broker, "p", persistent=False)


async def test_publisher_is_acknowledged_after_the_append(gateway: EngineGateway) -> None:
    await gateway.until(lambda: gateway.state == "up")
    p = publisher(gateway)
    gateway.engine.go.clear()
    used = p.publish("plant/a", b"1", props=[(mqtt.MESSAGE_EXPIRY, 60), (mqtt.USER_PROPERTY, ("k", "v"))])
    await gateway.until(lambda: gateway.driver.view(0)["in_flight"] == 1)
    assert p.pids(mqtt.PUBACK) == []
    gateway.engine.go.set()
    await gateway.until(lambda: gateway.driver.view(0)["in_flight"] == 0)
    gateway.broker.pump()
    assert p.pids(mqtt.PUBACK) == [used]
    record = gateway.engine.log[0]
    assert record[:4] == ("plant/a", b"1", 1, False)
    assert record.props == b"\x26\x00\x01k\x00\x01v"
    assert record.expires_ms > 0


async def test_messages_queue_locally_during_an_outage_and_drain_in_order(gateway: EngineGateway) -> None:
    await gateway.until(lambda: gateway.state == "up")
    p = publisher(gateway)
    for n in range(50):
        p.publish("plant/a", b"%d" % n)
    gateway.engine.accepts = 10
    await gateway.until(lambda: gateway.state == "down")
    for n in range(50, 100):
        p.publish("plant/a", b"%d" % n)
    await gateway.until(lambda: gateway.driver.view(0)["waiting"] or gateway.state == "down")
    assert len(p.pids(mqtt.PUBACK)) == 100
    gateway.engine.accepts = None
    await gateway.until(lambda: len(gateway.engine.log) == 100)
    assert [int(record.payload) for record in gateway.engine.log] == list(range(100))
    assert gateway.engine.numbers == sorted(set(gateway.engine.numbers))
    assert "engine memory: down: it is full" in gateway.text.getvalue()


async def test_lost_connection_is_detected_while_idle(gateway: EngineGateway) -> None:
    await gateway.until(lambda: gateway.state == "up")
    gateway.engine.fall()
    await gateway.until(lambda: gateway.state == "down")
    assert not gateway.broker.router.port(EnginePort).attached
    gateway.engine.up = True
    await gateway.until(lambda: gateway.state == "up")


async def test_engine_refusal_is_shown_in_the_status_and_connecting_is_retried(gateway: EngineGateway) -> None:
    gateway.engine.refusal = "version 1 is too old"
    gateway.engine.fall()
    await gateway.until(lambda: gateway.state == "refused")
    assert gateway.driver.view(0)["error"] == "version 1 is too old"
    gateway.engine.refusal, gateway.engine.up = "", True
    await gateway.until(lambda: gateway.state == "up")
    assert gateway.driver.view(0)["error"] is None


async def test_engine_exception_is_logged_and_not_fatal(
    gateway: EngineGateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    await gateway.until(lambda: gateway.state == "up")
    monkeypatch.setattr(driver, "RETRY_S_MAX", 0.01)

    async def broken(*_: object) -> None:
        raise KeyError("x")

    append = gateway.engine.append
    gateway.engine.append = broken  # type: ignore[method-assign, assignment]
    p = publisher(gateway)
    p.publish("plant/a", b"1")
    await gateway.until(lambda: gateway.state == "down")
    gateway.engine.append = append  # type: ignore[method-assign]
    await gateway.until(lambda: len(gateway.engine.log) == 1)
    assert "KeyError" in gateway.text.getvalue()
    gateway.text.truncate(0)


async def test_qos_0_message_is_appended_to_the_engine(gateway: EngineGateway) -> None:
    await gateway.until(lambda: gateway.state == "up")
    publisher(gateway).publish("plant/a", b"0", qos=0)
    await gateway.until(lambda: gateway.engine.log)
    assert gateway.engine.log == [EngineRecord("plant/a", b"0", 0, False, b"", 0)]


def drops(gateway: EngineGateway) -> dict[str, int]:
    row = gateway.broker.router.port(EnginePort).row(gateway.broker.now)
    assert row is not None
    return row["drops"]


async def test_buffered_qos_0_is_counted_as_dropped_when_the_engine_fails(gateway: EngineGateway) -> None:
    await gateway.until(lambda: gateway.state == "up")
    p = publisher(gateway)
    gateway.engine.go.clear()
    gateway.engine.accepts = 1
    for payload, qos in ((b"stored", 0), (b"in the batch", 0), (b"kept", 1)):
        p.publish("plant/a", payload, qos=qos)
    await gateway.until(lambda: gateway.driver._batch)
    p.publish("plant/a", b"in the queue", qos=0)
    await gateway.until(lambda: gateway.driver._queue)
    p.publish("plant/a", b"not taken yet", qos=0)
    gateway.engine.go.set()
    await asyncio.sleep(0)
    assert (gateway.state, drops(gateway)) == ("down", {"qos0_offline": 3})


@pytest.mark.parametrize(("answers", "stored", "dropped"), [(True, 2, {}), (False, 0, {"qos0_offline": 2})])
async def test_shutdown_waits_briefly_for_the_engine_to_take_qos_0(gateway, answers, stored, dropped) -> None:
    await gateway.until(lambda: gateway.state == "up")
    p = publisher(gateway)
    gateway.engine.go.clear()
    p.publish("plant/a", b"in the batch", qos=0)
    await gateway.until(lambda: gateway.driver._batch)
    p.publish("plant/a", b"not taken yet", qos=0)
    if answers:
        asyncio.get_running_loop().call_later(0.02, gateway.engine.go.set)
    await gateway.driver.stop()
    assert (len(gateway.engine.log), drops(gateway)) == (stored, dropped)


async def test_rejected_qos_0_is_not_counted_again_at_shutdown(gateway: EngineGateway) -> None:
    await gateway.until(lambda: gateway.state == "up")
    gateway.engine.fault = lambda record: Rejected("no")
    publisher(gateway).publish("plant/a", b"0", qos=0)
    await gateway.until(lambda: drops(gateway))
    await gateway.driver.stop()
    assert drops(gateway) == {"refused": 1}


@pytest.mark.parametrize(("stored", "dropped"), [(0, {"qos0_offline": 1}), (1, {})])
async def test_a_qos_0_witness_is_counted_once_unless_it_is_stored(
    gateway: EngineGateway, monkeypatch: pytest.MonkeyPatch, stored: int, dropped: dict[str, int]
) -> None:
    async def append_ahead(number: int, record: EngineRecord, kept: Callable[[int], None]) -> None:
        kept(stored)
        raise EngineDown("lost")

    await gateway.until(lambda: gateway.state == "up")
    monkeypatch.setattr(gateway.engine, "append_ahead", append_ahead)
    gateway.engine.fault = lambda record: Rejected("no")
    p = publisher(gateway)
    p.publish("plant/a", b"poison")
    p.publish("plant/b", b"witness", qos=0)
    await gateway.until(lambda: gateway.state == "down")
    assert drops(gateway) == dropped


async def test_unappended_messages_stay_local_at_shutdown(gateway: EngineGateway) -> None:
    await gateway.until(lambda: gateway.state == "up")
    p = publisher(gateway)
    gateway.engine.go.clear()
    used = p.publish("plant/a", b"1")
    await gateway.until(lambda: gateway.driver.view(0)["in_flight"] == 1)
    await gateway.driver.stop()
    gateway.broker.pump()
    assert p.pids(mqtt.PUBACK) == [used]
    assert gateway.broker.store.segments


async def test_append_waits_until_the_consumers_of_all_subscribers_are_open(
    gateway: EngineGateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A client subscribes and gets a message while the engine is still opening another client's consumer."""
    await gateway.until(lambda: gateway.state == "up")
    engine, asked, go = gateway.engine, asyncio.Event(), asyncio.Event()
    open_, append = engine.open, engine.append

    async def slowly(client_id: str, filters: Sequence[str], earliest: bool, fresh: bool) -> MemoryCursor:
        if client_id == "app-1":
            asked.set()
            await go.wait()
        return await open_(client_id, filters, earliest, fresh)

    async def telling(number: int, records: Sequence[EngineRecord], kept: Callable[[int], None]) -> None:
        engine.calls.append(("append",))
        await append(number, records, kept)

    monkeypatch.setattr(engine, "open", slowly)
    monkeypatch.setattr(engine, "append", telling)
    application(gateway.broker, "app-1")
    await gateway.until(asked.is_set)
    application(gateway.broker, "app-2")
    publisher(gateway).publish("plant/a", b"1")
    await gateway.until(lambda: gateway.driver.view(0)["in_flight"] == 1)
    go.set()
    await gateway.until(lambda: engine.log)
    known = [call[1] for call in engine.calls[: engine.calls.index(("append",))] if call[0] == "open"]
    assert known == ["app-1", "app-2"]


async def test_message_with_a_reused_packet_id_is_appended_as_a_new_record(gateway: EngineGateway) -> None:
    """An engine that deduplicates by record number must not mistake the new message for a stored record."""
    await gateway.until(lambda: gateway.state == "up")
    p = publisher(gateway)
    gateway.engine.go.clear()
    for n in range(3):
        p.publish("plant/a", b"%d" % n)
    await gateway.until(lambda: gateway.driver.view(0)["in_flight"] == 3)
    gateway.engine.fall()
    await gateway.until(lambda: gateway.state == "down")
    router = gateway.broker.router
    assert router.discard(ENGINE_ID, gateway.broker.now) == 3
    writer = router.core.sessions[ENGINE_ID]
    writer.packet_ids.counter = 0  # as after 65,535 more
    gateway.engine.up = True
    await gateway.until(lambda: gateway.state == "up")
    p.publish("plant/a", b"3")
    await gateway.until(lambda: gateway.engine.log)
    assert [record.payload for record in gateway.engine.log] == [b"3"]
    assert gateway.engine.numbers == [4]


async def test_possible_duplicates_after_a_crash_are_bounded_on_a_slow_disk(
    gateway: EngineGateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(driver, "REPEATS_MAX", 20)
    monkeypatch.setattr(driver, "HELD_S", 3600)
    await gateway.until(lambda: gateway.state == "up")
    gateway.engine.up = False
    gateway.engine.fall()
    await gateway.until(lambda: gateway.state == "down")
    p = publisher(gateway)
    for n in range(90):
        p.publish("plant/a", b"%d" % n)
    assert len(p.pids(mqtt.PUBACK)) == 90
    gateway.broker.hold()
    gateway.engine.up = True
    await gateway.until(lambda: len(gateway.engine.log) >= 20)
    for _ in range(50):
        gateway.broker.advance(1)
        gateway.driver.run()
        await asyncio.sleep(0)
    assert len(gateway.engine.log) == 20
    gateway.broker.release()

    def all_there() -> bool:
        gateway.broker.advance(1)
        return len(gateway.engine.log) == 90

    await gateway.until(all_there)
    assert [record.payload for record in gateway.engine.log] == [b"%d" % n for n in range(90)]


async def spin(gateway):
    for _ in range(20):
        gateway.broker.pump()
        gateway.driver.run()
        await asyncio.sleep(0)


async def test_record_has_its_expiry_in_utc_and_at_most_qos_1(gateway, monkeypatch):
    monkeypatch.setattr(driver, "read_clocks", lambda: SimpleNamespace(wall_ms=10**12))
    await spin(gateway)
    publisher(gateway).publish("plant/a", b"1", qos=2, props=[(mqtt.MESSAGE_EXPIRY, 60)])
    await spin(gateway)
    assert gateway.engine.log == [EngineRecord("plant/a", b"1", 1, False, b"", 10**12 + 60_000)]


async def test_each_outage_raises_one_alarm_after_five_seconds_and_records_keep_their_numbers(gateway, monkeypatch):
    monkeypatch.setattr(driver, "backoff", lambda *_: 0)
    await spin(gateway)
    alarms = gateway.broker.router.core.alarms
    for _ in range(2):
        alarms.clear()
        gateway.engine.accepts = 0
        publisher(gateway).publish("plant/a", b"1")
        for ms, count in [(0, 0), (4000, 0), (1000, 1), (1000, 1)]:
            gateway.broker.advance(ms)
            await spin(gateway)
            assert "".join(alarms).count("accepts no messages") == count
        assert gateway.driver.view(gateway.broker.now)["since_s"] == 6
        gateway.engine.accepts = None
        await spin(gateway)
        assert "accepted again" in alarms[-1]
    assert gateway.engine.numbers == [1, 2]


async def test_record_that_missed_an_application_is_a_dead_letter(gateway):
    async def append(number, records, on_stored):
        on_stored(len(records), {2: "denied"})

    gateway.engine.append = append
    await spin(gateway)
    for _ in range(3):
        publisher(gateway).publish("plant/a", b"1")
    await spin(gateway)
    view = gateway.driver.view(0)
    assert (view["dead_letters"], view["in_flight"], gateway.broker.router.port(DeadLetterPort).count(ENGINE_ID)) == (
        1,
        0,
        1,
    )


async def test_losses_and_refused_topics_are_reported_although_trimming_fails(monkeypatch):
    gateway = EngineGateway(monkeypatch)
    gateway.engine.trim = AsyncMock(side_effect=EngineDown("busy"))
    gateway.engine.stats = AsyncMock(return_value={"fallen_off": 5, "streams_lost": 2, "refused": {"app-1": "denied"}})
    application(gateway.broker)
    gateway.driver.start()
    await spin(gateway)
    assert (gateway.driver.losses(), gateway.state, gateway.driver.view(0)["error"]) == (7, "degraded", "app-1: denied")
    await gateway.driver.stop()


async def test_appending_continues_after_an_operator_has_removed_the_internal_session(gateway):
    await spin(gateway)
    gateway.broker.router.remove_session(ENGINE_ID, gateway.broker.now)
    await spin(gateway)
    publisher(gateway).publish("plant/a", b"1")
    await spin(gateway)
    assert [record.payload for record in gateway.engine.log] == [b"1"]
