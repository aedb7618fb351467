"""Describe a stored message as JSON values."""

from gateway.broker.store.admin.queue_reader import Waiting
from gateway.common.base.carried_decisions import line_in
from gateway.common.base.line_marks import unpack_mark
from gateway.manage.delivery.message_rows import QueuedRow, row_of
from gateway.mqtt.packets import PUBLISH
from gateway.mqtt.properties import decode_properties


def queued_row(found: Waiting) -> QueuedRow:
    message, props = found.message, found.message.forwarded_properties()
    properties = decode_properties(props, 0, len(props), PUBLISH)
    topic = message.topic.decode("utf-8", "replace")
    row = row_of(topic, found.qos, message.retain, message.payload, properties)
    queued: QueuedRow = {
        "position": message.offset,
        **row,  # type: ignore[typeddict-item]
        "arrived": found.arrived if found.clock else None,
        "clock": found.clock or None,
    }
    if (line := unpack_mark(line_in(message.props))) is not None:
        queued["gateway"] = line.name
    return queued
