"""The dead letter of an uplink: what its remote refuses for good is kept here, and only then leaves the queue.

A copy is published below the uplink's dead topic, where a persistent session waits for somebody who reads it.
"""

from mypy_extensions import i64

from gateway.core.log.durable_queue import settle
from gateway.core.log.write_stall import disk_behind
from gateway.core.model.broker_state import Core
from gateway.core.model.message import Message
from gateway.core.model.uplink_state import Dead
from gateway.core.outbound.scheduler import pump
from gateway.core.routing.fanout import deliver_all
from gateway.core.routing.route_cache import route_of
from gateway.core.session.internal import grave
from gateway.mqtt.user_properties import encode_pair


def publish(core: Core, now: i64) -> None:
    """Make the copies, with the open commit; where nobody is to have one the message is dropped at once."""
    if disk_behind(core):  # a full store takes the copy, since the original goes
        return
    fresh = core.uplinks.dead
    core.uplinks.dead = []
    for one in fresh:
        s = one.session
        uplink = s.uplink
        m = one.delivery.message
        # a copy that its own rules lead to the remote, and that is refused as well, would be copied without end
        if uplink is not None and uplink.dead_topic and encode_pair(b"uplink", uplink.name.encode()) not in m.props:
            name = f"{uplink.dead_topic}/{m.topic.decode()}"
            if len(name.encode()) <= 65_535:
                grave(core, uplink)
                copy(core, one, name, uplink.name, now)
        if one.copy is None:
            end(core, one, now)
        else:
            core.uplinks.buried.append(one)


def copy(core: Core, one: Dead, name: str, uplink: str, now: i64) -> None:
    m = one.delivery.message
    why = one.reason if one.code == 0 else f"0x{one.code:02X}"
    props = m.forwarded() + encode_pair(b"uplink", uplink.encode()) + encode_pair(b"uplink-refused", why.encode())
    route = route_of(core, name)
    made = Message(route.topic, m.payload, max(m.qos, 1), False, props, 0)
    made.promised = True
    deliver_all(core, route, made, None, False, now)
    if made.seq:
        one.copy = made


def kept(core: Core, now: i64) -> None:
    """A commit is on disk: originals whose copies are kept, or were read already, leave their queues."""
    waiting: list[Dead] = []
    for one in core.uplinks.buried:
        made = one.copy
        assert made is not None
        segment = made.segment
        if made.missing == 0 or (segment is not None and segment.committed):
            end(core, one, now)
        else:
            waiting.append(one)
    core.uplinks.buried = waiting


def end(core: Core, one: Dead, now: i64) -> None:
    """It is settled, and counted as dropped by its uplink."""
    s = one.session
    d = one.delivery
    b = d.backlog
    if b is None or b.ended or not d.held:
        return  # its session has ended, and with it all that was there
    core.ledger.drop(b.sid, one.reason, 1)
    d.message.dropped = True
    settle(core, b, d, now)
    pump(core, s, now)
