"""A connected uplink on a broker in memory, and the objects that hold its state."""

from gateway.broker.core.model.backlog import Delivery
from gateway.broker.core.model.message import Message
from gateway.broker.features.uplink.port import UplinkPort
from gateway.broker.features.uplink.progress import Suspect
from gateway.broker.features.uplink.state import uplinks_of
from gateway.common.base.uplink_config import OUT, Rule
from tests.support.core.core_rig import core_of, fill, session_of
from tests.support.uplink.uplink_rig import Peer, events, gateway, login, uplink
from tests.unit.gateway.broker.core.fields import changed


def suspect_of(offset=1, topic=b"t", size=10, retain=False, **fields):
    message = changed(Message(topic, bytes(size), 1, retain), offset=offset)
    return changed(Suspect(Delivery(message, 1, retain, None, None)), **fields)


class ConnectedUplink:
    """It forwards t/#, unless ``settings`` have other rules."""

    def __init__(self, login_fields=None, **settings):
        self.b = gateway(changed(uplink(Rule(OUT, "t/#")), **settings))
        self.core, self.port = core_of(self.b), self.b.router.port(UplinkPort)
        self.session = session_of(self.b, "$uplink/up")
        self.progress = uplinks_of(self.core).progress_of(self.session)
        self.login_fields = login_fields or {}
        self.connect(present=False)

    def connect(self, present=True):
        self.peer = Peer(self.b.dial(changed(login(), **self.login_fields)))
        self.peer.accept(present)
        self.connection = self.peer.link.client
        self.remote = self.connection.remote
        events(self.b)

    def send(self, count):
        fill(self.b, "t", count)
        return [packet.packet_id for packet in self.peer.publishes()]

    def row(self):
        return self.port.row("up", self.b.now)
