"""Prepare a delivery with its arrival time or as dated values, for a receiver that is to get them.

``send.write_with_time`` calls ``variants`` for each transmission, and ``note_omission`` if it could not send the first
variant. ``stamp.place`` says where the time goes: into the PAYLOAD or a user PROPERTY. With ``stamp.values``, the
payload is converted, to line protocol if the place is LINE_VALUES.

These rules must hold:
- Subscribers share the queued message, so each variant is a copy.
- A retransmission must carry the same time, or a historian stores it twice. So the time comes from
  ``time_for_sending``, which makes it final for the queue.
- Values that are left out go through ``_note_missing_values``, so that the report shows the gap.
"""

from mypy_extensions import i64

from gateway.broker.core.log import outcomes
from gateway.broker.core.log.arrival import note_undated_sent, time_for_sending
from gateway.broker.core.model.arrival_clock import CLOCK_NAMES
from gateway.broker.core.model.backlog import Delivery, with_content
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.message import NO_TIME, PROVISIONAL, SYNCHRONISED, UNDATED, Message
from gateway.broker.core.model.session import Connection
from gateway.broker.features.conversion import decisions, plain_values, to_gateways
from gateway.broker.features.conversion.clock_wait import is_undated, lacks_timestamps
from gateway.broker.features.conversion.superseded import superseded_lines
from gateway.common.base.carried_decisions import without_decisions
from gateway.common.base.identity import quoted
from gateway.common.base.ingest_properties import FOREIGN_PROPERTY, encode_ingest_properties, with_clock
from gateway.common.base.output_notes import BACKLOG, gateway_note, resent_note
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
from gateway.mqtt.packets import V5
from gateway.values import forms


def variants(core: Core, connection: Connection, delivery: Delivery, now: i64) -> list[Delivery | None]:
    """Return the forms of a delivery in order of preference: the configured one, or None if it cannot be made, and then
    any fallback. The caller sends the first that fits the receiver's limit. No fallback has a publisher's own claim
    of a time, which the receiver would take for the gateway's.
    """
    message = delivery.message
    delivery.is_incomplete = False  # an earlier connection may have had a lower limit
    if message.clock_state == NO_TIME and message.offset == 0:
        core.arrivals.date(message, now)  # a message of the gateway itself
    utc_ms, clock = time_for_sending(core, delivery.backlog, message)
    stamp = connection.stamping.stamp
    arrived: int = 0 if clock == UNDATED else utc_ms
    if clock == PROVISIONAL and stamp.values is None and is_undated(core, connection, message):
        _note_undated(core, delivery)  # for a receiver of values, the conversion tells
    if plain_values.names_metrics(connection, message):
        return _sparkplug_variants(core, connection, delivery, arrived, clock == SYNCHRONISED, now)
    if stamp.values is not None and _is_output(connection):
        lines = _as_values(core, connection, delivery, stamp.values, arrived, clock == SYNCHRONISED, now)
        return [with_content(delivery, lines, _note_for_output(connection, message, arrived))]
    if message.is_sparkplug and stamp.place != LINE_VALUES:
        return _raw_sparkplug_variants(core, connection, delivery, arrived, clock == SYNCHRONISED, now)
    in_payload = stamp.place == PAYLOAD and clock != UNDATED and not is_sparkplug(message.topic)
    in_properties = connection.stamping.requested or stamp.place == PROPERTY
    published_props = without_decisions(message.props)
    props_with_time = (
        time_properties(published_props, utc_ms, CLOCK_NAMES.get(clock, "")) if connection.version == V5 else b""
    )
    if connection.stamping.sends_decisions:
        props_with_time += decisions.identity_properties(message)
    if stamp.values is None and (connection.stamping.sends_decisions or connection.stamping.sends_hints):
        props_with_time += decisions.hint_properties(core, connection, message)
    as_values = stamp.values is not None and not is_sparkplug(message.topic)
    props_with_time += _for_gateway(core, connection, message, arrived, clock == SYNCHRONISED, as_values, now)
    props = props_with_time if in_properties else published_props
    found: list[Delivery | None]
    if stamp.values is not None:
        converted = _as_values(core, connection, delivery, stamp.values, arrived, clock == SYNCHRONISED, now)
        converted = _with_line_tag(connection, message, converted)
        found = [with_content(delivery, converted, props), with_content(delivery, message.payload, props_with_time)]
    elif in_payload:
        payload = with_time(message.payload, stamp, utc_ms)
        found = [
            None if payload is None else with_content(delivery, payload, props),
            with_content(delivery, message.payload, props_with_time),
        ]
    else:
        found = [with_content(delivery, message.payload, props)]
    if len(message.props) and (RECEIVED_KEY in message.props or CLOCK_KEY in message.props):
        found.append(with_content(delivery, message.payload, time_properties(message.props, 0, "")))
    return found


