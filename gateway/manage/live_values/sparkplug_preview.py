"""Show a Sparkplug payload as text, with the metric names of its birth."""

from typing import Final

from gateway.broker.core.model.unnamed import Unnamed
from gateway.broker_access.metric_names import Names
from sparkplug._codec.json_values import label, plain, value_text
from sparkplug.model import PayloadError
from sparkplug.topic import node_topic

PAYLOAD_BYTES_MAX: Final = 262_144  # a larger one is not decoded


def preview(names: Names, message: Unnamed, chars_max: int) -> str | None:
    """Return "NAME = VALUE" for each metric, or None if this is no readable Sparkplug message."""
    if node_topic(message.topic) is None or not 0 < len(message.payload) <= PAYLOAD_BYTES_MAX:
        return None
    message.births = [known for known in message.births if len(known.birth.payload) <= PAYLOAD_BYTES_MAX]
    try:
        metrics = plain(names.content(message))["metrics"]
    except PayloadError:
        return None
    text = ", ".join(f"{label(metric)} = {value_text(metric)}" for metric in metrics[:chars_max])
    return text[: chars_max - 3] + "..." if len(text) > chars_max else text or "no metrics"
