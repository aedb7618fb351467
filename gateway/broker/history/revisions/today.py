"""What the settings say today, in the terms of the books."""

from typing import NamedTuple, final

from gateway.broker.history.revisions.texts import Texts
from gateway.common.base.destinations import uplink_id
from gateway.common.base.source_tags import head_of
from gateway.common.base.topics import matches, without_share
from gateway.common.base.value_options import DEFAULTS, Options, combined
from gateway.common.settings.table import Settings


class Receiver(NamedTuple):
    """A destination of values."""

    own: str  # the digest of its own reading options
    filters: list[str]  # none for an uplink, whose rows are not this gateway's

    def takes(self, topic: str) -> bool:
        return any(matches(filter, topic) for filter in self.filters)


@final
class Today:
    """``options`` and ``tags`` have a digest for the filter of every source."""

    def __init__(self, settings: Settings, texts: Texts) -> None:
        self.receivers = _receivers_of(settings, texts)  # by ``Stamp.receiver``
        self.names: dict[str, str] = {}  # of the sources, by filter
        self.filters: dict[str, str] = {}  # of the sources, by name
        self.tags: dict[str, str] = {}
        self._by_series: dict[str, str] = {}  # the filters of the sources that have one
        options: dict[str, Options] = {}
        for row in (row for row in settings.source if row.has_topics):  # several may have one filter
            self.names.setdefault(row.filter, row.name)
            self.filters[row.name] = row.filter
            options[row.filter] = combined(options.get(row.filter, DEFAULTS), row.values or DEFAULTS)
            self.tags[row.filter] = self.tags.get(row.filter) or texts.add_tags(row.series, row.tags)
            if row.series:
                self._by_series.setdefault(row.series, row.filter)
        self.options = {filter: texts.add_options(given) for filter, given in options.items()}

    def digests(self) -> set[str]:
        return {*self.options.values(), *self.tags.values(), *(receiver.own for receiver in self.receivers.values())}

    def successor_of(self, filter: str, series: str) -> str:
        """Return the filter of the source that continues the series of a former filter, or ""."""
        return self._by_series.get(series or head_of(filter), "")


def _receivers_of(settings: Settings, texts: Texts) -> dict[str, Receiver]:
    """The first that takes a topic decides how trends and exports read it: a database, and one with options."""
    declared = [collector for collector in settings.limits().declared if collector.stamp.values is not None]
    declared.sort(key=lambda collector: (not collector.is_output, collector.stamp.values == DEFAULTS))
    receivers = {
        collector.stamp.receiver: Receiver(
            texts.add_options(collector.stamp.values), [without_share(filter) for filter in collector.filters]
        )
        for collector in declared
    }
    for uplink in settings.uplink:
        if uplink.values is not None:
            receivers[uplink_id(uplink.name)] = Receiver(texts.add_options(uplink.values), [])
    return receivers
