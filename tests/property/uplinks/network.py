"""The path from the gateway to a broker. It passes whole packets, misbehaves on request, and records the progress."""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable

from gateway.mqtt import packets as mqtt
from gateway.mqtt.decode import Decoder
from gateway.mqtt.encode import encode
from gateway.mqtt.reasons import PACKET_IDENTIFIER_NOT_FOUND, UNACCEPTABLE_VERSION_V3
from tests.property.uplinks.peers import now
from tests.support.mqtt.wire_format import frame_size

LATENCY_S = 0.02
SLOW_BYTES_S = 400
Connector = Callable[[asyncio.Protocol], Awaitable[None]]


class Record:
    """A record of the packets that have reached the gateway, over all routes."""

    def __init__(self) -> None:
        self.acknowledged: list[float] = []  # times at which a message of that connection was completed
        self.completed: list[float] = []  # the same for any PUBACK or PUBCOMP
        self.published: list[float] = []
        self.answered: list[float] = []  # any packet but a CONNACK
        self.delay_s = 0.0  # the longest that a command to the broker spent on the path


class Route:
    """A network route to a broker. With several brokers, it acts as a round-robin load balancer."""

    def __init__(self, brokers: list[Connector], record: Record, version: int) -> None:
        self.brokers, self.record, self.version = brokers, record, version
        self.faults: list[str] = []  # "down", "silence", "hang", "slow"
        self.cuts: list[int] = []  # packet types; each ends one connection
        self.refuse: Callable[[mqtt.Publish], int] = lambda _: 0  # a reason code
        self.pipes: list[Pipe] = []
        self.turn = 0

    def protocol(self) -> asyncio.Protocol:
        self.turn += 1
        self.pipes = [pipe for pipe in self.pipes if not pipe.closed] + [Pipe(self, self.turn % len(self.brokers))]
        return self.pipes[-1].near

    def cut(self) -> None:
        for pipe in self.pipes:
            pipe.close()


class Side(asyncio.Protocol):
    """One end of a pipe, with the packets that it has received and not passed on."""

    def __init__(self, pipe: Pipe) -> None:
        self.pipe, self.transport, self.buffer = pipe, None, b""
        self.waiting: deque[tuple[float, bytes]] = deque()  # b"" is the end of the connection
        self.arrived = asyncio.Event()
        self.passed = 0  # bytes

    def connection_made(self, transport) -> None:
        self.transport = transport
        if self.pipe.closed:
            transport.close()

    def connection_lost(self, exc) -> None:
        self.put(b"")

    def data_received(self, data: bytes) -> None:
        self.buffer += data
        while 0 < (size := frame_size(self.buffer)) <= len(self.buffer):
            self.put(self.buffer[:size])
            self.buffer = self.buffer[size:]

    def put(self, frame: bytes) -> None:
        self.waiting.append((now(), frame))
        self.arrived.set()


class Pipe:
    def __init__(self, route: Route, broker: int) -> None:
        self.route, self.broker, self.closed = route, broker, False
        self.near, self.far = Side(self), Side(self)
        self._sent: set[int] = set()
        self._hung = False
        self._task = asyncio.create_task(self._run())

    def close(self) -> None:
        self.closed = True
        self._task.cancel()
        for side in (self.near, self.far):
            if side.transport is not None:
                side.transport.close()

    async def _run(self) -> None:
        if "down" in self.route.faults:
            return self.close()
        await self.route.brokers[self.broker](self.far)
        await asyncio.gather(self._pump(self.near, self.far), self._pump(self.far, self.near))

    async def _pump(self, source: Side, sink: Side) -> None:
        route = self.route
        while not self.closed:
            await source.arrived.wait()
            since, frame = source.waiting.popleft()
            if not source.waiting:
                source.arrived.clear()
            if (wait_s := since + LATENCY_S - now()) > 0:
                await asyncio.sleep(wait_s)
            while "silence" in route.faults:  # noqa: ASYNC110
                await asyncio.sleep(0.25)
            if "slow" in route.faults:
                await asyncio.sleep(len(frame) / SLOW_BYTES_S)
            kind = frame[0] >> 4 if frame else 0
            if kind in route.cuts:
                route.cuts.remove(kind)
                kind = 0
            if not kind:
                return self.close()
            source.passed += len(frame)
            self._hung = self._hung or "hang" in route.faults
            if self._hung and kind not in (mqtt.CONNECT, mqtt.CONNACK):
                continue
            if self._upwards(frame, since) if source is self.near else self._downwards(kind, frame):
                sink.transport.write(frame)

    def _decoded(self, frame: bytes):
        decoder = Decoder(0, self.route.version)
        decoder.feed(frame)
        return decoder.next()

    def _upwards(self, frame: bytes, since: float) -> bool:
        if frame[0] >> 4 == mqtt.CONNECT and frame[8] == 5 and self.route.version == 4:
            self.far.put(encode(mqtt.Connack(False, UNACCEPTABLE_VERSION_V3), 4))
            return False
        if frame[0] >> 4 != mqtt.PUBLISH or not (p := self._decoded(frame)).qos:
            return True
        if b"/NCMD/" in p.topic:
            self.route.record.delay_s = max(self.route.record.delay_s, now() - since)
        self._sent.add(p.packet_id)
        if not (code := self.route.refuse(p)):
            return True
        if self.route.version == 5:
            self.far.put(encode(mqtt.Ack(mqtt.PUBACK if p.qos == 1 else mqtt.PUBREC, p.packet_id, code), 5))
        else:
            self.close()
        return False

    def _downwards(self, kind: int, frame: bytes) -> bool:
        record = self.route.record
        if self.near.transport.is_closing():
            return False
        if kind == mqtt.CONNACK:
            return True
        record.answered.append(now())
        if kind == mqtt.PUBLISH:
            record.published.append(now())
        elif kind in (mqtt.PUBACK, mqtt.PUBCOMP) and (ack := self._decoded(frame)).reason < 0x80:
            record.completed.append(now())
            if ack.packet_id in self._sent:
                record.acknowledged.append(now())
        elif kind == mqtt.PUBCOMP and ack.reason == PACKET_IDENTIFIER_NOT_FOUND:
            record.completed.append(now())  # the first PUBCOMP was lost: "not an error during recovery" (5.0, 3.7.2.1)
        return True
