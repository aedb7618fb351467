"""An outbound connection over a real socket."""

import asyncio

import pytest

from gateway.broker.core.router import Router
from gateway.broker.features.builtin import FEATURES
from gateway.broker.features.uplink.port import UplinkPort
from gateway.broker.net.connection import MqttProtocol, Turn
from gateway.common.base.limits import Limits
from gateway.common.base.uplink_config import CONNECTED, LOST, OUT, Rule, Uplink
from gateway.mqtt.decode import Decoder
from gateway.mqtt.encode import encode
from gateway.mqtt.packets import Connack, Connect
from tests.support.uplink.uplink_rig import login


class Transport(asyncio.Transport):
    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        pass


def turn() -> Turn:
    loop = asyncio.get_running_loop()
    router = Router(Limits(), None, 1000, 1, FEATURES)
    faults: list[Exception] = []
    return Turn(router, lambda: 2000, loop.call_soon, lambda now: None, lambda peer, error: faults.append(error))


async def test_connect_packet_is_sent_once_the_transport_is_attached() -> None:
    made = turn()
    port = made.router.port(UplinkPort)
    port.configure([Uplink("up", [Rule(OUT, "#")])], "g1", 8, 2000)
    came: asyncio.Queue[Connect] = asyncio.Queue()

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        decoder = Decoder(0)
        while (packet := decoder.next()) is None:
            decoder.feed(await reader.read(1000))
        assert isinstance(packet, Connect)
        writer.write(encode(Connack(True, 0), 5))
        came.put_nowait(packet)
        await asyncio.sleep(0.05)
        writer.close()

    server = await asyncio.start_server(serve, "127.0.0.1", 0)
    host, number = server.sockets[0].getsockname()
    loop = asyncio.get_running_loop()
    await loop.create_connection(lambda: MqttProtocol(made, "there", False, login()), host, number)  # type: ignore[type-var]
    assert (await asyncio.wait_for(came.get(), 60)).client_id == "gateway-up"
    found: list[str] = []
    async with asyncio.timeout(60):
        while LOST not in found:
            await asyncio.sleep(0.01)
            found += [event.kind for event in port.take_events()]
    assert found == [CONNECTED, LOST]
    assert made.open_connections == 0
    server.close()


async def test_attaching_an_unconfigured_uplink_raises_key_error() -> None:
    with pytest.raises(KeyError):
        MqttProtocol(turn(), "there", False, login()).connection_made(Transport())
