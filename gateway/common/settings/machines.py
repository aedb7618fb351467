"""Join what the settings say of one machine: its ``[[source]]``, its ``[[input]]`` and the pause of all machines.

A source belongs to the input or login that it names. Without such a key, it belongs to the input or login of its own
name, or to the input with its topic. Times are UTC ms.
"""

import dataclasses
from collections.abc import Iterator, Sequence
from typing import NamedTuple, final

from gateway.common.settings.groups.input import InputRow
from gateway.common.settings.groups.source import SourceRule
from gateway.common.util.working_hours import ALWAYS


class Pause(NamedTuple):
    until: int  # it may have passed; 0 = there was none
    stops_polling: bool


class DeclaredMachine(NamedTuple):
    source: SourceRule
    input: InputRow | None

    @property
    def login(self) -> str:
        """The login that it has, if it has any."""
        return self.input.user_name if self.input else self.source.login or self.source.name

    @property
    def pause(self) -> Pause:
        return Pause(self.source.paused_until, self.source.stop_polling)

    @property
    def working_hours(self) -> str:
        if self.input is not None and self.source.working_hours == ALWAYS:
            return self.input.working_hours
        return self.source.working_hours

    def names(self) -> set[str]:
        """Return all names under which a problem or a report may know it."""
        source = self.source
        names = {source.name, source.node, source.seen_as, self.login, self.input.name if self.input else ""}
        return names - {""}


@final
class DeclaredMachines:
    def __init__(self, sources: Sequence[SourceRule], inputs: Sequence[InputRow], plant_pause: Pause) -> None:
        self.plant_pause = plant_pause
        self._inputs = inputs
        self._of_input: dict[str, DeclaredMachine] = {}
        by_name, by_topic = {row.name: row for row in inputs}, {row.topic: row for row in inputs}
        sources = [rule for rule in sources if not rule.is_answer]
        unlinked = [rule for rule in sources if not rule.has_link]
        candidates = [
            *((rule, by_name.get(rule.input)) for rule in sources),
            *((rule, by_name.get(rule.name)) for rule in unlinked),
            *((rule, by_topic.get(rule.topic)) for rule in unlinked),
        ]
        self._by_name = {rule.name: DeclaredMachine(rule, None) for rule in sources}
        for rule, row in candidates:
            if row is not None and row.name not in self._of_input and self._by_name[rule.name].input is None:
                self._of_input[row.name] = self._by_name[rule.name] = DeclaredMachine(rule, row)

    def __iter__(self) -> Iterator[DeclaredMachine]:
        return iter(self._by_name.values())

    def of_source(self, name: str) -> DeclaredMachine | None:
        return self._by_name.get(name)

    def of_input(self, name: str) -> DeclaredMachine | None:
        return self._of_input.get(name)

    def inputs(self) -> list[InputRow]:
        """Return the inputs, each with the working hours of its machine."""
        rows = []
        for row in self._inputs:
            machine = self._of_input.get(row.name)
            if machine is not None and machine.working_hours != row.working_hours:
                row = dataclasses.replace(row, working_hours=machine.working_hours)
            rows.append(row)
        return rows

    def expected(self) -> list[SourceRule]:
        """Return the sources that have topics, and the inputs, each with the working hours of its machine."""
        rules = []
        for machine in self:
            if machine.source.has_topics and machine.working_hours == machine.source.working_hours:
                rules.append(machine.source)
            elif machine.source.has_topics:
                rules.append(dataclasses.replace(machine.source, working_hours=machine.working_hours))
        return [*rules, *(row.source for row in self.inputs())]

    def labels(self) -> dict[str, str]:
        """Return the labels, by each name of their machines."""
        return {name: machine.source.label for machine in self if machine.source.label for name in machine.names()}

    def paused_until(self, machine: DeclaredMachine | None) -> int:
        """Return the end of a machine's latest pause, which may have passed. None stands for an undeclared machine."""
        return max(self.plant_pause.until, machine.source.paused_until if machine else 0)

    def is_polled(self, input: str, now: int) -> bool:
        machine = self._of_input.get(input)
        pauses = [self.plant_pause, machine.pause] if machine else [self.plant_pause]
        return not any(pause.stops_polling and now < pause.until for pause in pauses)
