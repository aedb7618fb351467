"""Devices that give each value an id, and note whether the gateway took it."""

import json
from collections.abc import Iterable
from typing import Final, final

from tests.campaigns.drill.plant.clock import Clock
from tests.campaigns.drill.plant.facts import FIRST_ID, FLUSH, SPARKPLUG, Facts, Value, source_of
from tests.campaigns.drill.plant.network import Client, Network
from tests.support.mqtt import wire_format as mqtt
from tests.support.sparkplug import spb_bytes as spb

GROUP: Final = "Plant"
MAPPED_NODE: Final = "Cell"
_BOOLEAN, _BYTES = 11, 17


class Device(Client):
    def __init__(self, network: Network, name: str, port: int, facts: Facts, clock: Clock) -> None:
        super().__init__(network, name, port)
        self._facts, self._clock = facts, clock
        self._open: dict[int, list[Value]] = {}  # by id, until the gateway answers
        self._awaited: dict[int, list[int]] = {}  # their ids, by packet id

    @property
    def idle(self) -> bool:
        return super().idle and not self._open

    def measure(self, padding: bytes = b"") -> None:
        """Send the next value."""
        raise NotImplementedError

    def closed(self) -> None:
        self._answered(list(self._open), False)

    def _note(self, id: int, topic: str, origin: str = "") -> None:
        now = self._clock.moment()
        self._network.note(self.name, "sends", topic, id)
        self._facts.values.append(Value(id, topic, now, now, self._facts.phase, origin=origin))
        self._open.setdefault(id, []).append(self._facts.values[-1])

    def _next_id(self) -> int:
        return FIRST_ID + len(self._facts.values)

    def _answered(self, ids: Iterable[int], taken: bool) -> None:
        now = self._clock.moment()
        for id in ids:
            for value in self._open.pop(id, []):
                value.last, value.taken = now, taken and id > 0

    def flush(self) -> None:
        """Ask whether the values at QoS 0 have arrived. A ping would overtake those that a full store holds back."""
        self._publish(FLUSH, b"", 1, list(self._open))

    def _publish(self, topic: str, payload: bytes, qos: int, ids: list[int], props: mqtt.Props = ()) -> None:
        pid = self.next_pid()
        self._awaited[pid] = ids
        if not qos:
            self._facts.at_qos0.add(source_of(topic))
        self.send(mqtt.publish(topic, payload, qos, pid=pid, version=self.version, props=props))

    def received(self, packet: mqtt.Packet) -> None:
        if packet.type == mqtt.PUBACK:
            self._answered(self._awaited.pop(packet["pid"]), packet.fields.get("code", 0) < 0x80)


class Sensor(Device):
    """Publishes on a plain topic. With ``expiry_s``, which needs MQTT 5, its messages expire."""

    def __init__(self, *device, topic: str, qos: int = 1, version: int = 4) -> None:
        super().__init__(*device)
        self.topic, self.qos, self.version = topic, qos, version
        self.expiry_s = 0

    def measure(self, padding: bytes = b"") -> None:
        id = self._next_id()
        self._note(id, self.topic)
        props = [(mqtt.MESSAGE_EXPIRY, self.expiry_s)] if self.expiry_s else []
        self._publish(self.topic, json.dumps({"count": id}).encode() + padding, self.qos, [id], props)

    def flush(self) -> None:
        if not self.qos:
            super().flush()


@final
class MappedSensor(Sensor):
    """The gateway also presents it as a device of a Sparkplug node. A ``garbled`` value cannot be mapped."""

    garbled = False

    def measure(self, padding: bytes = b"") -> None:
        id = self._next_id()
        self._note(id, self.topic)
        self._note(id, f"{SPARKPLUG}{GROUP}/DDATA/{MAPPED_NODE}/{self.name}", self.topic)
        self._publish(self.topic, json.dumps({"count": str(id) if self.garbled else id}).encode(), 1, [id])
        self.garbled = False


class EdgeNode(Device):
    """Publishes at QoS 0. The next ``skip`` values get a sequence number, but are lost on the way."""

    group = GROUP
    skip = 0
    _bd_seq = -1
    _seq = 0

    def _topic(self, kind: str) -> str:
        return f"{SPARKPLUG}{self.group}/{kind}/{self.name}"

    def will(self) -> mqtt.Will:
        self._bd_seq = (self._bd_seq + 1) % 256
        return mqtt.Will(self._topic("NDEATH"), spb.ndeath(self._bd_seq, self._clock.true_ms()), 1)

    def accepted(self, present: bool) -> None:
        self.send(mqtt.subscribe([(self._topic("NCMD"), 1)], self.next_pid()))
        self._birth()

    def received(self, packet: mqtt.Packet) -> None:
        super().received(packet)
        if packet.type == mqtt.PUBLISH:
            if packet["qos"]:
                self.send(mqtt.ack(mqtt.PUBACK, packet["pid"]))
            self._birth()

    def _birth(self) -> None:
        rebirth = spb.chunk(1, b"Node Control/Rebirth") + spb.number(4, _BOOLEAN) + spb.number(14, 0)
        image = spb.chunk(1, b"image") + spb.number(2, 2) + spb.number(4, _BYTES) + spb.chunk(16, b"")
        birth = spb.nbirth(self._bd_seq, 0, self._clock.true_ms(), rebirth, spb.metric("count", alias=1), image)
        self._seq = 0
        self._note(0, self._topic("NBIRTH"))
        self._facts.at_qos0.add(source_of(self._topic("NBIRTH")))
        self.send(mqtt.publish(self._topic("NBIRTH"), birth))
        self.flush()

    def measure(self, padding: bytes = b"") -> None:
        id, self._seq = self._next_id(), (self._seq + 1) % 256
        self._note(id, self._topic("NDATA"))
        metrics = [spb.metric(value=id, alias=1)]
        if padding:
            metrics.append(spb.number(2, 2) + spb.number(4, _BYTES) + spb.chunk(16, padding))
        if self.skip:
            self.skip -= 1
        else:
            self.send(
                mqtt.publish(self._topic("NDATA"), spb.payload(*metrics, time=self._clock.true_ms(), seq=self._seq))
            )
