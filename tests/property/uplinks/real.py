"""A test environment of real processes on loopback: the gateway, and mosquitto as its remote broker."""

import asyncio
import contextlib
from pathlib import Path

import tomlkit

from gateway.broker.store.admin.queue_reader import waiting
from gateway.broker_access.control_client import ask
from tests.property.uplinks.network import Route
from tests.property.uplinks.scenario import COMMAND_EXPIRY_S, OFFLINE_AFTER_S
from tests.support.process.harness import Broker, Mosquitto, Server


async def connect(server: Server, client) -> None:
    await asyncio.get_running_loop().create_connection(lambda: client, "127.0.0.1", server.port)


class Gateway:
    def __init__(self, folder: Path, uplink: dict) -> None:
        self._config = folder / "edge.toml"
        self._config.write_text(tomlkit.dumps({"uplink": [uplink]}))
        settings = {"alarms.offline_after": OFFLINE_AFTER_S, "bridge.command_expiry": COMMAND_EXPIRY_S}
        self.broker = Broker(folder / "edge", settings | {"durability": "os"}, arguments=["-c", str(self._config)])
        self.log = self.broker.log

    async def _ask(self, command: str):
        return await asyncio.to_thread(ask, self.broker.data_dir / "control.sock", {"cmd": command})

    async def connect(self, client) -> None:
        await connect(self.broker, client)

    async def edit(self, uplink: dict) -> None:
        self._config.write_text(tomlkit.dumps({"uplink": [uplink]}))
        await self._ask("reload")

    async def restart(self) -> None:
        self.broker.kill9()
        await asyncio.to_thread(self.broker.start)

    async def look(self) -> tuple[dict, bool]:
        (row,), alarms = await self._ask("uplinks"), await self._ask("alarms")
        return row, any(one["alarm"] == "uplink_offline" for one in alarms["active"])

    def dead_letters(self) -> set[bytes]:
        if not ask(self.broker.data_dir / "control.sock", {"cmd": "uplinks"})[0]["dead_letters"]:
            return set()
        return {one.message.payload for one in waiting(self.broker.data_dir / "forebay.db", "$dead/up")}


class RealWorld(contextlib.AsyncExitStack):
    slack_s = 9.0  # alarms are checked every five seconds, and the machine may be busy

    def __init__(self, folder: Path) -> None:
        super().__init__()
        self._folder, self._brokers = folder, 0

    async def broker(self, forebay: bool):
        assert not forebay
        self._brokers += 1
        server = self.enter_context(Mosquitto(self._folder / f"mosquitto{self._brokers}"))
        return lambda client: connect(server, client)

    async def listen(self, route: Route) -> int:
        server = await asyncio.get_running_loop().create_server(route.protocol, "127.0.0.1", 0)
        self.callback(server.close)
        return server.sockets[0].getsockname()[1]

    async def gateway(self, uplink: dict) -> Gateway:
        made = Gateway(self._folder, uplink)
        self.enter_context(made.broker)
        return made
