"""An uplink on a broker in memory, and a scripted central broker whose subscribers come and go."""

from gateway.broker.features.uplink.port import UplinkPort
from gateway.common.base.topics import matches
from gateway.common.base.uplink_config import OUT, Rule
from gateway.mqtt.packets import PUBACK, PUBCOMP, PUBLISH, PUBREC, PUBREL, Ack
from gateway.mqtt.reasons import NO_MATCHING_SUBSCRIBERS
from tests.support.core.core_rig import connect, core_of, fill
from tests.support.uplink.uplink_rig import configure, dial, gateway, uplink
from tests.unit.gateway.broker.core.fields import changed


class Central:
    """``sent`` has each PUBLISH of the uplink, and ``heard`` the numbers of those that matched ``filters``."""

    def __init__(self, limits=None, **settings):
        self.uplink = changed(uplink(Rule(OUT, "#", qos=2)), **settings)
        self.b = gateway(self.uplink, **limits or {})
        core_of(self.b).outcomes.on = True
        self.filters, self.sent, self.heard, self.published = ["#"], [], [], 0

    def connect(self, present=False, **properties):
        self.peer = dial(self.b)
        self.peer.accept(present, **properties)
        self.answer()

    def cut(self):
        self.peer.link.close()

    def restart_gateway(self):
        self.b.crash()
        configure(self.b, self.uplink)

    def publish(self, count, topic="a", qos=1):
        fill(self.b, topic, count, qos, self.published)
        self.published += count

    def publish_one(self, topic="a", size=0, **options):
        payload = str(self.published).encode().ljust(size)
        connect(self.b, "plc", clean=True, expiry=0).publish(topic, payload, 1, **options)
        self.published += 1

    def answer(self):
        while packets := self.peer.packets():
            for packet in packets:
                if packet.type == PUBREL:
                    self.peer.send(Ack(PUBCOMP, packet.packet_id))
                elif packet.type == PUBLISH:
                    self._route(packet)

    def _route(self, packet):
        self.sent.append(packet)
        reason = NO_MATCHING_SUBSCRIBERS
        if any(matches(filter, packet.topic.decode()) for filter in self.filters):
            self.heard.append(int(packet.payload))
            reason = 0
        self.peer.send(Ack(PUBACK if packet.qos == 1 else PUBREC, packet.packet_id, reason))

    def run(self, seconds, live_rate=0):
        """Let time pass, and return how many messages the uplink has sent."""
        before = len(self.sent)
        for _ in range(5 * seconds):
            if live_rate:
                self.publish(live_rate // 5)
            self.answer()
            self.b.advance(200)
            self.answer()
        return len(self.sent) - before

    def row(self):
        return self.b.router.port(UplinkPort).row("up", self.b.now)

    def gaps(self):
        return core_of(self.b).outcomes.losses
