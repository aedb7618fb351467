"""Thousands of small MQTT 3.1.1 clients on one event loop, and what they cost a broker. Each packet is one write."""

import asyncio
import contextlib
import resource
import time
from pathlib import Path
from typing import NamedTuple

from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire

UNACKNOWLEDGED_MAX = 500  # publishes of one client
PATIENCE_S = 600


class Client(asyncio.Protocol):
    """It acknowledges and counts the messages that it gets."""

    def __init__(self):
        self.received = self._answers = self._asked = 0
        self._buffer, self._changed, self._transport = bytearray(), asyncio.Event(), None

    @classmethod
    async def connect(cls, port, name, clean=True, **more):
        _, client = await asyncio.get_running_loop().create_connection(cls, "127.0.0.1", port)
        await client._ask(mqtt.connect(name, clean=clean, keepalive=0, **more))
        return client

    def connection_made(self, transport):
        self._transport = transport

    def data_received(self, data):
        self._buffer += data
        while (size := mqtt.frame_size(self._buffer)) and size <= len(self._buffer):
            if self._buffer[0] >> 4 == mqtt.PUBLISH:
                self._take_publish()
            else:
                assert self._buffer[0] >> 4 != mqtt.CONNACK or self._buffer[3] == 0, "the connection was refused"
                self._answers += 1
            del self._buffer[:size]
        self._changed.set()

    def _take_publish(self):
        self.received += 1
        if self._buffer[0] & 6:
            topic_at = 2 + next(at for at in range(4) if self._buffer[1 + at] < 128)
            id_at = topic_at + 2 + int.from_bytes(self._buffer[topic_at : topic_at + 2], "big")
            self._transport.write(b"\x40\x02" + self._buffer[id_at : id_at + 2])

    async def _until(self, is_true):
        while not is_true():
            self._changed.clear()
            async with asyncio.timeout(PATIENCE_S):
                await self._changed.wait()

    async def _ask(self, packet):
        self._asked += 1
        self._transport.write(packet)
        await self.settled()

    async def settled(self):
        await self._until(lambda: self._answers >= self._asked)

    async def has_received(self, count):
        await self._until(lambda: self.received >= count)

    async def subscribe(self, *filters, qos=1):
        await self._ask(mqtt.subscribe([(filter, qos) for filter in filters], 1))
        return self

    async def publish(self, topic, payload, qos=1, retain=False):
        self._asked += qos
        self._transport.write(mqtt.publish(topic, payload, qos, retain, pid=self._asked % 65_535 + 1))
        await self._until(lambda: self._asked - self._answers < UNACKNOWLEDGED_MAX)

    async def leave(self):
        await self._ask(mqtt.frame(mqtt.PINGREQ << 4, b""))  # its acknowledgements have then arrived
        self._transport.write(mqtt.disconnect())
        self._transport.close()


async def each(count, act, at_once=100):
    """Return the results of ``act`` for so many numbers."""
    places = asyncio.Semaphore(at_once)

    async def in_turn(number):
        async with places:
            return await act(number)

    return await asyncio.gather(*map(in_turn, range(count)))


def reading(number):
    """A JSON payload of 100 bytes."""
    return (b'{"value":%.3f,"n":%d,"pad":"' % (number * 37 % 100_003 / 1000, number)).ljust(98, b"x") + b'"}'


def tag_topic(number):
    """Each line has 1,000 topics."""
    return f"site/line{number // 1000}/dev{number // 100}/tag{number % 100}"


def allow_many_sockets():
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)


def exact_cpu_s(pid):
    """Read the CPU clock of a process, which is finer than /proc/PID/stat."""
    return time.clock_gettime(~pid << 3 | 2)


def _main_thread_s(pid):
    return int(Path(f"/proc/{pid}/task/{pid}/schedstat").read_text().split()[0]) / 1e9


class Cost(NamedTuple):
    cpu_s: float
    stall_ms: float  # the most CPU time that the broker's main thread has used while a bystander waited


@contextlib.asynccontextmanager
async def bystander(server):
    """Yield the list of a bystander's waits, in CPU ms of the broker. Its own thread keeps it apart from the load."""
    waits, must_stop = [0.0], False

    def watch():
        with Wire.connect(server.port, "bystander", keepalive=0, timeout=PATIENCE_S) as wire:
            while not must_stop:
                before = _main_thread_s(server.pid)
                wire.ping()
                waits.append(1000 * (_main_thread_s(server.pid) - before))
                time.sleep(0.05)

    watching = asyncio.get_running_loop().run_in_executor(None, watch)
    try:
        yield waits
    finally:
        must_stop = True
        await watching


async def cost_of(server, work):
    """Await the work, and return what it has cost the server."""
    async with bystander(server) as waits:
        before = exact_cpu_s(server.pid)
        await work
        return Cost(exact_cpu_s(server.pid) - before, max(waits))
