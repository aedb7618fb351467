"""Prepare a delivery with its arrival time, for a receiver that is to get it."""

from mypy_extensions import i64

from gateway.core.base.identity import quoted
from gateway.core.base.ingest_properties import encode_ingest_properties, with_clock
from gateway.core.base.stamp import CLOCK_KEY, PAYLOAD, PROPERTY, RECEIVED_KEY, is_sparkplug, time_properties, with_time
from gateway.core.log.arrival import reveal
from gateway.core.model.arrival_clock import CLOCK_NAMES
from gateway.core.model.backlog import Delivery
from gateway.core.model.broker_state import Core
from gateway.core.model.message import NO_TIME, SYNCHRONISED, UNDATED, Message
from gateway.core.model.session import Channel
from gateway.mqtt.packets import V5


def versions(core: Core, c: Channel, d: Delivery, now: i64) -> list[Delivery | None]:
    """Return the forms of a delivery in order of preference: the configured one, or None if it cannot be made, and then
    any fallback. The caller sends the first that fits the receiver's limit. No fallback has a publisher's own claim
    of a time, which the receiver would take for the gateway's.
    """
    m = d.message
    if m.clock == NO_TIME and m.seq == 0:
        core.arrivals.date(m, now)  # a message of the gateway itself
    utc_ms, clock = reveal(core, d.backlog, m)
    if m.received:
        props = m.props + encode_ingest_properties(m.seq, utc_ms, with_clock(m.tail, clock == SYNCHRONISED))
        return [_changed(d, m.payload, props)]
    stamp = c.times.stamp
    in_payload = stamp.place == PAYLOAD and clock != UNDATED and not is_sparkplug(m.topic)
    in_properties = c.times.requested or stamp.place == PROPERTY
    timed = time_properties(m.props, utc_ms, CLOCK_NAMES.get(clock, "")) if c.version == V5 else b""
    props = timed if in_properties else m.props
    if in_payload:
        payload = with_time(m.payload, stamp, utc_ms)
        found = [None if payload is None else _changed(d, payload, props), _changed(d, m.payload, timed)]
    else:
        found = [_changed(d, m.payload, props)]
    if len(m.props) and (RECEIVED_KEY in m.props or CLOCK_KEY in m.props):
        found.append(_changed(d, m.payload, time_properties(m.props, 0, "")))
    return found


def _changed(d: Delivery, payload: bytes, props: bytes) -> Delivery:
    m = d.message
    made = Delivery(Message(m.topic, payload, m.qos, m.retain, props, m.deadline), d.qos, d.retain, d.identifiers, None)
    made.packet_id = d.packet_id
    return made


def note_omission(core: Core, c: Channel, m: Message) -> None:
    """Count and report a delivery that has no room for its time."""
    core.ledger.timestamps_omitted += 1
    name = c.peer if c.session is None else c.session.client_id
    core.alarm_once(
        "timestamp " + name,
        f"{name}: a message on {quoted(m.topic.decode())} was sent without the configured timestamp: "
        "it is too large or too deeply nested",
    )
