"""Convert messages for a receiver of values, without holding up the other clients.

A connection may do STEP_WORK of conversion at one time. Its queue then waits for the next tick, a millisecond later.
A large message is converted in such steps while it is at the head of the queue, and sent when that is complete.
"""

from typing import Final

from mypy_extensions import i64

from gateway.broker.core.log.arrival import reveal
from gateway.broker.core.model.backlog import Delivery
from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.message import NO_TIME, SYNCHRONISED, UNDATED, Message
from gateway.broker.core.model.session import Channel, Session
from gateway.broker.core.outbound.sparkplug_values import read_sparkplug
from gateway.common.base.stamp import LINE_VALUES, is_sparkplug
from gateway.common.base.value_options import Options
from gateway.common.values.conversion import Conversion
from gateway.common.values.forms import Points
from gateway.common.values.model import STEP_WORK, SteppedReading
from gateway.common.values.reader import Reading
from gateway.common.values.ties import Origin

LARGE_BYTES: Final = 2048  # a smaller payload is converted at once
UNSENT_MAX: Final = 2  # conversions per connection; a message of a higher priority may overtake one


def is_read(core: Core, c: Channel, m: Message) -> bool:
    """Tell whether a message goes through the reader. An empty payload clears a retained message."""
    if not m.payload or is_sparkplug(m.topic):
        return False
    prefix = core.limits.decoded_prefix
    return c.times.stamp.place == LINE_VALUES or not prefix or not m.topic.startswith(prefix.encode() + b"/")


def must_queue(core: Core, c: Channel, m: Message, now: i64) -> bool:
    """Tell whether a message must go through the queue, which converts in steps."""
    return c.times.on and c.times.stamp.values is not None and (is_large(c, m) or _work_left(core, c, now) <= 0)


def names_metrics(c: Channel, m: Message) -> bool:
    """Tell whether a message is delivered as Sparkplug values."""
    return c.times.stamp.sparkplug and len(m.payload) > 0 and m.topic.startswith((b"spBv1.0/", b"STATE/"))


def is_large(c: Channel, m: Message) -> bool:
    return len(m.payload) > LARGE_BYTES and (names_metrics(c, m) or not is_sparkplug(m.topic))


def is_converting(core: Core, s: Session, c: Channel, d: Delivery, now: i64) -> bool:
    """Work on the delivery that is next, and tell whether it must still wait. A tick then tries again."""
    if not c.times.on:
        return False
    own = c.times.stamp.values
    if own is None:
        return False
    m = d.message
    left = _work_left(core, c, now)
    if left > 0:
        if not is_large(c, m) or not (names_metrics(c, m) or is_read(core, c, m)):
            return False
        if m.clock == NO_TIME and m.seq == 0:
            core.arrivals.date(m, now)
        utc_ms, clock = reveal(core, d.backlog, m)
        conversion = _conversion_of(core, c, m, own, 0 if clock == UNDATED else utc_ms, clock == SYNCHRONISED)
        unsent = c.times.conversions
        if len(unsent) >= UNSENT_MAX:
            del unsent[next(iter(unsent))]
        unsent[m] = conversion
        if _advance(core, c, conversion, left, now):
            return False
    resume_soon(core, s, now)
    return True


def resume_soon(core: Core, s: Session, now: i64) -> None:
    core.apps.paced[s] = now + 1
    core.apps.converting_at = now + 1
    core.wake(now + 1)


def converted(
    core: Core, c: Channel, m: Message, own: Options, arrived: int, synchronised: bool, now: i64
) -> Conversion:
    """Return the complete conversion of a message that is being sent."""
    conversion = _conversion_of(core, c, m, own, arrived, synchronised)
    while not _advance(core, c, conversion, STEP_WORK, now):
        pass
    save_ties(core, now)
    if not names_metrics(c, m):
        core.value_samples.offer(m.topic.decode(), m.payload, arrived, synchronised, own, now, conversion.error)
    return conversion


def points_for(core: Core, c: Channel, m: Message, arrived: int) -> Points:
    """Prepare a message's line protocol. A "tie" is the nanoseconds that tell readings of one millisecond apart."""
    s = c.session
    provenance = m.provenance
    offset: int = provenance.offset if provenance is not None and provenance.offset else m.seq
    return Points(m.serial(), core.ties, Origin("" if s is None else s.client_id, offset, arrived, offset != m.seq))


def save_ties(core: Core, now: i64) -> None:
    if core.ties.unsaved:
        for key, data in core.ties.take_rows().items():
            core.commit.put_bridge(key, data, 0 if data is None else len(data))
        core.commit_lazily(now)


def spend(c: Channel, work: int, now: i64) -> None:
    """Count conversion work against the connection's budget for this millisecond."""
    if c.times.worked_at != now:
        c.times.worked_at = now
        c.times.work = 0
    c.times.work += work


def _work_left(core: Core, c: Channel, now: i64) -> int:
    """Return the work left in this step.

    A step takes more than a millisecond, so without waiting for the tick, every event would begin another.
    """
    s = c.session
    awaits_tick = c.times.work >= STEP_WORK and s is not None and s in core.apps.paced
    return STEP_WORK - c.times.work if awaits_tick or c.times.worked_at == now else STEP_WORK


def _advance(core: Core, c: Channel, conversion: Conversion, work: int, now: i64) -> bool:
    before = conversion.work
    is_complete = conversion.advance(work)
    spend(c, conversion.work - before, now)
    core.shared_readings.count(conversion.work - before)
    return is_complete


def _conversion_of(core: Core, c: Channel, m: Message, own: Options, arrived: int, synchronised: bool) -> Conversion:
    """Take the conversion that was begun, unless a correction has outdated it, or else begin one."""
    topic = m.topic.decode()
    s = c.session
    rights = None if s is None else s.rights
    is_named = names_metrics(c, m)
    options = core.limits.source_options.for_topic(topic, own)
    if c.times.conversions and m in c.times.conversions:
        begun = c.times.conversions.pop(m)
        has_same_time = begun.arrived == arrived and begun.synchronised == synchronised
        if has_same_time and begun.options == options and begun.rights is rights:
            return begun
    points = points_for(core, c, m, arrived) if c.times.stamp.place == LINE_VALUES else None
    if is_named and s is not None:
        reading = read_sparkplug(core, s, m, arrived, synchronised, options)
    else:
        is_named = False
        reading = _plain_reading(core, topic, m.payload, arrived, synchronised, options)
    conversion = Conversion(
        topic,
        m.payload,
        arrived=arrived,
        synchronised=synchronised,
        options=options,
        points=points,
        reading=reading,
        is_sparkplug=is_named,
    )
    conversion.rights = rights
    return conversion


def _plain_reading(
    core: Core, topic: str, payload: bytes, arrived: int, synchronised: bool, options: Options
) -> SteppedReading:
    inputs: object = (topic, payload, arrived, synchronised, options)
    reading = core.shared_readings.find(inputs)
    if reading is None:
        reading = Reading(topic, payload, arrived, synchronised, options)
        core.shared_readings.add(inputs, reading, len(topic) + len(payload))
    return reading
