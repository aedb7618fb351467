"""Read the definitions that Sparkplug messages carry, as those of a resend do.

Each message has its own excerpt of a birth. The excerpts of one node or device share the definitions of their metrics,
because preparing the points of a metric costs several times as much as writing one.
"""

from typing import Final, final

from gateway.values.sparkplug_metrics import Definition, Definitions, Layout

BYTES_MAX: Final = 8_388_608  # of RAM, estimated; beyond it, all are forgotten


@final
class _Source:
    def __init__(self) -> None:
        self.metrics: dict[str, Definition] = {}
        self.last_excerpt: bytes = b""
        self.last: Definitions | None = None
        self.last_bytes: int = 0


@final
class CarriedDefinitions:
    def __init__(self, bytes_max: int = BYTES_MAX) -> None:
        self.size: int = 0
        self._bytes_max = bytes_max
        self._limits: object = None  # the settings for which the definitions were made
        self._sources: dict[str, _Source] = {}  # by their layout

    def read(self, excerpt: bytes, of_node: bool, layout: Layout, limits: object) -> Definitions:
        if limits is not self._limits or self.size > self._bytes_max:
            self._limits, self._sources, self.size = limits, {}, 0
        key = layout.base if layout.per_metric else layout.base + "/#"
        source = self._sources.get(key)
        if source is None:
            source = self._sources[key] = _Source()
        if source.last is not None and excerpt == source.last_excerpt:
            return source.last
        known_count = len(source.metrics)
        definitions = Definitions(excerpt, of_node, layout, source.metrics)
        if len(source.metrics) > known_count:
            self.size += definitions.size  # an upper bound of what the new metrics take
        last_bytes = len(excerpt) + definitions.size
        self.size += last_bytes - source.last_bytes
        source.last_excerpt, source.last, source.last_bytes = excerpt, definitions, last_bytes
        return definitions