def _is_output(connection: Connection) -> bool:
    session = connection.session
    return session is not None and session.policy.is_output


def _note_for_output(connection: Connection, message: Message, arrived: int) -> bytes:
    provenance = message.provenance
    note = BACKLOG if message.is_durable() else b""
    if provenance is not None and provenance.offset:
        note = resent_note(provenance.offset, arrived)
    line = plain_values.line_for(connection, message)
    return note if line is None else gateway_note(line.name) + note


def _with_line_tag(connection: Connection, message: Message, converted: bytes) -> bytes:
    """Name a line in the points for a collector. An output adds that tag itself."""
    line = plain_values.line_for(connection, message) if connection.stamping.stamp.place == LINE_VALUES else None
    return converted if line is None else forms.with_gateway_tag(converted, line.name)


def _for_gateway(
    core: Core, connection: Connection, message: Message, arrived: int, synchronised: bool, as_values: bool, now: i64
) -> bytes:
    """Return what a central gateway needs beside the time and the decisions."""
    if connection.stamping.sends_rules:
        return to_gateways.reading_properties(core, connection, message, arrived, synchronised, as_values)
    is_uplink_to_gateway = connection.stamping.requested and connection.policy.connects_out
    return to_gateways.waiting_property(core, arrived, now) if is_uplink_to_gateway else b""


def _ingest_properties(message: Message, arrived: int, synchronised: bool) -> bytes:
    if not message.is_sparkplug:
        return time_properties(message.props, 0, "")
    props = without_decisions(message.props) + encode_ingest_properties(
        message.offset, arrived, with_clock(message.ingest_flags, synchronised)
    )
    return props + FOREIGN_PROPERTY if message.is_foreign() else props


def _raw_sparkplug_variants(
    core: Core, connection: Connection, delivery: Delivery, arrived: int, synchronised: bool, now: i64
) -> list[Delivery | None]:
    props = _ingest_properties(delivery.message, arrived, synchronised)
    if connection.stamping.sends_definitions:
        props += decisions.sparkplug_properties(core, connection, delivery, arrived)
    props += _for_gateway(core, connection, delivery.message, arrived, synchronised, False, now)
    return [with_content(delivery, delivery.message.payload, props)]


def _sparkplug_variants(
    core: Core, connection: Connection, delivery: Delivery, arrived: int, synchronised: bool, now: i64
) -> list[Delivery | None]:
    """Return a Sparkplug message as values, and then as it is. If values are missing, its payload follows them."""
    message = delivery.message
    session = connection.session
    options = connection.stamping.stamp.values
    assert session is not None and options is not None
    conversion = plain_values.converted(core, connection, message, options, arrived, synchronised, now)
    core.counters.device_times_rejected += conversion.rejected_times
    if conversion.has_undated or (not synchronised and lacks_timestamps(core, connection, message)):
        _note_undated(core, delivery)
    converted = conversion.output
    payload = b"" if conversion.withholds_payload else message.payload
    if conversion.error:
        _note_missing_values(core, connection, delivery, conversion.error)
        if connection.stamping.stamp.place == LINE_VALUES:
            converted += forms.unread_lines(
                message.topic.decode(), payload, conversion.error, arrived, message.serial()
            )
    if _is_output(connection):
        return [with_content(delivery, converted, _note_for_output(connection, message, arrived))]
    props = _ingest_properties(message, arrived, synchronised) if connection.version == V5 else b""
    converted = _with_line_tag(connection, message, converted)
    return [with_content(delivery, converted, props), with_content(delivery, payload, props)]


