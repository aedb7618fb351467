"""Messages as JSON rows, for exports and command output."""

import base64
from typing import Any

from gateway.mqtt.packets import Properties


def row_of(topic: str, qos: int, retain: bool, payload: bytes, properties: Properties) -> dict[str, Any]:
    """Convert a message to a JSON row. Binary payloads are base64-encoded."""
    row: dict[str, Any] = {"topic": topic, "qos": qos, "retain": retain, "bytes": len(payload)}
    try:
        row["payload"] = payload.decode()
    except UnicodeDecodeError:
        row["payload_base64"] = base64.b64encode(payload).decode()
    if fields := _property_row(properties):
        row["properties"] = fields
    return row


def time_fields(arrived: int, clock: str) -> dict[str, Any]:
    """Return a row's fields for an arrival time in UTC ms. Both are null if ``clock`` is empty."""
    return {"arrived": arrived if clock else None, "clock": clock or None}


def _property_row(found: Properties) -> dict[str, Any]:
    row: dict[str, Any] = {}
    if found.content_type is not None:
        row["content_type"] = found.content_type
    if found.response_topic is not None:
        row["response_topic"] = found.response_topic
    if found.correlation_data is not None:
        row["correlation_data_base64"] = base64.b64encode(found.correlation_data).decode()
    if found.user_properties:
        row["user_properties"] = [list(pair) for pair in found.user_properties]
    return row
