"""Drop the messages that return to this gateway through its uplinks."""

from gateway.core.base.loop_prevention import is_from
from gateway.core.inbound.publisher_acks import acknowledge, repeat_pubrec
from gateway.core.model.broker_state import Core
from gateway.core.model.session import Session
from gateway.mqtt.packets import Publish
from gateway.status.drop_reasons import LOOP


def drops_loop(core: Core, s: Session, p: Publish) -> bool:
    """Count and acknowledge a PUBLISH that has this gateway's origin property; return False for any other."""
    if not len(core.origin.mark) or not is_from(p.props, core.origin.mark):
        return False
    if discard(core, s, p):
        core.ledger.drop(0, LOOP, 1)
    return True


def discard(core: Core, s: Session, p: Publish) -> bool:
    """Acknowledge a PUBLISH without routing it. Return False for a retransmission, which was counted before."""
    c = s.client
    assert c is not None
    if p.qos == 2 and p.packet_id in s.awaiting:
        repeat_pubrec(core, c, s, p.packet_id)
        return False
    if p.qos:
        acknowledge(core, c, s, p, False, 0)
    return True
