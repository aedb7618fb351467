"""Prepare a delivery with its arrival time or as dated values, for a receiver that is to get them.

``stamp.place`` says where the time goes: PAYLOAD or a user PROPERTY. With ``stamp.values``, the payload is
converted, to line protocol if the place is LINE_VALUES. ``reveal`` returns a message's arrival time and the state of
its clock, and makes that time final for the queue.
"""

from mypy_extensions import i64

from gateway.broker.core.log import outcomes
from gateway.broker.core.log.arrival import reveal
from gateway.broker.core.model.arrival_clock import CLOCK_NAMES
from gateway.broker.core.model.backlog import Delivery
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.message import NO_TIME, SYNCHRONISED, UNDATED, Message
from gateway.broker.core.model.session import Channel
from gateway.broker.core.outbound import plain_values
from gateway.common.base.identity import quoted
from gateway.common.base.ingest_properties import FOREIGN_PROPERTY, encode_ingest_properties, with_clock
from gateway.common.base.stamp import (
    CLOCK_KEY,
    LINE_VALUES,
    PAYLOAD,
    PROPERTY,
    RECEIVED_KEY,
    is_sparkplug,
    time_properties,
    with_time,
)
from gateway.common.base.value_options import Options
from gateway.common.values import forms
from gateway.mqtt.packets import V5


def versions(core: Core, c: Channel, d: Delivery, now: i64) -> list[Delivery | None]:
    """Return the forms of a delivery in order of preference: the configured one, or None if it cannot be made, and then
    any fallback. The caller sends the first that fits the receiver's limit. No fallback has a publisher's own claim
    of a time, which the receiver would take for the gateway's.
    """
    m = d.message
    d.is_incomplete = False  # an earlier connection may have had a lower limit
    if m.clock == NO_TIME and m.seq == 0:
        core.arrivals.date(m, now)  # a message of the gateway itself
    utc_ms, clock = reveal(core, d.backlog, m)
    stamp = c.times.stamp
    arrived: int = 0 if clock == UNDATED else utc_ms
    if plain_values.names_metrics(c, m):
        return _sparkplug_versions(core, c, d, arrived, clock == SYNCHRONISED, now)
    if m.received and stamp.place != LINE_VALUES:
        return [_changed(d, m.payload, _ingest_properties(m, arrived, clock == SYNCHRONISED))]
    in_payload = stamp.place == PAYLOAD and clock != UNDATED and not is_sparkplug(m.topic)
    in_properties = c.times.requested or stamp.place == PROPERTY
    timed = time_properties(m.props, utc_ms, CLOCK_NAMES.get(clock, "")) if c.version == V5 else b""
    props = timed if in_properties else m.props
    found: list[Delivery | None]
    if stamp.values is not None:
        converted = _as_values(core, c, d, stamp.values, arrived, clock == SYNCHRONISED, now)
        found = [_changed(d, converted, props), _changed(d, m.payload, timed)]
    elif in_payload:
        payload = with_time(m.payload, stamp, utc_ms)
        found = [None if payload is None else _changed(d, payload, props), _changed(d, m.payload, timed)]
    else:
        found = [_changed(d, m.payload, props)]
    if len(m.props) and (RECEIVED_KEY in m.props or CLOCK_KEY in m.props):
        found.append(_changed(d, m.payload, time_properties(m.props, 0, "")))
    return found


def _ingest_properties(m: Message, arrived: int, synchronised: bool) -> bytes:
    if not m.received:
        return time_properties(m.props, 0, "")
    props = m.props + encode_ingest_properties(m.seq, arrived, with_clock(m.tail, synchronised))
    return props + FOREIGN_PROPERTY if m.is_foreign() else props


def _sparkplug_versions(
    core: Core, c: Channel, d: Delivery, arrived: int, synchronised: bool, now: i64
) -> list[Delivery | None]:
    """Return a Sparkplug message as values, and then as it is. If values are missing, its payload follows them."""
    m = d.message
    s = c.session
    options = c.times.stamp.values
    assert s is not None and options is not None
    conversion = plain_values.converted(core, c, m, options, arrived, synchronised, now)
    core.ledger.device_times_rejected += conversion.rejected_times
    converted = conversion.output
    payload = b"" if conversion.withholds_payload else m.payload
    if conversion.error:
        _note_missing_values(core, c, d, conversion.error)
        if c.times.stamp.place == LINE_VALUES:
            converted += forms.unread_lines(m.topic.decode(), payload, conversion.error, arrived, m.serial())
    props = _ingest_properties(m, arrived, synchronised) if c.version == V5 else b""
    return [_changed(d, converted, props), _changed(d, payload, props)]


def _changed(d: Delivery, payload: bytes, props: bytes) -> Delivery:
    m = d.message
    made = Delivery(Message(m.topic, payload, m.qos, m.retain, props, m.deadline), d.qos, d.retain, d.identifiers, None)
    made.packet_id = d.packet_id
    return made


def _as_values(
    core: Core, c: Channel, d: Delivery, options: Options, arrived: int, synchronised: bool, now: i64
) -> bytes:
    """Return a payload as values. A redelivery is the same, unless the reading options have been corrected.

    An unreadable payload is no gap, since it may never have been meant as values. The alarms judge that by its topic.
    """
    m = d.message
    as_lines = c.times.stamp.place == LINE_VALUES
    if not plain_values.is_read(core, c, m):
        if not as_lines or not m.payload:
            return m.payload
        _note_unconverted(core, c, m, "it is Sparkplug behind a prefix")
        return forms.unread_lines(m.topic.decode(), m.payload, "it is Sparkplug", arrived, m.serial())
    conversion = plain_values.converted(core, c, m, options, arrived, synchronised, now)
    error = conversion.error
    if error:
        if conversion.is_too_large:
            _note_missing_values(core, c, d, error)
        else:
            _note_unconverted(core, c, m, error)
        return forms.unread_lines(m.topic.decode(), m.payload, error, arrived, m.serial()) if as_lines else m.payload
    core.ledger.device_times_rejected += conversion.rejected_times
    return conversion.output


def _note_unconverted(core: Core, c: Channel, m: Message, reason: str) -> None:
    core.ledger.values_unconverted += 1
    name = _name_of(c)
    core.alarm_once(
        "values " + name, f"{name}: a message on {quoted(m.topic.decode())} was sent whole, not as values: {reason}"
    )


def _note_missing_values(core: Core, c: Channel, d: Delivery, reason: str) -> None:
    """Count a delivery that lacks values of its message, once, and make it a gap in the report."""
    if d.is_incomplete:
        return
    d.is_incomplete = True
    _note_unconverted(core, c, d.message, reason)
    s = c.session
    if d.qos == 0 and s is not None:
        outcomes.incomplete(core, s, d)


def note_omission(core: Core, c: Channel, d: Delivery) -> None:
    """Count and report a delivery that has no room for its time or its values."""
    m = d.message
    if c.times.stamp.values is not None and (plain_values.names_metrics(c, m) or plain_values.is_read(core, c, m)):
        reason = "they exceed the receiver's maximum packet size"
        if c.policy.maps_topics:
            reason += ", the uplink's max_payload, or mqtt.max_packet_size if the remote broker announces none"
        _note_missing_values(core, c, d, reason)
        return
    core.ledger.timestamps_omitted += 1
    name = _name_of(c)
    core.alarm_once(
        "timestamp " + name,
        f"{name}: a message on {quoted(m.topic.decode())} was sent without the configured timestamp: "
        "it is too large or too deeply nested",
    )


def _name_of(c: Channel) -> str:
    return c.peer if c.session is None else c.session.client_id
