"""Tell the record of presence what a message's readings prove: whose they are, and when they were taken."""

from mypy_extensions import i64

from gateway.broker.core.log import hearing
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.presence import PROMPT_MS, Carrier, Presence, Presences
from gateway.broker.core.model.session import Connection, Route
from gateway.broker.core.model.sparkplug_nodes import DBIRTH, NDEATH
from gateway.broker.features.conversion.state import conversion_of
from gateway.common.base.value_options import DEFAULTS
from gateway.common.status.report import UNREADABLE
from gateway.values.ties.readings import TimedReading


def hear(
    core: Core, connection: Connection, route: Route, readings: list[TimedReading] | None, dup: bool, now: i64
) -> None:
    """``readings`` are in order of time. They are None if the message was not read, and empty if it cannot be."""
    carrier, source = hearing.carrier_of(core, connection), route.source
    if carrier is None:
        return
    utc = now + core.arrivals.offset_ms
    if source is not None:  # the ingest has heard the message, and a birth only repeats old values
        presence = hearing.presence_of(core, route, utc) if readings and DBIRTH < source.kind < NDEATH else None
        if presence is not None and readings:
            node = presence.node
            _read_all(core, presence if node is None else node, carrier, readings, utc)
    elif readings is None:
        hearing.of_unread_message(core, connection, route, now)
    elif len(readings) == 0:
        _end_readable(core, route, carrier, utc)
    elif len(readings) == 1 and len(readings[0].series.devices) == 1:  # the usual case
        _hear_device(core, route, readings[0].series.devices[0], carrier, readings, not dup, utc)
    else:
        by_device: dict[str, list[TimedReading]] = {}
        for reading in readings:
            for device in reading.series.devices:
                by_device.setdefault(device, []).append(reading)
        for device, own in by_device.items():
            _hear_device(core, route, device, carrier, own, not dup and len(by_device) == 1, utc)


def _hear_device(
    core: Core, route: Route, device: str, carrier: Carrier, readings: list[TimedReading], may_confirm: bool, utc: i64
) -> None:
    presences, since = core.presences, min(readings[0].time, int(utc))
    if device:
        presence = _presence_of_device(core, route, device, since)
    else:
        presence = hearing.presence_of(core, route, since)
    if presence is None:
        return
    newest, unconfirmed = readings[-1].time, presence.unconfirmed
    is_restated, is_newest = newest == presence.reading_time, newest >= presence.reading_time
    _read_all(core, presence, carrier, readings, utc)
    if may_confirm and is_newest and presence.unconfirmed is not None:
        is_back = presence.unconfirmed is not unconfirmed
        is_present = utc - newest <= PROMPT_MS or not presence.rhythm.pause  # else it begins a buffer
        if is_restated or (is_back and is_present):
            names = {name for reading in readings for name in reading.series.names}
            if conversion_of(core).watch.has_at_most(route.name, device, len(names)):
                presences.confirm(presence, utc)


def _presence_of_device(core: Core, route: Route, device: str, since: int) -> Presence | None:
    """A split of a topic gives all its values new names, so the presence of the former names ends without a note."""
    presences, source = core.presences, hearing.stored_source(core, route.name)[0]
    known = presences.by_source.get(source)
    if known is not None and device not in known and (former := known.get(None) or known.get("")) is not None:
        options = core.limits.source_options.for_topic(route.name, route.reading_options or DEFAULTS)
        if options.device_field or conversion_of(core).watch.is_split(route.name):
            presences.forget(former, since)
    return presences.of(source, device, since) if source else None


def _read_all(core: Core, presence: Presence, carrier: Carrier, readings: list[TimedReading], utc: i64) -> None:
    """Beside a new reading, old ones only repeat steady values. By themselves, they come from a buffer.

    A source that is lost is heard by any reading, since its clock may have been set back.
    """
    presences, newest, known = core.presences, readings[-1], presence.reading_time
    is_late = newest.time < known and utc - newest.time > PROMPT_MS and not presence.is_lost(utc)
    for reading in readings:
        if is_late:
            presences.fill(presence, reading.time)
        elif reading is newest or reading.time > known:
            _read(presences, presence, carrier, reading, utc)


def _read(presences: Presences, presence: Presence, carrier: Carrier, reading: TimedReading, utc: i64) -> None:
    """Any device may state its values again on a new connection, so that shows no habit of repeating them."""
    rhythm, former = presence.rhythm, presence.carrier
    scanned_at, presence.is_dated = rhythm.scanned_at, reading.is_dated
    is_on_time = presences.read(presence, carrier, reading.time, utc)
    if rhythm.scanned_at != scanned_at and presence.may_hold:
        before, rhythm.last_reading = rhythm.last_reading, reading
        if isinstance(before, TimedReading) and former is not None and not former.ended_by:
            rhythm.note_content(reading.content == before.content and reading.series.digest == before.series.digest)
            rhythm.repeats = rhythm.repeats or (is_on_time and reading.repeats(before))


def _end_readable(core: Core, route: Route, carrier: Carrier, utc: i64) -> None:
    """Of several devices on a topic, the message is from one that has this carrier, if any has."""
    presences = core.presences
    devices = list(presences.by_source.get(hearing.stored_source(core, route.name)[0], {}).values())
    for presence in [presence for presence in devices if presence.carrier is carrier] or devices:
        presences.end(presence, UNREADABLE, utc)
