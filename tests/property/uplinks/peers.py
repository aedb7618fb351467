"""A minimal client, and a model of a broker that, like mosquitto, forwards a QoS 2 message only at its PUBREL."""

import asyncio
from collections import defaultdict

from gateway.common.base.topics import matches
from gateway.mqtt import packets as mqtt
from gateway.mqtt.decode import Decoder
from gateway.mqtt.encode import encode, encode_publish
from gateway.mqtt.reasons import NO_MATCHING_SUBSCRIBERS

HELD_MAX = 20  # unreleased QoS 2 messages of a session; mosquitto refuses or discards more


def now() -> float:
    return asyncio.get_running_loop().time()


class Endpoint(asyncio.Protocol):
    def __init__(self, decoder: Decoder) -> None:
        self.decoder, self.transport, self.open = decoder, None, False

    def connection_made(self, transport) -> None:
        self.transport, self.open = transport, True

    def connection_lost(self, exc) -> None:
        self.open = False

    def data_received(self, data: bytes) -> None:
        self.decoder.feed(data)
        while self.open and (packet := self.decoder.next()) is not None:
            self.handle(packet)

    def send(self, packet) -> None:
        if self.open:
            self.transport.write(packet if isinstance(packet, bytes) else encode(packet, self.decoder.version))

    def close(self) -> None:
        if self.open:
            self.open = False
            self.transport.close()


class Client(Endpoint):
    """A minimal MQTT client. It adds its acknowledged payloads to ``acknowledged``, and the arrival times of received
    ones to ``got``.
    """

    def __init__(self, name: str, filters=(), acknowledged=None, got=None, clean: bool = True) -> None:
        super().__init__(Decoder(0, 4))
        self.name, self.filters, self.clean = name, filters, clean
        self.acknowledged = set() if acknowledged is None else acknowledged
        self.got = defaultdict(list) if got is None else got
        self.ready = asyncio.Event()
        self._sent: dict[int, bytes] = {}
        self._released: dict[int, None] = {}  # packet ids that wait for their PUBCOMP

    def connection_made(self, transport) -> None:
        super().connection_made(transport)
        self.send(mqtt.Connect(4, self.name, self.clean, 0))

    def resume(self, previous: Client) -> None:
        """Continue a session: repeat its PUBRELs [MQTT-4.4.0-1], and reuse none of its packet ids [MQTT-2.3.1-2]."""
        self._sent, self._released = previous._sent, previous._released
        for packet_id in self._released:
            self.send(mqtt.Ack(mqtt.PUBREL, packet_id))

    def publish(self, topic: str, payload: bytes, qos: int) -> None:
        packet_id = len(self._sent) + 1
        self._sent[packet_id] = payload
        self.send(encode_publish(4, topic.encode(), payload, qos, False, False, packet_id, b""))

    def handle(self, p) -> None:
        if p.type == mqtt.CONNACK and self.filters:
            self.send(mqtt.Subscribe(60_000, [mqtt.Filter(one, 1) for one in self.filters]))
        elif p.type in (mqtt.CONNACK, mqtt.SUBACK):
            self.ready.set()
        elif p.type == mqtt.PUBLISH:
            self.got[bytes(p.payload)].append(now())
            if p.qos:
                self.send(mqtt.Ack(mqtt.PUBACK, p.packet_id))
        elif p.type in (mqtt.PUBACK, mqtt.PUBREC):
            self.acknowledged.add(self._sent[p.packet_id])
            if p.type == mqtt.PUBREC:
                self._released[p.packet_id] = None
                self.send(mqtt.Ack(mqtt.PUBREL, p.packet_id))
        elif p.type == mqtt.PUBCOMP:
            del self._released[p.packet_id]


class Session:
    def __init__(self) -> None:
        self.link: ModelLink | None = None
        self.filters: dict[str, int] = {}
        self.held: dict[int, mqtt.Publish] = {}  # incoming, until the PUBREL
        self.outgoing: dict[int, tuple[mqtt.Publish, int] | None] = {}  # with the QoS; None after the PUBREC
        self.last_id = 0

    def transmit(self, packet_id: int, dup: bool) -> None:
        link, entry = self.link, self.outgoing[packet_id]
        if link is not None and entry is None:
            link.send(mqtt.Ack(mqtt.PUBREL, packet_id))
        elif link is not None:
            p, qos = entry
            link.send(encode_publish(link.decoder.version, p.topic, p.payload, qos, False, dup, packet_id, b""))


