"""A TLS relay in front of a broker, which can fail as a remote service does."""

import asyncio
import contextlib
import ssl
import threading

import trustme

from tests.support.mqtt import wire_format as mqtt
from tests.support.process.harness import free_port


def context_of(authority):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    authority.issue_cert("127.0.0.1").configure_cert(context)
    return context


class BrokerRelay:
    def __init__(self, broker_port):
        self.authority, self.port = trustme.CA(), free_port()
        self._broker_port = broker_port
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)
        self._server = None
        self._reason = 0

    def __enter__(self):
        self._thread.start()
        self.start()
        return self

    def __exit__(self, *_):
        self.stop()
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    def start(self, authority=None):
        context = context_of(authority or self.authority)
        self._server = self._wait_for(asyncio.start_server(self._relay, "127.0.0.1", self.port, ssl=context))

    def stop(self):
        async def close():
            self._server.close()
            tasks = asyncio.all_tasks() - {asyncio.current_task()}
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

        self._wait_for(close())

    def show_another_certificate(self):
        self.stop()
        self.start(trustme.CA())

    def refuse(self, reason):
        """Answer each message with this reason code. MQTT 3.1.1 has none, so its messages pass."""
        self._reason = reason

    def repair(self):
        self._reason = 0
        self.stop()
        self.start()

    def _wait_for(self, work):
        return asyncio.run_coroutine_threadsafe(work, self._loop).result()

    async def _relay(self, from_client, to_client):
        with contextlib.closing(to_client), contextlib.suppress(OSError, EOFError, asyncio.CancelledError):
            from_broker, to_broker = await asyncio.open_connection("127.0.0.1", self._broker_port)
            answers = asyncio.create_task(self._answers(from_broker, to_client))
            try:
                await self._requests(from_client, to_client, to_broker)
            finally:
                answers.cancel()
                to_broker.close()

    async def _requests(self, from_client, to_client, to_broker):
        connect = await read_packet(from_client)
        is_v5 = connect[connect.index(b"MQTT") + 4] & 0x7F == 5
        to_broker.write(connect)
        while True:
            raw = await read_packet(from_client)
            if self._reason and is_v5 and raw[0] >> 4 == mqtt.PUBLISH and raw[0] & 0b110:
                to_client.write(mqtt.ack(mqtt.PUBACK, mqtt.parse(raw, 5)["pid"], 5, self._reason))
            else:
                to_broker.write(raw)

    async def _answers(self, from_broker, to_client):
        with contextlib.closing(to_client), contextlib.suppress(OSError, EOFError):
            while True:
                to_client.write(await read_packet(from_broker))


async def read_packet(reader):
    head = await reader.readexactly(2)
    while head[-1] & 0x80:
        head += await reader.readexactly(1)
    return head + await reader.readexactly(sum((byte & 0x7F) << 7 * at for at, byte in enumerate(head[1:])))
