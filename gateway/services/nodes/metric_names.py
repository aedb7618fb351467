"""Resolve metric aliases to names, from the observed births of a node and its devices."""

from typing import final

from gateway.services.nodes.compressed_payloads import inflated
from sparkplug.model import Metric, Payload
from sparkplug.payload import decode
from sparkplug.topic import CERTIFICATES, MessageType, StateTopic, parse


@final
class _BirthMetrics:
    """The metric definitions of a birth, by alias or else by name."""

    def __init__(self, payload: Payload) -> None:
        self.names: dict[int, str] = {}
        self.types: dict[int | str, int] = {}
        for metric in payload.metrics:
            if metric.name is None:
                continue
            self.types[metric.name] = metric.datatype
            if metric.alias is not None:
                self.names[metric.alias] = metric.name
                self.types[metric.alias] = metric.datatype


@final
class Names:
    """Resolves metric aliases. It must be given every message in arrival order, including the gateway's birth
    certificates.
    """

    def __init__(self) -> None:
        self._births: dict[tuple[str, str | None], _BirthMetrics] = {}

    def read(self, topic: str, payload: bytes) -> tuple[MessageType, str, str | None, Payload] | None:
        """Return a message's type, "group/edge node", device and content with metric names, or None if it is not a node
        message.

        A metric whose alias is in no birth keeps only its alias. Raises TopicError and PayloadError.
        """
        found = parse(topic.removeprefix(CERTIFICATES))
        if isinstance(found, StateTopic):
            return None
        key = f"{found.id.group}/{found.id.node}"
        born = self._births.get((key, found.device))
        types = born.types if born is not None and found.type not in _BIRTHS else {}
        content = decode(inflated(payload), types=types)
        if found.type in _BIRTHS:
            self._births[key, found.device] = _BirthMetrics(content)
        elif born is not None:
            for metric in content.metrics:
                _name(metric, born)
        return found.type, key, found.device, content

    def forget(self, key: str) -> None:
        """Forget a dead node's devices, which need new births."""
        for known in [known for known in self._births if known[0] == key]:
            del self._births[known]


_BIRTHS = (MessageType.NBIRTH, MessageType.DBIRTH)


def _name(metric: Metric, born: _BirthMetrics) -> None:
    if metric.name is None and metric.alias is not None:
        metric.name = born.names.get(metric.alias)