class ModelBroker:
    def __init__(self) -> None:
        self.sessions: dict[str, Session] = {}

    def protocol(self) -> asyncio.Protocol:
        return ModelLink(self)

    def has_subscriber(self, topic: str) -> bool:
        return any(matches(filter, topic) for session in self.sessions.values() for filter in session.filters)

    def route(self, p: mqtt.Publish, bridge: Session | None = None) -> None:
        for s in [s for s in self.sessions.values() if s is not bridge]:
            granted = [qos for filter, qos in s.filters.items() if matches(filter, p.topic.decode())]
            if granted and (qos := min(p.qos, max(granted))):
                s.last_id += 1
                s.outgoing[s.last_id] = (p, qos)
                s.transmit(s.last_id, False)
            elif granted and s.link is not None:
                s.link.send(encode_publish(s.link.decoder.version, p.topic, p.payload, 0, False, False, 0, b""))


class ModelLink(Endpoint):
    def __init__(self, broker: ModelBroker) -> None:
        super().__init__(Decoder(0))
        self.broker, self.session, self.name, self.lasts = broker, Session(), "", False

    def connection_lost(self, exc) -> None:
        self.open = False
        if self.session.link is self:
            self.session.link = None
            if not self.lasts:
                del self.broker.sessions[self.name]

    def handle(self, p) -> None:
        s = self.session
        if p.type == mqtt.CONNECT:
            self._connect(p)
        elif p.type == mqtt.PUBLISH:
            self._publish(p)
        elif p.type == mqtt.PUBREL:
            if p.packet_id in s.held:
                self.broker.route(s.held.pop(p.packet_id))
            self.send(mqtt.Ack(mqtt.PUBCOMP, p.packet_id))
        elif p.type == mqtt.PUBREC and p.packet_id in s.outgoing:
            s.outgoing[p.packet_id] = None
            s.transmit(p.packet_id, False)
        elif p.type in (mqtt.PUBACK, mqtt.PUBCOMP):
            s.outgoing.pop(p.packet_id, None)
        elif p.type == mqtt.SUBSCRIBE:
            s.filters |= {one.filter: one.qos for one in p.filters}
            self.send(mqtt.Suback(p.packet_id, [one.qos for one in p.filters]))
        elif p.type == mqtt.UNSUBSCRIBE:
            s.filters = {filter: qos for filter, qos in s.filters.items() if filter not in p.filters}
            self.send(mqtt.Unsuback(p.packet_id, [0] * len(p.filters)))
        elif p.type == mqtt.PINGREQ:
            self.send(mqtt.Pingresp())
        elif p.type == mqtt.DISCONNECT:
            self.close()

    def _connect(self, p: mqtt.Connect) -> None:
        sessions = self.broker.sessions
        if (old := sessions.get(p.client_id)) is not None and (rival := old.link) is not None:
            rival.close()
            rival.connection_lost(None)
        present = p.client_id in sessions and not p.clean_start
        self.session = sessions[p.client_id] = sessions[p.client_id] if present else Session()
        self.name, self.session.link, self.is_bridge = p.client_id, self, p.bridge
        self.lasts = p.properties.session_expiry_interval > 0 if p.version == 5 else not p.clean_start
        properties = mqtt.Properties()
        properties.receive_maximum = HELD_MAX
        self.send(mqtt.Connack(present, 0, properties if p.version == 5 else None))
        for packet_id in self.session.outgoing:
            self.session.transmit(packet_id, True)

    def _publish(self, p: mqtt.Publish) -> None:
        held = self.session.held
        if p.qos < 2:
            self.broker.route(p, self.session if self.is_bridge else None)
        elif len(held) < HELD_MAX:
            held.setdefault(p.packet_id, p)
        elif p.packet_id not in held and self.decoder.version == 5:
            return self.send(mqtt.Ack(mqtt.PUBREC, p.packet_id, 0x97))
        if p.qos:
            is_heard = self.decoder.version != 5 or self.broker.has_subscriber(p.topic.decode())
            reason = 0 if is_heard else NO_MATCHING_SUBSCRIBERS
            self.send(mqtt.Ack(mqtt.PUBACK if p.qos == 1 else mqtt.PUBREC, p.packet_id, reason))
