"""The dead-letter queues of uplinks and other internal sessions.

A rejected message is copied to the session ``$dead/NAME``: directly, so that no subscriber sees it, or by publishing
it below the uplink's dead-letter topic. The original leaves its queue only when the copy is durable.
"""

from typing import Final, final

from mypy_extensions import i64

from gateway.core.base.identity import quoted
from gateway.core.base.uplink_config import Uplink, dead_queue_of
from gateway.core.log import outcomes
from gateway.core.log.arrival import inherit
from gateway.core.log.deferred_write import append_copy
from gateway.core.log.durable_queue import settle
from gateway.core.log.write_stall import disk_behind
from gateway.core.model.broker_state import Core
from gateway.core.model.inflight import SENT
from gateway.core.model.message import NO_TIME, Message
from gateway.core.model.outcomes import DEAD, LOST
from gateway.core.model.session import Session, Target
from gateway.core.model.uplink.state import DeadLetter
from gateway.core.outbound.scheduler import pump
from gateway.core.outbound.uplink_nack import remove_inflight
from gateway.core.outbound.uplink_send import dead_letter
from gateway.core.routing.fanout import deliver_all
from gateway.core.routing.route_cache import route_of
from gateway.core.session.internal import ensure_dead_letter_session, ensure_private_queue
from gateway.mqtt.user_properties import encode_pair
from gateway.status.drop_reasons import REFUSED

WHY: Final = b"dead-letter-reason"  # user property of a private copy
WHY_CHARS_MAX: Final = 500


@final
class DeadLetterPort:
    """The interface for drivers outside the core. ``client_id`` names an internal session, such as ``$engine``."""

    def __init__(self, core: Core) -> None:
        self._core = core

    def reject(self, client_id: str, packet_id: int, why: str, reason: str = REFUSED) -> bool:
        """Dead-letter an inflight message and count it as dropped for ``reason``; False if it is not inflight."""
        core = self._core
        s = core.sessions.get(client_id)
        d = s.inflight.by_id.get(packet_id) if s is not None else None
        if s is None or d is None or d.state != SENT or d.backlog is None:
            return False
        remove_inflight(core, s, d)
        dead_letter(core, s, d, reason, why)
        return True

    def add(self, client_id: str, m: Message, why: str, now: int) -> Message:
        """Dead-letter a message that is in no queue. Keep the original until is_durable() is true for the returned
        copy.
        """
        if m.clock == NO_TIME:
            self._core.arrivals.date(m, now)
        return copy_privately(self._core, client_id, m, m.retain, why, now)

    def count(self, client_id: str) -> int:
        s = self._core.sessions.get(dead_queue_of(client_id))
        return s.owed() if s is not None else 0


def is_durable(copy: Message) -> bool:
    """Tell whether a dead-letter copy is committed or already consumed."""
    segment = copy.segment
    return copy.missing == 0 or (segment is not None and segment.committed)


def publish(core: Core, now: i64) -> None:
    """Add the dead-letter copies to the open commit; drop messages that get no copy."""
    if disk_behind(core):  # a full store takes the copy, since the original goes
        return
    fresh = core.uplinks.dead
    core.uplinks.dead = []
    for one in fresh:
        uplink = one.session.uplink
        d = one.delivery
        if not d.held:
            continue  # its queue was dropped meanwhile
        if uplink is not None and uplink.dead_topic:
            one.copy = copy_to_topic(core, uplink, d.message, one.why, now)
        elif uplink is None or uplink.dead_queue:
            one.copy = copy_privately(core, one.session.client_id, d.message, d.retain, one.why, now)
        if one.copy is None:
            end(core, one, now)
        else:
            core.uplinks.copying.append(one)


def copy_privately(core: Core, source: str, m: Message, retain: bool, why: str, now: i64) -> Message:
    s = ensure_private_queue(core, dead_queue_of(source), now)
    why = why[:WHY_CHARS_MAX].replace("\0", " ")
    props = m.forwarded() + encode_pair(WHY, why.encode(errors="replace"))
    s.matched += 1
    made = inherit(core, Message(m.topic, m.payload, max(m.qos, 1), retain, props, m.deadline), m)
    copy = append_copy(core, Target(s, None, 2, False, True, None), made)
    copy.promised = True
    topic = quoted(m.topic.decode())
    core.alarm_once(s.client_id, f"{source}: a message on {topic} was rejected ({why}) and moved to {s.client_id}")
    return copy


def copy_to_topic(core: Core, uplink: Uplink, m: Message, why: str, now: i64) -> Message | None:
    mark = encode_pair(b"uplink", uplink.name.encode())
    name = f"{uplink.dead_topic}/{m.topic.decode()}"
    if mark in m.props or len(name.encode()) > 65_535:  # copying a rejected copy would loop
        return None
    ensure_dead_letter_session(core, uplink)
    route = route_of(core, name)
    props = m.forwarded() + mark + encode_pair(b"uplink-refused", why.encode())
    made = inherit(core, Message(route.topic, m.payload, max(m.qos, 1), False, props, 0), m)
    made.promised = True
    deliver_all(core, route, made, None, False, now)
    return made if made.seq else None


def original_of(source: Session, copy: Message) -> Message | None:
    """Recover the original message from a dead letter of this session; None if the message is not one."""
    uplink = source.uplink
    topic = copy.topic
    at = copy.props.rfind(encode_pair(WHY, b"")[:-2])
    if uplink is not None and uplink.dead_topic and topic.startswith(uplink.dead_topic.encode() + b"/"):
        marked = copy.props.rfind(encode_pair(b"uplink", uplink.name.encode()))
        if marked > at:
            at = marked
            topic = topic[len(uplink.dead_topic.encode()) + 1 :]
    return Message(topic, copy.payload, copy.qos, copy.retain, copy.props[:at], copy.deadline) if at >= 0 else None


def settle_copied(core: Core, now: i64) -> None:
    """Remove the originals whose dead-letter copies are durable from their queues."""
    waiting: list[DeadLetter] = []
    for one in core.uplinks.copying:
        assert one.copy is not None
        if is_durable(one.copy):
            end(core, one, now)
        else:
            waiting.append(one)
    core.uplinks.copying = waiting


def end(core: Core, one: DeadLetter, now: i64) -> None:
    """Remove the original from its queue and count it as dropped by its session."""
    s = one.session
    d = one.delivery
    b = d.backlog
    if b is None or b.ended or not d.held:
        return  # its session has ended
    outcomes.drop_message(core, b.sid, one.reason, d.message, LOST if one.copy is None else DEAD)
    d.message.dropped = True
    settle(core, b, d, now)
    pump(core, s, now)
