"""A loopback broker that enforces a cloud service's documented limits, which are defined independently
of the presets.
"""

import socket
import threading
import time
from collections import deque
from typing import Final, NamedTuple, Self, final

from gateway.mqtt.decode import Decoder
from gateway.mqtt.encode import encode, encode_publish
from gateway.mqtt.packets import (
    PUBACK,
    PUBCOMP,
    PUBREC,
    PUBREL,
    V5,
    Ack,
    Connack,
    Connect,
    Disconnect,
    Packet,
    Pingreq,
    Pingresp,
    Publish,
    Suback,
    Subscribe,
)

FORBIDDEN: Final = b"forbidden"  # a topic level that the policy denies


class Service(NamedTuple):
    payload: int
    levels: int = 1000
    qos: int = 1
    retain: bool = True
    will: bool = True
    connect_properties: bool = True
    versions: tuple[int, ...] = (4, 5)
    prefix: bytes = b""  # of all topics
    disconnects: bool = False  # also with MQTT 5, instead of a failing PUBACK


SERVICES: Final = {
    "emqx": Service(1_048_576, levels=128, qos=2),
    "hivemq": Service(5_000_000, qos=2, disconnects=True),
    "aws-iot": Service(131_072, levels=8),
    "azure-event-grid": Service(524_288, levels=15, retain=False, will=False, connect_properties=False),
    "azure-iot-hub": Service(262_144, versions=(4,), prefix=b"devices/device/messages/events/"),
}


class _Closed(Exception):
    pass


@final
class CloudMock:
    """A mock cloud broker. ``payloads`` has the accepted messages' payloads. Publishes above ``rate`` per second are
    discarded silently.
    """

    def __init__(self, service: Service, rate: int = 0) -> None:
        self.service, self.rate = service, rate
        self.payloads: list[bytes] = []
        self.violations: list[str] = []  # other than those of the policy
        self._times: deque[float] = deque(maxlen=rate)
        self._unreleased: dict[str, set[int]] = {}  # by client id
        self._server = socket.create_server(("127.0.0.1", 0))
        self.port: int = self._server.getsockname()[1]
        self._current: dict[str, socket.socket] = {}
        self._lock = threading.Lock()

    def __enter__(self) -> Self:
        threading.Thread(target=self._accept, daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self._server.shutdown(socket.SHUT_RDWR)
        self._server.close()

    def _accept(self) -> None:
        try:
            while True:
                threading.Thread(target=self._serve, args=(self._server.accept()[0],), daemon=True).start()
        except OSError:
            return

    def _serve(self, sock: socket.socket) -> None:
        decoder, client_id = Decoder(0), ""
        with sock:
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            try:
                while data := sock.recv(65_536):
                    decoder.feed(data)
                    while (packet := decoder.next()) is not None:
                        with self._lock:
                            if isinstance(packet, Connect):
                                client_id = packet.client_id
                                self._current[client_id] = sock
                            if self._current[client_id] is not sock:
                                return  # taken over
                            self._answer(sock, decoder.version, client_id, packet)
            except OSError, _Closed:
                return

    def _violated(self, what: str) -> _Closed:
        self.violations.append(what)
        return _Closed()

    def _answer(self, sock: socket.socket, version: int, client_id: str, p: Packet) -> None:
        if isinstance(p, Connect):
            self._check_connect(p)
            sock.sendall(encode(Connack(client_id in self._unreleased and not p.clean_start, 0), version))
            self._unreleased.setdefault(client_id, set())
        elif isinstance(p, Subscribe):
            if len(p.filters) > 8:
                raise self._violated("more than 8 filters")
            sock.sendall(encode(Suback(p.packet_id, [f.qos for f in p.filters]), version))
        elif isinstance(p, Pingreq):
            sock.sendall(encode(Pingresp(), version))
        elif isinstance(p, Ack) and p.type == PUBREL:
            self._unreleased[client_id].discard(p.packet_id)
            sock.sendall(encode(Ack(PUBCOMP, p.packet_id), version))
        elif isinstance(p, Publish):
            self._publish(sock, version, self._unreleased[client_id], p)
        elif isinstance(p, Disconnect):
            raise _Closed

    def _check_connect(self, p: Connect) -> None:
        service = self.service
        if p.version not in service.versions or p.bridge:
            raise self._violated("protocol level")
        if p.will is not None and (not service.will or p.will.topic.startswith(b"$")):
            raise self._violated("will")
        if p.properties is not None and p.properties.user_properties and not service.connect_properties:
            raise self._violated("user property in CONNECT")

    def _publish(self, sock: socket.socket, version: int, unreleased: set[int], p: Publish) -> None:
        service, answer = self.service, PUBACK if p.qos == 1 else PUBREC
        if p.topic.startswith(b"$") or not p.topic.startswith(service.prefix) or p.topic.count(b"/") >= service.levels:
            raise self._violated(f"topic {p.topic!r}")
        if p.qos > service.qos or (p.retain and not service.retain) or len(p.payload) > service.payload:
            raise self._violated("QoS, retain or size")
        if FORBIDDEN in p.topic:
            if version == V5 and not service.disconnects:
                sock.sendall(encode(Ack(answer, p.packet_id, 0x87), version))
                return
            if version == V5:
                sock.sendall(encode(Disconnect(0x87), version))
            raise _Closed
        now = time.monotonic()
        if self.rate and len(self._times) == self.rate and now - self._times[0] < 1:
            self.violations.append("rate")
            return
        self._times.append(now)
        if p.topic.startswith(b"forebay/heartbeat/"):
            sock.sendall(encode_publish(version, p.topic, p.payload, 0, False, False, 0, b""))
        elif p.packet_id not in unreleased:
            self.payloads.append(p.payload)
        if p.qos == 2:
            unreleased.add(p.packet_id)
        if p.qos:
            sock.sendall(encode(Ack(answer, p.packet_id), version))
