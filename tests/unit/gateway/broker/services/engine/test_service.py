"""Messages queue locally while the engine is suspended or cannot be created."""

import asyncio
import io
import sys
from unittest.mock import ANY, Mock

import pytest

from gateway.broker.features.state_port import StatePort
from gateway.broker.net.connection import Turn
from gateway.broker.services.base import Context
from gateway.broker.services.engine import driver, service
from gateway.broker.services.engine.base.protocol import EngineRefused
from gateway.broker.services.engine.service import CREATED_KEY, EngineService
from gateway.broker.services.registry import SERVICES, Services
from gateway.common.settings.table import Settings, SettingsOrigins, load
from gateway.common.util.log import Log
from tests.support.core.memory import MemoryBroker
from tests.support.core.memory_engine import MemoryEngine
from tests.support.core.timed_client import TimedClient


def start(turn, log, held):
    services = Services(Context(turn, log, held=held), [], [one for one in SERVICES if one.name == "engine"])
    services.configure(load(SettingsOrigins(sets=("application_log.engine=kafka",)), {}))
    return services


async def test_suspended_engine_does_not_connect_and_messages_queue_locally(monkeypatch: pytest.MonkeyPatch) -> None:
    """The engine is suspended in safe mode, or when the disk cannot be written."""
    engine = MemoryEngine()
    monkeypatch.setattr(driver, "make", lambda settings, lost: engine)
    broker = MemoryBroker({"client_type": "app-*=application"})
    turn = Turn(broker.router, lambda: broker.now, lambda run: None, lambda now: None, lambda peer, e: None)
    services = start(turn, Log(sys.stderr), True)
    TimedClient(broker, "p", persistent=False).publish("plant/a", b"1")
    services.run()
    view = services.status_of("engine")
    assert (view["name"], view["state"], view["waiting"]) == ("kafka", "down", 1)
    services.release()
    async with asyncio.timeout(60):
        while not engine.log:
            broker.pump()
            services.run()
            await asyncio.sleep(0.001)
    assert [record.payload for record in engine.log] == [b"1"]
    await services.finish()


@pytest.mark.parametrize("held", [False, True])
async def test_failed_engine_creation_is_reported_and_messages_queue(
    monkeypatch: pytest.MonkeyPatch, held: bool
) -> None:
    def refused(*_: object) -> MemoryEngine:
        raise EngineRefused("another package is needed")

    monkeypatch.setattr(driver, "make", refused)
    broker, text = MemoryBroker({"client_type": "app-*=application"}), io.StringIO()
    turn = Turn(broker.router, lambda: broker.now, lambda run: None, lambda now: None, lambda peer, e: None)
    services = start(turn, Log(text, "info"), held)
    services.release()
    assert "another package is needed" in text.getvalue()
    TimedClient(broker, "p", persistent=False).publish("plant/a", b"1")
    services.run()
    view = services.status_of("engine")
    assert (view["state"], view["error"], view["waiting"]) == ("refused", "another package is needed", 1)
    await services.finish()


async def test_state_message_published_at_startup_is_queued_only_for_the_engine() -> None:
    """The replay is configured before the engine. An APPLICATION-type client that also had a locally queued copy would
    get the STATE twice.
    """
    broker = MemoryBroker({"client_type": "app-*=application"})
    TimedClient(broker, "app-1").subscribe("spBv1.0/STATE/#")
    broker.advance(2000)
    broker.crash()
    turn = Turn(broker.router, lambda: broker.now, lambda run: None, lambda now: None, lambda peer, e: None)
    table = [one for one in SERVICES if one.name not in ("alarms", "backlog")]
    services = Services(Context(turn, Log(sys.stderr), held=True), [], table)
    sets = ("application_log.engine=kafka", "primary_host.id=scada", "primary_host.stand_in=true")
    services.configure(load(SettingsOrigins(sets=sets), {}))
    services.stop()
    assert broker.router.session("app-1", broker.now)["queue_messages"] == 0
    assert services.status_of("engine")["waiting"] >= 2


def test_each_new_loss_and_each_replaced_log_is_one_gap(monkeypatch):
    running, context = Mock(), Context(Mock(), Mock(spec=Log), rows={CREATED_KEY: b"old"}, recorder=Mock())
    monkeypatch.setattr(service, "Driver", lambda *_: running)
    settings = Settings(application_log_engine="nats")
    engine = EngineService(context, settings)
    for losses, created, gaps in [(0, "", 0), (0, "new", 1), (0, "new", 1), (2, "new", 2), (2, "new", 2)]:
        running.losses.return_value, running.log_created.return_value = losses, created
        engine.configure(settings)
        engine.run()
        assert context.recorder.may_have_missed.call_count == gaps
    context.turn.router.port(StatePort).keep.assert_called_once_with(CREATED_KEY, b"new", ANY, False)
    running.start.assert_called_once()


def test_return_to_the_local_log_forgets_the_engines_log():
    context = Context(Mock(), Mock(spec=Log), rows={CREATED_KEY: b"old"})
    engine = EngineService(context, Settings())
    assert engine.status() == {"name": "sqlite"}
    context.turn.router.port(StatePort).keep.assert_called_once_with(CREATED_KEY, None, ANY, False)
