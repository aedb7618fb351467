"""Messages as JSON rows, for exports and command output."""

import base64
from typing import NotRequired, TypedDict

from gateway.mqtt.packets import Properties


class PropertyRow(TypedDict, total=False):
    content_type: str
    response_topic: str
    correlation_data_base64: str
    user_properties: list[list[str]]


class MessageRow(TypedDict):
    topic: str
    qos: int
    retain: bool
    bytes: int
    payload: NotRequired[str]
    payload_base64: NotRequired[str]
    properties: NotRequired[PropertyRow]


class QueuedRow(MessageRow):
    """A line of a queue export."""

    position: int
    arrived: NotRequired[int | None]  # UTC ms; None if unknown
    clock: NotRequired[str | None]
    gateway: NotRequired[str]  # the admitted line that has sent it


def row_of(topic: str, qos: int, retain: bool, payload: bytes, properties: Properties) -> MessageRow:
    """Convert a message to a JSON row. Binary payloads are base64-encoded."""
    row: MessageRow = {"topic": topic, "qos": qos, "retain": retain, "bytes": len(payload)}
    try:
        row["payload"] = payload.decode()
    except UnicodeDecodeError:
        row["payload_base64"] = base64.b64encode(payload).decode()
    if fields := _property_row(properties):
        row["properties"] = fields
    return row


def _property_row(found: Properties) -> PropertyRow:
    row: PropertyRow = {}
    if found.content_type is not None:
        row["content_type"] = found.content_type
    if found.response_topic is not None:
        row["response_topic"] = found.response_topic
    if found.correlation_data is not None:
        row["correlation_data_base64"] = base64.b64encode(found.correlation_data).decode()
    if found.user_properties:
        row["user_properties"] = [list(pair) for pair in found.user_properties]
    return row
