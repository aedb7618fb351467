"""Make the copy that a destination gets of a stored message. No copy needs a stored birth."""

import json
from typing import NamedTuple, final

from gateway.broker.core.model.message import Message
from gateway.broker.history.stored_message import StoredMessage
from gateway.broker.services.nodes.interpreter import Interpreter
from gateway.common.base.carried_decisions import with_definitions
from sparkplug.topic import node_topic


class Copy(NamedTuple):
    message: Message | None  # None = it has nothing to send
    unnamed: bool = False  # some of its values get no name


@final
class Copier:
    """``decoded`` is the prefix of the decoded topics, or ""."""

    def __init__(self, decoded: str) -> None:
        self._decoded = decoded and decoded + "/"
        self._interpreter = Interpreter()

    def copy(self, stored: StoredMessage, topic: str, names_metrics: bool) -> Copy:
        """A receiver of values gets Sparkplug as it arrived, and any other as historical data with names."""
        original = stored.message
        payload, props, unnamed = original.payload, original.props, False
        if node_topic(topic) is None:
            if self._decoded and topic.startswith(self._decoded):
                payload = as_historical(payload)
        elif names_metrics:
            definitions, unnamed = self._interpreter.definitions(stored.unnamed())
            props = with_definitions(props, definitions)
        else:
            topic, payload, unnamed = self._interpreter.historical(stored.unnamed())
            props = with_definitions(props, b"")
            if not payload:
                return Copy(None, unnamed)
        return Copy(Message(topic.encode(), payload, max(original.qos, 1), False, props, original.expires_at), unnamed)


def as_historical(payload: bytes) -> bytes:
    """Mark the values of a decoded message as historical, so that none is taken for the current one."""
    try:
        message = json.loads(payload)
        for value in message.get("metrics", [message]):
            if "historical" in value:
                value["historical"] = True
        return json.dumps(message, ensure_ascii=False, separators=(",", ":")).encode()
    except ValueError, AttributeError, TypeError, RecursionError:  # from before the prefix was reserved
        return payload
