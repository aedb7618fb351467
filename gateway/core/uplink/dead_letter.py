"""An uplink's dead-letter queue.

A permanently refused message is copied below the dead-letter topic, where a persistent session collects it. The
original leaves its queue only when the copy is durable.
"""

from mypy_extensions import i64

from gateway.core.log.durable_queue import settle
from gateway.core.log.write_stall import disk_behind
from gateway.core.model.broker_state import Core
from gateway.core.model.message import Message
from gateway.core.model.uplink_state import DeadLetter
from gateway.core.outbound.scheduler import pump
from gateway.core.routing.fanout import deliver_all
from gateway.core.routing.route_cache import route_of
from gateway.core.session.internal import ensure_dead_letter_session
from gateway.mqtt.user_properties import encode_pair


def publish(core: Core, now: i64) -> None:
    """Add the dead-letter copies to the open commit; drop messages that get no copy."""
    if disk_behind(core):  # a full store takes the copy, since the original goes
        return
    fresh = core.uplinks.dead
    core.uplinks.dead = []
    for one in fresh:
        s = one.session
        uplink = s.uplink
        m = one.delivery.message
        # never copy a dead letter that this uplink forwarded and had refused again: that would loop
        if uplink is not None and uplink.dead_topic and encode_pair(b"uplink", uplink.name.encode()) not in m.props:
            name = f"{uplink.dead_topic}/{m.topic.decode()}"
            if len(name.encode()) <= 65_535:
                ensure_dead_letter_session(core, uplink)
                copy(core, one, name, uplink.name, now)
        if one.copy is None:
            end(core, one, now)
        else:
            core.uplinks.copying.append(one)


def copy(core: Core, one: DeadLetter, name: str, uplink: str, now: i64) -> None:
    m = one.delivery.message
    why = one.reason if one.code == 0 else f"0x{one.code:02X}"
    props = m.forwarded() + encode_pair(b"uplink", uplink.encode()) + encode_pair(b"uplink-refused", why.encode())
    route = route_of(core, name)
    made = Message(route.topic, m.payload, max(m.qos, 1), False, props, 0)
    made.promised = True
    deliver_all(core, route, made, None, False, now)
    if made.seq:
        one.copy = made


def settle_copied(core: Core, now: i64) -> None:
    """Settle the originals whose copies are committed or already consumed."""
    waiting: list[DeadLetter] = []
    for one in core.uplinks.copying:
        made = one.copy
        assert made is not None
        segment = made.segment
        if made.missing == 0 or (segment is not None and segment.committed):
            end(core, one, now)
        else:
            waiting.append(one)
    core.uplinks.copying = waiting


def end(core: Core, one: DeadLetter, now: i64) -> None:
    """Settle the original and count it as dropped by the uplink."""
    s = one.session
    d = one.delivery
    b = d.backlog
    if b is None or b.ended or not d.held:
        return  # its session has ended
    core.ledger.drop(b.sid, one.reason, 1)
    d.message.dropped = True
    settle(core, b, d, now)
    pump(core, s, now)
