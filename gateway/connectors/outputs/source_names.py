"""Find the machine of each source that one gateway has in a database."""

from collections.abc import Iterable
from typing import Final, final

from gateway.common.base.source_tags import breadth_of
from gateway.common.status.facts import Machine
from gateway.common.util.filter_index import FilterIndex
from gateway.connectors.outputs.database import NamedSource

SOURCES_MAX: Final = 200_000  # further ones get no machine
FILTERS_MAX: Final = 100_000  # likewise


@final
class SourceNames:
    def __init__(self) -> None:
        self.knows_stored = False  # the sources that the database had before this process began
        self._machines: dict[str, Machine] = {}  # by filter
        self._index: FilterIndex[Machine] | None = None
        self._written: dict[str, Machine | None] = {}  # by source
        self._due: set[str] = set()

    def add_machine(self, machine: Machine) -> None:
        """A source whose filter is withdrawn keeps its stored machine, as that of a retired machine should."""
        if not machine.name:
            self._machines.pop(machine.filter, None)
        elif len(self._machines) < FILTERS_MAX or machine.filter in self._machines:
            self._machines[machine.filter] = machine
        self._index = None

    def add_sources(self, sources: Iterable[str]) -> None:
        for source in sources:
            if source not in self._written and len(self._written) < SOURCES_MAX:
                self._written[source] = None
                self._due.add(source)

    def forget_writes(self) -> None:
        self._written = dict.fromkeys(self._written)
        self._index, self.knows_stored = None, False

    def take_changes(self) -> list[NamedSource]:
        """Return the sources whose machine was told since the last call. Call ``forget_writes`` if they are lost."""
        if self._index is None:
            self._index, self._due = FilterIndex(), set(self._written)
            for known in self._machines.values():
                self._index.add(known.filter, known)
        changes = []
        for source in sorted(self._due):
            machine = min(self._index.overlapping(source), key=lambda one: breadth_of(one.filter), default=None)
            if machine is not None and machine is not self._written[source]:
                self._written[source] = machine
                changes.append(NamedSource(source, machine.name, machine.label, machine.group))
        self._due = set()
        return changes
