"""An in-memory remote broker that accepts or rejects each message, with the reconnects that the uplink's driver would
make.
"""

from collections.abc import Callable
from typing import final

from gateway.broker.features.uplink.port import UplinkPort
from gateway.common.base.uplink_config import Login
from gateway.mqtt.packets import (
    PUBACK,
    PUBCOMP,
    PUBREC,
    PUBREL,
    Ack,
    Disconnect,
    Packet,
    Pingreq,
    Pingresp,
    Publish,
    Suback,
    Subscribe,
)
from tests.support.core.memory import MemoryBroker
from tests.support.uplink.uplink_rig import Peer, login

Verdict = tuple[str, int] | None  # None accepts; else ("nack", code), ("disconnect", code), CLOSE or IGNORE
CLOSE = ("close", 0)
IGNORE = ("ignore", 0)
STEP_MS = 100


@final
class ScriptedRemote:
    def __init__(
        self, b: MemoryBroker, judge: Callable[[Publish], Verdict], made: Login | None = None, present: bool = True
    ) -> None:
        self.b, self.judge, self.login, self.present = b, judge, made or login(), present
        self.got: list[Publish] = []
        self.connections = 0
        self.attempts = 0
        self.peer: Peer | None = None
        self._unreleased: set[int] = set()

    def numbers(self) -> list[int]:
        """Return the payloads on the topic t in the order of their first arrival."""
        return list(dict.fromkeys(int(p.payload) for p in self.got if p.topic == b"t"))

    def run(self, seconds: float, until: Callable[[], object] = lambda: False) -> None:
        end = self.b.now + seconds * 1000
        while self.b.now < end and not until():
            if self.peer is None or self.peer.link.closed:
                self._connect()
            peer = self.peer
            assert peer is not None
            while not peer.link.closed and (packets := peer.packets()):
                for packet in packets:
                    if not peer.link.closed:
                        self._answer(peer, packet)
            self.b.advance(STEP_MS)

    def _connect(self) -> None:
        self.peer = Peer(self.b.dial(self.login))
        if not self.present:
            self._unreleased.clear()
        self.peer.accept(self.present and self.connections > 0)
        self.connections += 1
        self.b.router.port(UplinkPort).beat("up", b"beat", self.b.now)
        self.b.pump()

    def _answer(self, peer: Peer, p: Packet) -> None:
        if isinstance(p, Pingreq):
            peer.send(Pingresp())
        elif isinstance(p, Subscribe):
            peer.send(Suback(p.packet_id, [f.qos for f in p.filters]))
        elif isinstance(p, Ack) and p.type == PUBREL:
            self._unreleased.discard(p.packet_id)
            peer.send(Ack(PUBCOMP, p.packet_id))
        elif isinstance(p, Publish):
            self._publish(peer, p)

    def _publish(self, peer: Peer, p: Publish) -> None:
        self.attempts += 1
        action, code = self.judge(p) or ("accept", 0)
        if action == "accept" and p.packet_id not in self._unreleased:
            self.got.append(p)
            if p.qos == 2:
                self._unreleased.add(p.packet_id)
            if p.topic.decode() == self.login.beat_topic:
                peer.publish(self.login.beat_topic, p.payload)
        if action in ("accept", "nack") and p.qos:
            peer.link.send(bytes([(PUBACK if p.qos == 1 else PUBREC) << 4]) + self._ack_body(p.packet_id, code))
        elif action == "disconnect":
            peer.send(Disconnect(code))
        elif action == "close":
            peer.link.close()

    @staticmethod
    def _ack_body(packet_id: int, code: int) -> bytes:
        """Encode by hand, since brokers send codes that the standard does not allow here."""
        return bytes([3 if code else 2]) + packet_id.to_bytes(2, "big") + (bytes([code]) if code else b"")