def _as_values(
    core: Core, connection: Connection, delivery: Delivery, options: Options, arrived: int, synchronised: bool, now: i64
) -> bytes:
    """Return a payload as values. A redelivery is the same, unless a resend has corrected how it is read.

    An unreadable payload is no gap, since it may never have been meant as values. The alarms judge that by its topic.
    """
    message = delivery.message
    as_lines = connection.stamping.stamp.place == LINE_VALUES
    if not plain_values.is_plain_data(core, connection, message):
        if not as_lines or not message.payload:
            return message.payload
        _note_unconverted(core, connection, message, "it is Sparkplug behind a prefix")
        return forms.unread_lines(message.topic.decode(), message.payload, "it is Sparkplug", arrived, message.serial())
    conversion = plain_values.converted(core, connection, message, options, arrived, synchronised, now)
    error = conversion.error
    if error:
        if conversion.is_too_large:
            _note_missing_values(core, connection, delivery, error)
        else:
            _note_unconverted(core, connection, message, error)
        if not as_lines:
            return message.payload
        return forms.unread_lines(message.topic.decode(), message.payload, error, arrived, message.serial())
    core.counters.device_times_rejected += conversion.rejected_times
    if conversion.has_undated:
        _note_undated(core, delivery)
    if message.is_copy:
        return conversion.output + superseded_lines(core, connection, message, options, conversion, now)
    return conversion.output


def _note_undated(core: Core, delivery: Delivery) -> None:
    """Note a delivery whose rows are misdated if the clock turns out to be wrong."""
    backlog = delivery.backlog
    if backlog is not None and backlog.sid:
        utc_ms, clock = core.arrivals.time_of(delivery.message, backlog.sid)
        if clock == PROVISIONAL:
            note_undated_sent(core, backlog.sid, utc_ms)


def _note_unconverted(core: Core, connection: Connection, message: Message, reason: str) -> None:
    core.counters.values_unconverted += 1
    name = _name_of(connection)
    core.alarm_once(
        "values " + name,
        f"{name}: a message on {quoted(message.topic.decode())} was sent whole, not as values: {reason}",
    )


def _note_missing_values(core: Core, connection: Connection, delivery: Delivery, reason: str) -> None:
    """Count a delivery that lacks values of its message, once, and make it a gap in the report."""
    if delivery.is_incomplete:
        return
    delivery.is_incomplete = True
    _note_unconverted(core, connection, delivery.message, reason)
    session = connection.session
    if delivery.qos == 0 and session is not None:
        outcomes.incomplete(core, session, delivery)


def note_omission(core: Core, connection: Connection, delivery: Delivery) -> None:
    """Count and report a delivery that has no room for its time or its values."""
    message = delivery.message
    if connection.stamping.stamp.values is not None and (
        plain_values.names_metrics(connection, message) or plain_values.is_plain_data(core, connection, message)
    ):
        reason = "they exceed the receiver's maximum packet size"
        if connection.policy.maps_topics:
            reason += ", the uplink's max_payload, or mqtt.max_packet_size if the remote broker announces none"
        _note_missing_values(core, connection, delivery, reason)
        return
    core.counters.timestamps_omitted += 1
    name = _name_of(connection)
    core.alarm_once(
        "timestamp " + name,
        f"{name}: a message on {quoted(message.topic.decode())} was sent without the configured timestamp: "
        "it is too large or too deeply nested",
    )


def _name_of(connection: Connection) -> str:
    return connection.peer if connection.session is None else connection.session.client_id
