"""Keep undated values in their durable queues after a boot, until the clock is set or the wait has run out.

Only a receiver that gets arrival times waits. Its queue keeps its order, so dated values wait behind an undated one.
log/arrival.py begins and ends the wait.
"""

from typing import Final

from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.message import PROVISIONAL, Message
from gateway.broker.core.model.session import Connection
from gateway.broker.core.model.sparkplug_nodes import DDATA
from gateway.broker.features.conversion.plain_values import LARGE_BYTES
from gateway.common.base.carried_decisions import hints_in
from gateway.common.base.stamp import is_sparkplug
from gateway.common.base.value_options import with_hints
from gateway.values.reader import read
from gateway.values.sparkplug_wire import Cursor, UnusualError
from gateway.values.times import EARLIEST_MS
from sparkplug.scan import Scan

_TIMESTAMP_TAG: Final = 0x08  # encoders begin a Sparkplug payload with this field, if it has one


def must_await_clock(core: Core, connection: Connection, message: Message) -> bool:
    """Tell whether a message must stay queued. If so, the queues are tried again when the wait has ended."""
    unset = core.arrivals.unset
    if not unset.waits_until or not connection.stamping.enabled:
        return False
    if message.offset not in unset.waiting:
        if core.arrivals.time_of(message, 0)[1] != PROVISIONAL or not is_undated(core, connection, message):
            return False
        unset.waiting.add(message.offset)
    return True


def is_undated(core: Core, connection: Connection, message: Message) -> bool:
    """Tell whether the receiver may date a value of this message by its arrival."""
    if is_sparkplug(message.topic):
        return message.is_sparkplug and _has_undated_metric(core, connection, message)
    receiver_options = connection.stamping.stamp.values
    if receiver_options is None or len(message.payload) > LARGE_BYTES:  # reading it would hold up other clients
        return True
    topic = message.topic.decode()
    options = core.limits.source_options.for_topic(topic, receiver_options)
    result = read(topic, message.payload, message.arrived_utc, False, with_hints(options, hints_in(message.props)))
    return len(result.values) == 0 or result.needs_clock()


def lacks_timestamps(core: Core, connection: Connection, message: Message) -> bool:
    """Tell whether Sparkplug metrics get the time of their ingest, which a conversion takes for the device's."""
    payload = message.payload
    has_timestamp = len(payload) > 1 and payload[0] == _TIMESTAMP_TAG and payload[1] != 0
    return not has_timestamp and is_undated(core, connection, message)


def _has_undated_metric(core: Core, connection: Connection, message: Message) -> bool:
    topic = message.topic.decode()
    source = core.nodes.sources.get(topic)
    if source is not None and source.kind > DDATA:  # a death has no values
        return False
    options = connection.stamping.stamp.values
    if options is not None and core.limits.source_options.for_topic(topic, options).arrival_time:
        return True
    metric = Cursor(message.payload)
    try:
        metric.read_header()
        while metric.next_metric():
            timestamp = metric.timestamp if metric.timestamp else metric.payload_timestamp
            if timestamp < EARLIEST_MS:
                return True
    except UnusualError:
        scan = Scan()
        return scan.read(message.payload, names=False) and scan.timestamp < EARLIEST_MS
    return False
