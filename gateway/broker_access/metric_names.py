"""Show live Sparkplug messages whole, with the metric names that the interpreter finds in the observed births."""

from typing import Final, NamedTuple, final

from gateway.broker.core.model.recent_births import RecentBirths
from gateway.broker.core.model.unnamed import Unnamed
from gateway.broker.services.nodes.compressed_payloads import inflated
from gateway.broker.services.nodes.interpreter import Interpreter
from sparkplug._codec.decoder import parse as parse_payload
from sparkplug._metrics.birth import Birth
from sparkplug.model import Payload
from sparkplug.payload import decode
from sparkplug.sparkplug_b_pb2 import Payload as Pb
from sparkplug.topic import CERTIFICATES, MessageType, StateTopic, parse

BIRTH_BYTES_MAX: Final = 8_388_608  # beyond it, the oldest births are forgotten


class NamedMessage(NamedTuple):
    """A message of a node or device, whose metrics have their names."""

    type: MessageType
    node: str  # "group/edge node"
    device: str | None
    content: Payload


@final
class Names:
    """Resolves metric aliases. It must be given every message in arrival order, including the gateway's birth
    certificates.
    """

    def __init__(self) -> None:
        self._births = RecentBirths(BIRTH_BYTES_MAX, earlier_max=0)
        self._interpreter = Interpreter()

    def follow(self, topic: str, payload: bytes) -> Unnamed:
        """Take the next message without decoding it, and return it with its births."""
        return self._births.follow(Unnamed(topic.removeprefix(CERTIFICATES), payload))

    def content(self, message: Unnamed) -> Payload:
        """Decode a node's message that ``follow`` has returned. Raises PayloadError."""
        excerpt = Pb.FromString(self._interpreter.definitions(message).payload)
        defined = excerpt.metrics
        aliased = {metric.alias: metric for metric in defined if metric.HasField("alias") and metric.name}
        types: dict[int | str, int] = {metric.name: metric.datatype for metric in defined}
        types.update((alias, metric.datatype) for alias, metric in aliased.items())
        payload = inflated(message.payload)
        if "BIRTH/" not in message.topic and any(metric.HasField("template_value") for metric in defined):
            data = parse_payload(payload)
            Birth(excerpt, 0, of_node=False).nest_members(data)
            payload = data.SerializeToString()
        content = decode(payload, types=types)
        for metric in content.metrics:
            if metric.name is None and metric.alias in aliased:
                metric.name = aliased[metric.alias].name
        return content

    def read(self, topic: str, payload: bytes) -> NamedMessage | None:
        """Return a message with its metric names, or None if it is not a node message.

        A metric whose alias is in no birth keeps only its alias. Raises TopicError and PayloadError.
        """
        found = parse(topic.removeprefix(CERTIFICATES))
        if isinstance(found, StateTopic):
            return None
        return NamedMessage(found.type, str(found.id), found.device, self.content(self.follow(topic, payload)))

    def forget(self, key: str) -> None:
        """Forget a dead node's devices, which need new births."""
        self._births.forget_node(key)
