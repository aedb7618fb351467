"""The clients of the plant, each in a thread: the devices, a collector of values, and a browser on the Overview.

All reconnect when the gateway has gone.
"""

import contextlib
import heapq
import json
import select
import socket
import struct
import threading
import time
from collections.abc import Iterator
from typing import Final, NamedTuple, Self, final

from tests.bench.plant.load import PATIENCE_S, connect
from tests.bench.plant.sensors import SIGNALS, Sensors
from tests.support.mqtt import wire_format as mqtt
from tests.support.sparkplug import spb_bytes as spb

GROUP: Final = "Plant"
RETRY_S: Final = 1.0
SLOW_PUBACK_S: Final = 0.005
_BROKEN: Final = (OSError, RuntimeError)
_FLOAT_TYPE, _FLOAT_VALUE = spb.number(4, 9), b"\x65"
_REBIRTH: Final = spb.chunk(1, b"Node Control/Rebirth") + spb.number(4, 11) + spb.number(14, 0)
_LAST_DATA_RECEIVED: Final = struct.Struct("52xI")  # in tcp_info: so many ms ago


def now_ms() -> int:
    return time.time_ns() // 10**6


class Span(NamedTuple):
    """In monotonic seconds."""

    began: float
    ended: float


class Link:
    """An MQTT 3.1.1 connection over TLS."""

    def __init__(self, port: int, hello: bytes) -> None:
        self.sock = connect(port, hello, tls=True)
        self.sock.settimeout(PATIENCE_S)
        self._unread = bytearray()

    def packets(self) -> Iterator[mqtt.Packet]:
        """Read once, and return the packets that are complete."""
        data = self.sock.recv(65_536)
        if not data:
            raise ConnectionResetError
        self._unread += data
        while 0 < (size := mqtt.frame_size(self._unread)) <= len(self._unread):
            yield mqtt.parse(bytes(self._unread[:size]), 4)
            del self._unread[:size]

    def unread_for_s(self) -> float:
        """Return how long ago the last data arrived, which is the load's own delay."""
        info = self.sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _LAST_DATA_RECEIVED.size)
        return _LAST_DATA_RECEIVED.unpack(info)[0] / 1000


class Device:
    """Measures ``values`` values in each period. ``sums`` has their sum by their time, in UTC ms."""

    period_ms: int
    values: int

    def __init__(self, name: str, number: int, password: bytes) -> None:
        self.name, self.link, self.retry_at = name, None, 0.0
        self.sums: dict[int, float] = {}
        self._sensors, self._password = Sensors(number), password

    def _read(self, utc_ms: int) -> list[float]:
        readings = [round(self._sensors.read(index), 4) for index in range(self.values)]
        self.sums[utc_ms] = sum(readings)
        return readings

    def _hello(self, will: mqtt.Will | None = None) -> bytes:
        return mqtt.connect(self.name, 4, True, 0, will, username=self.name, password=self._password)

    def connect(self, port: int) -> None:
        raise NotImplementedError

    def measure(self, utc_ms: int) -> None:
        raise NotImplementedError

    def receive(self) -> None:
        raise NotImplementedError


@final
class Node(Device):
    """A Sparkplug edge node with aliases. It has no buffer, so it measures only while it is connected."""

    period_ms, values = 500, 20

    def __init__(self, name: str, number: int, password: bytes) -> None:
        super().__init__(name, number, password)
        self._bd_seq, self._seq, self._needs_birth = -1, 0, True
        self._aliases = [spb.number(2, alias) for alias in range(self.values)]
        names = (
            f"Pump {101 + index // len(SIGNALS)}/{SIGNALS[index % len(SIGNALS)][0]}" for index in range(self.values)
        )
        self._definitions = [
            spb.chunk(1, name.encode()) + alias + _FLOAT_TYPE for name, alias in zip(names, self._aliases, strict=True)
        ]

    def _topic(self, kind: str) -> str:
        return f"spBv1.0/{GROUP}/{kind}/{self.name}"

    def connect(self, port: int) -> None:
        self._bd_seq, self._needs_birth = (self._bd_seq + 1) % 256, True
        death = mqtt.Will(self._topic("NDEATH"), spb.ndeath(self._bd_seq, now_ms()), 1)
        self.link = Link(port, self._hello(death))
        self.link.sock.sendall(mqtt.subscribe([(self._topic("NCMD"), 1)], 1))

    def measure(self, utc_ms: int) -> None:
        if self.link is None:
            return
        stamp = spb.number(3, utc_ms) + _FLOAT_VALUE
        heads = self._definitions if self._needs_birth else self._aliases
        metrics = [
            head + stamp + struct.pack("<f", value) for head, value in zip(heads, self._read(utc_ms), strict=True)
        ]
        if self._needs_birth:
            metrics += [spb.metric("bdSeq", self._bd_seq), _REBIRTH]
            kind, self._seq, self._needs_birth = "NBIRTH", 0, False
        else:
            kind, self._seq = "NDATA", (self._seq + 1) % 256
        self.link.sock.sendall(mqtt.publish(self._topic(kind), spb.payload(*metrics, time=utc_ms, seq=self._seq)))

    def receive(self) -> None:
        for packet in self.link.packets():
            self._needs_birth |= packet.type == mqtt.PUBLISH  # the gateway's only command


