"""Find the label of the machine behind each source of live values."""

from collections.abc import Iterable
from functools import cached_property
from typing import final

from gateway.broker.machines.identity import Machines
from gateway.common.base.topics import matches
from gateway.common.settings.groups.source_parts import node_filter
from gateway.manage.gateway import Gateway
from gateway.manage.machines.source_lookup import read_machines


@final
class SourceLabels:
    """A source is a topic, or GROUP/NODE[/DEVICE]. One watch has a limited number of them."""

    def __init__(self, gateway: Gateway) -> None:
        self._gateway = gateway
        self._by_machine = gateway.settings.machines.labels()
        self._by_series = {
            part.series: rule.label
            for rule in gateway.settings.source
            for part in rule.present_parts
            if part.series and rule.label
        }
        self._by_source: dict[str, str] = {}

    def of(self, sources: Iterable[str]) -> dict[str, str]:
        """Return the labels by source, for the sources that have one."""
        if not self._by_machine:
            return {}
        wanted = set(sources)
        for source in wanted - self._by_source.keys():
            self._by_source[source] = self._label_of(source)
        return {source: self._by_source[source] for source in wanted if self._by_source[source]}

    @cached_property
    def _machines(self) -> Machines:
        return read_machines(self._gateway)

    def _label_of(self, source: str) -> str:
        for series, label in self._by_series.items():  # a replaced device has the source of its predecessor
            if matches(f"{series}/#", source):
                return label
        node = node_filter("/".join(source.split("/")[:2]))
        names = self._machines.names_of(node if self._machines.has_node(node) else source)
        return self._by_machine.get(names[0], "") if len(names) == 1 else ""
