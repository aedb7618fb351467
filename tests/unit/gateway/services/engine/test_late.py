"""Without an engine nothing of one is imported."""

import asyncio
import io
import subprocess
import sys

import pytest

from gateway.core.base.limits import Limits
from gateway.core.router import Router
from gateway.net.connection import Turn
from gateway.services.engine import driver
from gateway.services.engine.base.protocol import EngineRefused
from gateway.services.engine.late import LazyEngine
from gateway.settings.table import Sources, load
from gateway.util.log import Log
from tests.support.core.memory import MemoryBroker
from tests.support.core.memory_engine import MemoryEngine
from tests.support.core.timed_client import TimedClient


async def test_sqlite_log_has_no_engine() -> None:
    router = Router(Limits(), None, 1, 1)
    turn = Turn(router, lambda: 1, lambda f: f(), lambda now: None, lambda peer, e: None)
    engine = LazyEngine(turn, Log(sys.stderr), load(Sources(), {}), False)
    engine.run()
    await engine.stop()
    assert engine.view(1) == {"name": "sqlite"}
    assert not router.core.engine.on


async def test_held_engine_does_not_connect_and_messages_queue(monkeypatch: pytest.MonkeyPatch) -> None:
    """In safe mode, or on a disk that cannot be written."""
    engine = MemoryEngine()
    monkeypatch.setattr(driver, "make", lambda settings, lost: engine)
    broker = MemoryBroker({"client_type": "app-*=application"})
    turn = Turn(broker.router, lambda: broker.now, lambda run: None, lambda now: None, lambda peer, e: None)
    late = LazyEngine(turn, Log(sys.stderr), load(Sources(sets=("application_log.engine=kafka",)), {}), True)
    TimedClient(broker, "p", persistent=False).publish("plant/a", b"1")
    late.run()
    view = late.view(broker.now)
    assert (view["name"], view["state"], view["waiting"]) == ("kafka", "down", 1)
    late.release()
    async with asyncio.timeout(60):
        while not engine.log:
            broker.pump()
            late.run()
            await asyncio.sleep(0.001)
    assert [record.payload for record in engine.log] == [b"1"]
    await late.stop()


@pytest.mark.parametrize("held", [False, True])
async def test_failed_engine_creation_is_reported_and_messages_queue(
    monkeypatch: pytest.MonkeyPatch, held: bool
) -> None:
    def refused(*_: object) -> MemoryEngine:
        raise EngineRefused("another package is needed")

    monkeypatch.setattr(driver, "make", refused)
    broker, text = MemoryBroker({"client_type": "app-*=application"}), io.StringIO()
    turn = Turn(broker.router, lambda: broker.now, lambda run: None, lambda now: None, lambda peer, e: None)
    late = LazyEngine(turn, Log(text, "info"), load(Sources(sets=("application_log.engine=kafka",)), {}), held)
    late.release()
    assert "another package is needed" in text.getvalue()
    TimedClient(broker, "p", persistent=False).publish("plant/a", b"1")
    late.run()
    view = late.view(broker.now)
    assert (view["state"], view["error"], view["waiting"]) == ("refused", "another package is needed", 1)
    await late.stop()


def test_nothing_of_an_engine_is_imported_by_the_broker() -> None:
    late = "m in ('nats', 'aiokafka') or m.startswith('gateway.services.engine.')"
    code = f"import gateway.server.broker, sys; print([m for m in sys.modules if {late}])"
    shown = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout
    assert (
        shown.strip()
        == "['gateway.services.engine.base', 'gateway.services.engine.base.protocol', 'gateway.services.engine.late']"
    )
