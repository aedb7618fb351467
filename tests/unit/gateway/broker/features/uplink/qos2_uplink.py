"""An uplink at QoS 2 on a broker in memory."""

from gateway.common.base.uplink_config import OUT, Rule
from gateway.mqtt.packets import PUBCOMP, PUBREC, Ack, Publish
from tests.support.core.core_rig import session_of
from tests.support.uplink.uplink_rig import configure, uplink

UP = uplink(Rule(OUT, "t", qos=2))


def finish(b, peer):
    """Acknowledge every packet; return the PUBRELs' packet ids and the payloads."""
    ids, payloads = [], []
    while packets := peer.packets():
        for p in packets:
            if isinstance(p, Publish):
                payloads.append(p.payload)
                peer.send(Ack(PUBREC, p.packet_id))
            else:
                ids.append(p.packet_id)
                peer.send(Ack(PUBCOMP, p.packet_id))
    s = session_of(b, "$uplink/up")
    assert (s.backlog_length(), len(s.inflight)) == (0, 0)
    assert s.routed_count == s.delivered_count + b.router.core.counters.dropped(s.sid)
    return ids, payloads


def restart(b):
    b.crash()
    configure(b, UP)
