"""Keep the alarms of paused machines quiet, and pass the pauses to the report. Times are UTC ms.

A pause silences what a machine causes by being off, or by being switched off and on. It hides no loss of messages that
have arrived, and no fault of the gateway or of a destination.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import Final, final

from gateway.broker.machines.identity import Machines, machines_in
from gateway.broker.machines.known_sources import KnownSource
from gateway.broker.machines.sources import ANY, node_of
from gateway.broker.report.recorder import Recorder
from gateway.common.base.acl import covers
from gateway.common.problems import catalogue
from gateway.common.problems.problem import Found
from gateway.common.settings.machines import DeclaredMachine, DeclaredMachines
from gateway.common.status.report import PAUSED
from gateway.common.util.filter_index import FilterIndex

QUIET_ALARMS: Final = frozenset(
    problem.alarm
    for problem in (
        catalogue.SOURCE_SILENT,
        catalogue.LINE_SILENT,
        catalogue.INPUT_OFFLINE,
        catalogue.INPUT_TAGS_FAILING,
        catalogue.INPUT_SHORTFALL,
        catalogue.INPUT_CLOCK,
        catalogue.DEVICE_CLOCK,
        catalogue.PAYLOAD_UNREADABLE,  # a hub sends a word such as "unavailable" for a machine that is off
        catalogue.PAYLOAD_LOST,
        catalogue.NUMBER_BECAME_TEXT,
    )
)


@final
class Pauses:
    def __init__(self, machines: DeclaredMachines) -> None:
        self._plant_until = machines.plant_pause.until
        self._paused = [machine for machine in machines if machine.pause.until]
        self._by_name = {name: machine.pause.until for machine in self._paused for name in machine.names()}
        self._by_filter: dict[str, int] = {}  # it keeps the topics that the gateway forgets during a long pause
        self._index = FilterIndex[str]()
        self._has_learned = False

    def learn(self, known: Mapping[str, KnownSource], now: int) -> None:
        """Find the topics of the paused machines. A pause may have ended while the gateway was off."""
        paused = [machine for machine in self._paused if now < machine.pause.until or not self._has_learned]
        self._has_learned = True
        by_name = _topics_by_name(known) if any(machine.source.seen_as for machine in paused) else {}
        for machine in paused:
            self._add(_filters_of(machine, known, by_name), machine.pause.until)

    def until(self, name: str, topic: str = "") -> int:
        """Return the end of the latest pause of the machine with this name or topic. It may have passed."""
        around = [filter for filter in self._index.overlapping(topic) if covers(filter, topic)] if topic else []
        return max(self._plant_until, self._by_name.get(name, 0), *(self._by_filter[filter] for filter in around))

    def silences(self, found: Found, now: int) -> bool:
        if found.problem.alarm not in QUIET_ALARMS:
            return False
        return now < self.until(found.subject, found.fields.get("topic", ""))

    def learn_clients(self, names: Callable[[], Machines], now: int) -> None:
        """Add the further topics of the paused machines that are one client."""
        for machine in self._paused:
            if now < machine.pause.until and (carrier := names().carrier_of(machine.source.name)):
                further = [topic for topic in carrier.topics if self.until("", topic) < machine.pause.until]
                self._add(further, machine.pause.until)

    def _add(self, filters: Iterable[str], until: int) -> None:
        for filter in filters:
            if filter not in self._by_filter:
                self._index.add(filter, filter)
            self._by_filter[filter] = max(until, self._by_filter.get(filter, 0))

    def record(self, recorder: Recorder, now: int) -> None:
        ends = self._by_filter | {ANY: self._plant_until}
        starts = {(filter, PAUSED): now for filter, until in ends.items() if now < until}
        recorder.set_lapses(starts, (PAUSED,), ends)


def _filters_of(
    machine: DeclaredMachine, known: Mapping[str, KnownSource], by_name: Mapping[str, list[str]]
) -> list[str]:
    source = machine.source
    filters = source.filters
    if machine.input is not None:
        return [*filters, machine.input.topic]
    if source.seen_as:
        return [*filters, *by_name.get(source.seen_as, [source.seen_as] if "/" in source.seen_as else [])]
    of_login = known[machine.login].topics if machine.login in known else {}
    return [*filters, *(topic for topic in of_login if not any(covers(filter, topic) for filter in filters))]


def _topics_by_name(known: Mapping[str, KnownSource]) -> dict[str, list[str]]:
    found: dict[str, list[str]] = {}
    for key, source in known.items():
        if source.retired:
            continue
        for machine in machines_in(key, source):
            for topic in machine.topics:
                for name in {machine.name, node_of(topic)} - {""}:
                    found.setdefault(name, []).append(topic)
    return found
