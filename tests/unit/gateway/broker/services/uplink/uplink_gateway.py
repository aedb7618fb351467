"""A stand-in for the broker around an uplink."""

import asyncio
import io
import tempfile
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from gateway.broker.core.router import Router
from gateway.broker.features.builtin import FEATURES
from gateway.broker.features.uplink.port import UplinkPort
from gateway.broker.net.connection import Turn
from gateway.broker.services.uplink.connect import DialError
from gateway.broker.services.uplink.core_config import uplink_of
from gateway.broker.services.uplink.saved_state import FILE, SavedState
from gateway.broker.services.uplink.site import Site
from gateway.broker.services.uplink.supervisor import Supervisor
from gateway.common.base.limits import Limits
from gateway.common.settings.groups.uplink import parsed
from gateway.common.util.log import Log
from gateway.manage.commission.uplink_trial import trial
from tests.support.uplink.mock_remote import FakeRemote

WAIT_S = 60


class Gateway:
    """The part of a broker that an uplink needs, with instant commits."""

    def __init__(self) -> None:
        loop = asyncio.get_running_loop()
        self.text = io.StringIO()
        self.log = Log(self.text, "debug")
        self.faults: list[Exception] = []
        self.router = Router(Limits(), None, self.now(), 1, FEATURES)
        self.turn = Turn(self.router, self.now, loop.call_soon, self.after, lambda _, e: self.faults.append(e))
        self.site: Site
        self.supervisor: Supervisor | None = None

    def now(self) -> int:
        return int(asyncio.get_running_loop().time() * 1000) + 1

    def commit(self, now: int) -> None:
        while (batch := self.router.take_batch(now)) is not None:
            self.router.on_committed(batch.number, now)
            self.turn.touch()

    def after(self, now: int) -> None:
        self.commit(now)
        for event in self.router.port(UplinkPort).take_events():
            assert self.supervisor is not None
            self.supervisor.on_event(event)

    def begin(self, addresses: list[str], paused: bool = False, **keys: Any) -> Supervisor:
        rules = [{"direction": "out", "filter": "t/#"}]
        row = parsed({"name": "u", "addresses": addresses, "rules": rules, "status_topics": "local", **keys}, "")
        self.router.port(UplinkPort).configure([uplink_of(row)], "gw", 8, self.now())
        self.supervisor = Supervisor(row, self.site, paused)
        self.supervisor.start()
        return self.supervisor

    def state(self) -> str:
        assert self.supervisor is not None
        return str(self.supervisor.view(self.now())["state"])

    async def until(self, true: Callable[[], object], what: str) -> None:
        try:
            async with asyncio.timeout(WAIT_S):
                while not true():
                    await asyncio.sleep(0.01)
                    self.router.on_tick(self.now())
                    self.turn.touch()
        except TimeoutError:
            raise AssertionError(f"{what} did not come\n{self.text.getvalue()}") from None
        assert not self.faults

    async def is_in(self, state: str) -> None:
        await self.until(lambda: self.state() == state, state)

    def retained(self, topic: str) -> bytes | None:
        found = self.router.core.retained.get(topic)
        return None if found is None else found.payload


@asynccontextmanager
async def gateway() -> AsyncIterator[Gateway]:
    with tempfile.TemporaryDirectory() as folder:
        made = Gateway()
        (Path(folder) / FILE).write_text('{"id": "gw", "paused": []}')
        made.site = Site(made.turn, made.log, SavedState(Path(folder)))
        try:
            yield made
        finally:
            if made.supervisor is not None:
                made.supervisor.stop()
            await made.until(lambda: not made.turn.open_connections, "the end of the connection")
            await made.site.save_soon()  # no write may outlast the folder


async def tried(remote: FakeRemote, **keys: object) -> list[str]:
    rules = [{"direction": "out", "filter": "#"}]
    keys = {"status_topics": "both"} | keys
    row = parsed({"name": "u", "addresses": [f"mqtt://127.0.0.1:{remote.port}"], "rules": rules, **keys}, "")
    steps: list[str] = []
    try:
        await trial(row, row.addresses[0], "me-test", lambda step, what: steps.append(step))
    except DialError as error:
        steps.append(f"{error.step} failed: {error.why}")
    return steps