@final
class JsonDevice(Device):
    """Publishes at QoS 1, and repeats what is not acknowledged when it has reconnected."""

    period_ms, values = 1000, 10

    def __init__(self, name: str, number: int, password: bytes) -> None:
        super().__init__(name, number, password)
        self.topic = f"plant/{name}/data"
        self.unacknowledged: dict[int, bytes] = {}
        self.slow_pubacks: list[Span] = []
        self._sent_at: dict[int, float] = {}
        self._fields = [name.lower().replace(" ", "_") for name, _, _ in SIGNALS]

    def connect(self, port: int) -> None:
        self.link, self._sent_at = Link(port, self._hello()), {}
        self.link.sock.sendall(b"".join(self.unacknowledged.values()))

    def measure(self, utc_ms: int) -> None:
        fields = dict(zip(self._fields, self._read(utc_ms), strict=True))
        pid = len(self.sums) % 65_535 + 1
        frame = mqtt.publish(self.topic, json.dumps({"timestamp": utc_ms, **fields}).encode(), 1, pid=pid)
        self.unacknowledged[pid] = frame
        if self.link is not None:
            self.link.sock.sendall(frame)
            self._sent_at[pid] = time.monotonic()

    def receive(self) -> None:
        arrived = time.monotonic() - self.link.unread_for_s()
        for packet in self.link.packets():
            del self.unacknowledged[packet["pid"]]
            sent_at = self._sent_at.pop(packet["pid"], arrived)
            if arrived - sent_at > SLOW_PUBACK_S:
                self.slow_pubacks.append(Span(sent_at, arrived))


class Background:
    """Calls ``run`` in a thread, from entering the context until leaving it."""

    def __init__(self) -> None:
        self.stopping = threading.Event()
        self._thread = threading.Thread(target=self.run, daemon=True)

    def run(self) -> None:
        raise NotImplementedError

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        has_failed = not self._thread.is_alive()
        self.stopping.set()
        self._thread.join()
        if has_failed:
            raise RuntimeError(f"the thread of {type(self).__name__} has ended early")


@final
class Devices(Background):
    """Spreads the devices' messages evenly over their periods. Nothing is measured from ``until_ms`` on."""

    def __init__(self, port: int, devices: list[Device]) -> None:
        super().__init__()
        self.devices, self.until_ms = devices, float("inf")
        self.disconnects = 0
        self._port, self._poll = port, select.epoll()
        self._by_descriptor: dict[int, Device] = {}

    def run(self) -> None:
        start_ms = now_ms()
        schedule = [(start_ms + 7 * index % device.period_ms, index) for index, device in enumerate(self.devices)]
        heapq.heapify(schedule)
        while not self.stopping.is_set():
            due_ms, index = schedule[0]
            for descriptor, _ in self._poll.poll(max(due_ms - now_ms(), 0) / 1000):
                with self._surviving(device := self._by_descriptor[descriptor]):
                    device.receive()
            if now_ms() >= due_ms:
                heapq.heapreplace(schedule, (due_ms + self.devices[index].period_ms, index))
                self._step(self.devices[index], due_ms)
        for device in self.devices:
            self._disconnect(device)
        self._poll.close()

    def _step(self, device: Device, utc_ms: int) -> None:
        if device.link is None and time.monotonic() >= device.retry_at:
            with self._surviving(device):
                device.connect(self._port)
                self._by_descriptor[device.link.sock.fileno()] = device
                self._poll.register(device.link.sock, select.EPOLLIN)
        if utc_ms < self.until_ms:
            with self._surviving(device):
                device.measure(utc_ms)

    @contextlib.contextmanager
    def _surviving(self, device: Device) -> Iterator[None]:
        try:
            yield
        except _BROKEN:
            self.disconnects += device.link is not None
            self._disconnect(device)

    def _disconnect(self, device: Device) -> None:
        if device.link is not None:
            device.link.sock.close()
        device.link, device.retry_at = None, time.monotonic() + RETRY_S


@final
class Collector(Background):
    """Stands in for Telegraf, with its printed ``settings``. It counts the points, and acknowledges at once."""

    def __init__(self, port: int, settings: dict) -> None:
        super().__init__()
        self.is_away, self.values = False, 0
        self.client_id, self._port = settings["client_id"], port
        self._hello = mqtt.connect(self.client_id, 4, False, 0, None, (), settings["username"], settings["password"])
        self._subscribe = mqtt.subscribe([(topic, 1) for topic in settings["topics"]], 1)

    def run(self) -> None:
        while not self.stopping.wait(RETRY_S):
            if not self.is_away:
                with contextlib.suppress(*_BROKEN):
                    self._collect(Link(self._port, self._hello))

    def _collect(self, link: Link) -> None:
        with link.sock:
            link.sock.sendall(self._subscribe)
            link.sock.settimeout(RETRY_S)
            while not (self.is_away or self.stopping.is_set()):
                with contextlib.suppress(TimeoutError):
                    messages = [packet for packet in link.packets() if packet.type == mqtt.PUBLISH]
                    self.values += sum(message["payload"].count(b" value=") for message in messages)
                    if acks := [mqtt.ack(mqtt.PUBACK, message["pid"]) for message in messages if message["qos"]]:
                        link.sock.sendall(b"".join(acks))


@final
class Overview(Background):
    """Reads the event stream of an open Overview."""

    def __init__(self, port: int) -> None:
        super().__init__()
        self.events, self._port = 0, port

    def run(self) -> None:
        while not self.stopping.wait(RETRY_S):
            with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self._port), RETRY_S) as page:
                page.sendall(b"GET /live?view=overview HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n")
                while not self.stopping.is_set():
                    with contextlib.suppress(TimeoutError):
                        if not (data := page.recv(1 << 20)):
                            break
                        self.events += data.count(b"event: view")
