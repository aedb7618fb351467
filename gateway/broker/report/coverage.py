"""Tell whether any destination takes a source's messages, directly or through a mapping, decoded or tag topics.

``traffic_summary`` uses it to find sources that have sent while nobody collected them. A source counts as taken through
a service only while the service read it and a destination subscribed to the service's output.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final, final

from gateway.broker.machines import sources
from gateway.broker.report.closures import Closed
from gateway.broker.report.state import NEVER, Destination, Taken
from gateway.common.base.acl import covers
from gateway.common.base.decoded_topics import sources_of
from gateway.common.base.destinations import DECODED_ID, HOST_STREAM_ID, MAPPING_ID
from gateway.common.base.topics import overlap
from gateway.common.settings.groups.collector import host_topics
from gateway.common.settings.groups.source_parts import node_filter
from gateway.common.settings.table import Settings
from gateway.common.status.report import UNCOLLECTED
from gateway.common.util.filter_index import FilterIndex
from gateway.common.util.periods import divided, joined

type CoveredSpan = tuple[int, int]  # first and last UTC ms
ALWAYS: Final = (0, NEVER)


@final
class _Subscriptions:
    def __init__(self, taken: Iterable[Taken] = ()) -> None:
        self._index = FilterIndex[tuple[Taken, Sequence[str]]]()
        for own in taken:
            self.add(own)

    def add(self, own: Taken, in_part: Sequence[str] = ()) -> None:
        """``in_part`` has the filters of whose messages it may get only some metrics."""
        self._index.add(own.filter, (own, in_part))

    def spans(self, filter: str, whole: bool) -> Iterator[CoveredSpan]:
        """Yield the times in which a subscription has taken some of a filter's data, or the ``whole`` of it."""
        for own, in_part in self._index.overlapping(filter):
            if whole:
                takes = covers(own.filter, filter) and not any(
                    overlap(denial, filter) for denial in (*own.denied, *in_part)
                )
            else:
                takes = not any(covers(denial, filter) for denial in own.denied)
            if takes:
                yield own.first, own.last or NEVER


@final
class Coverage:
    """Indexes the destinations' subscriptions, ``taken``, by the topics on which the sources publish.

    A subscription to decoded topics is translated into the Sparkplug filters behind it. A mapping counts as a
    subscription to its plain topic, while it was read and a destination took the node or device that it publishes.

    ``read`` has what each service has read, and when, by its client id. Without it, the decoder reads what the settings
    say. A mapping that ``read`` does not list counts as always read.
    """

    def __init__(
        self, taken: Iterable[Taken], settings: Settings, read: Mapping[str, list[Taken]] | None = None
    ) -> None:
        read, prefix = _configured(settings) if read is None else read, settings.decoded_prefix
        # ``_decoded`` has the subscriptions to decoded topics, each as a filter of the Sparkplug topics behind it.
        self._direct, self._decoded = _Subscriptions(), _Subscriptions()
        self._decoder = _Subscriptions(read.get(DECODED_ID, ()))  # the Sparkplug topics that were decoded
        for own in (own for own in taken if not own.filter.startswith("$")):
            self._direct.add(own)
            # The levels after the prefix, group, node and device select single metrics.
            all_metrics = own.filter.split("/")[prefix.count("/") + 4 :] in ([], ["#"])
            # The Sparkplug filters of which it gets only some metrics: those behind a denial, or all ("#").
            in_part = (
                [source_filter for denied in own.denied for source_filter in sources_of(prefix, denied)]
                if all_metrics
                else ["#"]
            )
            for source in sources_of(prefix, own.filter):
                self._decoded.add(own._replace(filter=source), in_part)
        for plc in settings.input:  # it counts as taken while one of its tags' own topics is
            for first, last in set(self._direct.spans(f"{plc.tag_topics}/+/#", False)) if plc.tag_topics else ():
                self._direct.add(Taken(plc.topic, (), first, last))
        mapped: dict[str, list[CoveredSpan]] = {}  # by plain filter: when the mappings have read it
        for own in read.get(MAPPING_ID, ()):
            mapped.setdefault(own.filter, []).append((own.first, own.last or NEVER))
        for row in settings.mapping:
            group, node, device = row.id_filters
            of_node, of_device = _data_filters(group, node, device)
            collected = set(self._spans(of_device if device else of_node, False))
            for first, last in _common(collected, mapped.get(row.topic, [ALWAYS])):
                self._direct.add(Taken(row.topic, (), first, last))

    def takes(self, source: str) -> bool:
        """Tell whether a destination takes any of a source's data."""
        return any(True for filter in _filters_of(source) for _ in self._spans(filter, False))

    def untaken(self, source: str, first: int, last: int) -> list[CoveredSpan]:
        """Return the parts of a period in which no destination has taken all of a source's data.

        The counts do not tell on which of its topics a node has sent, so only all of them are proof.
        """
        lacking = (span for filter in _filters_of(source) for span in outside(self._spans(filter, True), first, last))
        return joined(lacking, 1)

    def _spans(self, filter: str, whole: bool) -> Iterator[CoveredSpan]:
        yield from self._direct.spans(filter, whole)
        yield from _common(self._decoded.spans(filter, whole), list(self._decoder.spans(filter, whole)))


