"""Poison messages are dead-lettered, whatever form the rejection takes; good messages never are."""

import random
from collections.abc import AsyncIterator, Callable, Iterable

import pytest

from gateway.broker.features.dead_letter_port import DeadLetterPort
from gateway.broker.services.engine import application, driver
from gateway.broker.services.engine.base.protocol import EngineDown, EngineEntry, EngineRecord, Rejected, Unconfirmed
from gateway.common.base.destinations import ENGINE_ID
from tests.support.core import engine_rig
from tests.support.core.timed_client import TimedClient
from tests.support.mqtt import wire_format as mqtt
from tests.unit.gateway.broker.services.engine.engine_gateway import EngineGateway

FAULTS = [Rejected("denied"), Rejected("too large", too_large=True), Unconfirmed("no answer")]
IDS = ["error", "size", "silence"]


@pytest.fixture
async def gateway(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[EngineGateway]:
    monkeypatch.setattr(driver, "RETRY_S_MAX", 0.005)
    monkeypatch.setattr(driver, "UPKEEP_S", 0.01)
    monkeypatch.setattr(application, "RETRY_S", 0.001)
    made = EngineGateway(monkeypatch)
    made.driver.start()
    await made.until(lambda: made.state == "up")
    yield made
    await made.driver.stop()
    assert made.faults == []
    assert "Traceback" not in made.text.getvalue()


def publish(gateway: EngineGateway, numbers: Iterable[int], qos: int = 1) -> TimedClient:
    publisher = TimedClient(gateway.broker, "p", persistent=False)
    for n in numbers:
        publisher.publish("plant/a", b"%d" % n, qos=qos)
    return publisher


def stored(gateway: EngineGateway) -> list[int]:
    return [int(record.payload) for record in gateway.engine.log]


def dead(gateway: EngineGateway) -> int:
    return gateway.broker.router.port(DeadLetterPort).count(ENGINE_ID)


async def until(gateway: EngineGateway, true: Callable[[], object]) -> None:
    def advanced() -> object:
        gateway.broker.advance(10)
        return true()

    await gateway.until(advanced)


@pytest.mark.parametrize("fault", FAULTS, ids=IDS)
async def test_only_poison_messages_are_dead_lettered_and_the_rest_keep_their_order(
    gateway: EngineGateway, fault: Exception
) -> None:
    poison = {0, 7, 8, 9, 40}
    gateway.engine.fault = lambda record: fault if int(record.payload) in poison else None
    publish(gateway, range(60))
    await until(gateway, lambda: len(stored(gateway)) == 55 and dead(gateway) == 5 and gateway.state == "up")
    assert stored(gateway) == [n for n in range(60) if n not in poison]


@pytest.mark.parametrize("fault", [*FAULTS, EngineDown("throttled")], ids=[*IDS, "throttled"])
async def test_backlog_is_kept_if_the_engine_rejects_every_message(
    gateway: EngineGateway, fault: Exception, monkeypatch: pytest.MonkeyPatch
) -> None:
    attempts: list[EngineRecord] = []

    def reject(record: EngineRecord) -> Exception:
        attempts.append(record)
        assert len(attempts) < 4 or gateway.state != "up"
        return fault

    gateway.engine.fault = reject
    monkeypatch.setattr(driver, "ALARM_MS", 100)
    publisher = publish(gateway, range(20))
    await until(
        gateway, lambda: len(attempts) > 100 and "accepts no messages" in "".join(gateway.broker.router.core.alarms)
    )
    assert (dead(gateway), len(publisher.pids(mqtt.PUBACK))) == (0, 20)
    gateway.engine.fault = lambda record: None
    await until(gateway, lambda: len(stored(gateway)) == 20 and gateway.state == "up")
    assert sorted(stored(gateway)) == list(range(20))
    assert dead(gateway) == 0


async def test_unreliable_connection_causes_no_dead_letters(gateway: EngineGateway) -> None:
    chance = random.Random(1)
    gateway.engine.fault = lambda record: Unconfirmed("closed") if chance.random() < 0.4 else None
    publish(gateway, range(300))
    await until(gateway, lambda: len(stored(gateway)) + dead(gateway) == 300)
    assert sorted(stored(gateway)) == list(range(300))


async def test_rejected_message_is_dead_lettered_only_after_another_one_succeeds(gateway: EngineGateway) -> None:
    gateway.engine.fault = lambda record: Rejected("denied") if record.payload == b"0" else None
    publisher = publish(gateway, [0])
    await until(gateway, lambda: gateway.state == "stalled" and publisher.pids(mqtt.PUBACK))
    assert dead(gateway) == 0
    publisher.publish("plant/b", b"1", qos=0)
    await until(gateway, lambda: dead(gateway) == 1 and gateway.state == "up")
    assert stored(gateway) == [1]


async def test_rejected_qos_0_is_dropped_and_logged(gateway: EngineGateway) -> None:
    gateway.engine.fault = lambda record: Rejected("denied") if record.payload == b"1" else None
    publish(gateway, range(3), qos=0)
    await until(gateway, lambda: stored(gateway) == [0, 2])
    assert "with QoS 0 was dropped: denied" in gateway.text.getvalue()


async def test_engine_that_rejects_all_qos_0_messages_is_reported_as_stalled(gateway: EngineGateway) -> None:
    gateway.engine.fault = lambda record: Rejected("denied")
    publish(gateway, range(5), qos=0)
    await until(gateway, lambda: gateway.text.getvalue().count("was dropped") == 5)
    assert (gateway.state, gateway.driver.view(0)["error"]) == ("stalled", "denied")


@pytest.mark.parametrize(("error", "cause"), [(EngineDown("no lz4 codec"), "no lz4 codec"), (None, "delivers none")])
async def test_consumer_that_cannot_read_is_reported_as_an_engine_error(
    gateway: EngineGateway, monkeypatch: pytest.MonkeyPatch, error: Exception | None, cause: str
) -> None:
    monkeypatch.setattr(application, "READ_S", 0.01)
    engine_rig.application(gateway.broker)
    await until(gateway, lambda: gateway.engine.cursors)
    cursor = gateway.engine.cursors["app-1"]

    def nothing(most: int) -> list[EngineEntry]:
        if error is not None:
            raise error
        return []

    with monkeypatch.context() as patch:
        patch.setattr(cursor, "_next", nothing)
        publish(gateway, [0])
        await until(gateway, lambda: gateway.state == "degraded" and cause in gateway.driver.view(0)["error"])
        assert cause in gateway.text.getvalue()
    await until(gateway, lambda: gateway.state == "up")
