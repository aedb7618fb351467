"""What the settings say today, in the terms of the books."""

from typing import NamedTuple, final

from gateway.broker.history.revisions.texts import Texts
from gateway.broker.history.revisions.timeline import UNSET
from gateway.common.base.destinations import uplink_id
from gateway.common.base.source_tags import head_of
from gateway.common.base.topics import matches, without_share
from gateway.common.base.value_options import DEFAULTS, Options, combined
from gateway.common.settings.groups.source import SourceRule
from gateway.common.settings.groups.source_parts import Part
from gateway.common.settings.table import Settings


class Receiver(NamedTuple):
    """A destination of values."""

    own: str  # the digest of its own reading options
    filters: list[str]  # none for an uplink, whose rows are not this gateway's

    def takes(self, topic: str) -> bool:
        return any(matches(filter, topic) for filter in self.filters)


@final
class Today:
    """``options`` and ``tags`` have a digest for each filter of every source, in the order of the settings."""

    def __init__(self, settings: Settings, texts: Texts) -> None:
        self.receivers = _receivers_of(settings, texts)  # by ``Stamp.receiver``
        self.names: dict[str, str] = {}  # of the sources, by filter
        self.filters: dict[str, list[str]] = {}  # of the sources, by name
        self.tags: dict[str, str] = {}
        self.set_apart: set[str] = set()  # the filters of replaced devices that no longer feed their series
        self._texts = texts
        self._rows: dict[str, SourceRule] = {}  # by filter
        self._by_series: dict[str, str] = {}  # the present filters that have one
        options: dict[str, Options] = {}
        for row in settings.source:
            for part in row.parts_with_later:  # several sources may have one filter
                filter = part.filter
                if filter not in self._rows or self._rows[filter].is_answer:
                    self.names[filter], self._rows[filter] = row.name, row
                self.filters.setdefault(row.name, []).append(filter)
                options[filter] = combined(options.get(filter, DEFAULTS), row.values or DEFAULTS)
                self.tags[filter] = self.tags.get(filter) or texts.add_tags(*row.table_of(part))
                if part.is_set_apart:
                    self.set_apart.add(filter)
                elif part.series and not part.is_former:
                    self._by_series.setdefault(part.series, filter)
        for plc in (plc for plc in settings.input if plc.counts):  # a resend can add the counts that its rows lack
            self.names.setdefault(plc.topic, plc.name)
            self.filters.setdefault(plc.name, []).append(plc.topic)
            self.tags.setdefault(plc.topic, UNSET)
        self.options = {filter: texts.add_options(given) for filter, given in options.items()}

    def digests(self) -> set[str]:
        return {*self.options.values(), *self.tags.values(), *(receiver.own for receiver in self.receivers.values())}

    def successor_of(self, filter: str, series: str) -> str:
        """Return the filter of the source that continues the series of a former filter, or ""."""
        return self._by_series.get(series or head_of(filter), "")

    def is_continued(self, series: str) -> bool:
        """Tell whether a new device continues a series, or one around it."""
        levels = series.split("/")
        return any("/".join(levels[: depth + 1]) in self._by_series for depth in range(len(levels)))

    def tags_as_fed(self, owner: str, filter: str, series: str) -> str:
        """Return the digest of today's table of the filter ``owner``, for a former filter that fed this series."""
        return self._texts.add_tags(*self._rows[owner].table_of(Part(filter, series or head_of(filter), True)))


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