def given_to(destination: Destination, delivered: Closed) -> list[Taken]:
    """Return its subscriptions, each with both its times, and the periods that resends have delivered to it."""
    taken = destination.taken or map(Taken, destination.topics)
    start, end = destination.start, destination.end or NEVER
    given = [own._replace(first=own.first or start, last=min(own.last or NEVER, end)) for own in taken]
    return given + resent_to(destination, delivered)


def resent_to(destination: Destination, delivered: Closed) -> list[Taken]:
    entries = delivered.of_cause(UNCOLLECTED)
    return [Taken(entry.source, (), entry.first, entry.last) for entry in entries if entry.id == destination.id]


def as_declared(name: str, taken: Iterable[Taken], settings: Settings) -> Iterable[Taken]:
    """Limit what the session with this client id takes. The replay for a Sparkplug host that is connected to the
    gateway itself queues all nodes, but owes it only the declared topics.
    """
    topics = host_topics(settings.collector, settings.primary_host_id) if name == HOST_STREAM_ID else ()
    if not topics:
        return taken
    return [own._replace(filter=both) for own in taken for topic in topics if (both := intersection(own.filter, topic))]


def intersection(first: str, other: str) -> str:
    """Return the filter of the topics that both match, or ""."""
    if not overlap(first, other):
        return ""
    ours, theirs = first.split("/"), other.split("/")
    levels: list[str] = []
    for at, (a, b) in enumerate(zip(ours, theirs, strict=False)):
        if "#" in (a, b):
            return "/".join([*levels, *(theirs if a == "#" else ours)[at:]])
        levels.append(b if a == "+" else a)
    return "/".join(levels)


def _configured(settings: Settings) -> dict[str, list[Taken]]:
    decodes = settings.decoded_enabled and settings.bridge_enabled
    nodes = [name if "/" in name else f"{name}/+" for name in settings.decoded_nodes or ["+"]]
    return {DECODED_ID: [Taken(node_filter(node)) for node in nodes if decodes]}


def _common(some: Iterable[CoveredSpan], others: Sequence[CoveredSpan]) -> Iterator[CoveredSpan]:
    """Yield the intersections of two sets of spans."""
    both = ((max(first, start), min(last, end)) for first, last in some for start, end in others)
    return ((first, last) for first, last in both if first <= last)


def _data_filters(group: str, node: str, device: str = "+") -> tuple[str, str]:
    return f"{sources.SPARKPLUG}{group}/NDATA/{node}", f"{sources.SPARKPLUG}{group}/DDATA/{node}/{device}"


def _filters_of(source: str) -> tuple[str, ...]:
    node = sources.node_of(source)
    return _data_filters(*node.split("/")) if node else (source,)


def outside(spans: Iterable[CoveredSpan], first: int, last: int) -> list[CoveredSpan]:
    """Return the parts of a period that no span covers, not even at their ends."""
    _, between = divided((first - 1, last + 1), spans)
    return [(start + 1, end - 1) for start, end in between if end - start > 1]
