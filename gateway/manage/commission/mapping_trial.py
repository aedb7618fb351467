"""Run a sample message through the mapper, without publishing anything."""

from typing import Any, final

from gateway.broker.services.mapping.mapper import Mapper
from gateway.broker.services.mapping.nodes import MappedNode, Message
from gateway.common.base.value_options import NO_SOURCES, SourceOptions
from gateway.common.settings.groups.mapping import MappingRow
from sparkplug._cache.stored_message import Record
from sparkplug.topic import NodeId


@final
class _Nowhere:
    """An outlet for the mapper that publishes and stores nothing."""

    def claim(self, id: NodeId) -> int:
        return -1

    def publish(self, node: MappedNode, messages: list[Message], at: int, qos: int) -> None:
        pass

    def keep(self, key: str, data: bytes | None) -> None:
        pass


def try_sample(
    rows: list[MappingRow], topic: str, payload: bytes, utc_ms: int, sources: SourceOptions = NO_SOURCES
) -> dict[str, Any]:
    """Return what the sample would become as its device's first message. ``dead_letter`` has the reason if all or
    part of it does not fit.
    """
    mapper = Mapper(_Nowhere(), rows)
    mapper.source_options = sources
    mapper.utc_offset = utc_ms
    fault = mapper.take(Record(1, topic, payload, clock="synchronised"))
    row = mapper.targets.row_of(topic)
    source = next((source for node in mapper.nodes.values() for source in node.sources.values()), None)
    return {
        "mapping": row and row.name,
        "group": source and source.node.id.group,
        "node": source and source.node.id.node,
        "device": source and source.device,
        "metrics": [
            {"name": name, "type": metric.datatype.name, "value": metric.value, "timestamp": metric.at}
            | ({"quality": metric.quality, "unit": metric.unit or None} if row and row.values else {})
            for name, metric in (source.metrics.items() if source else ())
        ],
        "dead_letter": fault or None,
    }
