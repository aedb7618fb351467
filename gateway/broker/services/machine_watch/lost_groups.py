"""Notice when all machines of a group have lost their connections, although none of them need be expected.

Only groups that a person has made are watched. Times are UTC ms.
"""

from collections.abc import Callable, Iterator
from typing import Final, NamedTuple, final

from gateway.broker.machines.records import MachineRecord, Records
from gateway.broker.machines.sources import node_of
from gateway.broker.report.recorder import Recorder
from gateway.broker.services.machine_watch.pauses import Pauses
from gateway.common.problems import catalogue
from gateway.common.problems.problem import Found
from gateway.common.settings.groups.source import SourceRule
from gateway.common.status.report import CONNECTION
from gateway.common.util.safe_csv import utc_text
from gateway.common.util.units import span

MACHINES_MIN: Final = 2
PATIENCE_MS_MIN: Final = 60_000
PATIENCE_MS_MAX: Final = 900_000  # an earlier outage looks like a usual pause


class _Loss(NamedTuple):
    since: int
    patience_ms: int  # twice the machine's usual pause, since some drop their connection after each message


class _Member(NamedTuple):
    name: str
    has_own_alarm: bool
    loss: _Loss | None  # once it has lasted too long


@final
class LostGroups:
    def __init__(self, recorder: Recorder) -> None:
        self._recorder = recorder
        self._has_groups = False
        self._told: set[str] = set()  # a machine keeps its alarm when others of its group return

    def configure(self, rules: list[SourceRule]) -> None:
        self._has_groups = any(rule.group for rule in rules)

    def check(self, records: Callable[[], Records], pauses: Pauses, now: int) -> list[Found]:
        """Return a problem for each lost machine that has no silence of its own."""
        by_group: dict[str, list[_Member]] = {}
        if self._has_groups:
            for group, member in self._members(records, pauses, now):
                by_group.setdefault(group, []).append(member)
        found = []
        for members in by_group.values():
            is_lost = len(members) >= MACHINES_MIN and all(member.loss for member in members)
            for name, has_own_alarm, loss in members:
                if loss and not has_own_alarm and (is_lost or name in self._told):
                    since = f"{utc_text(loss.since)[:19]}Z"
                    found.append(
                        catalogue.SOURCE_SILENT.found(name, name=name, silence=span(loss.patience_ms), since=since)
                    )
        self._told = {one.subject for one in found}
        return found

    def _members(self, records: Callable[[], Records], pauses: Pauses, now: int) -> Iterator[tuple[str, _Member]]:
        """Yield the machines that should be connected now, with their groups. A PLC has an alarm of its own."""
        absences = self._recorder.presences.absences()
        lost = {one.source: one.since for one in absences if one.cause == CONNECTION or node_of(one.source)}
        for source in self._recorder.presences.heard() if lost else ():
            lost.pop(source, None)
        if not lost:
            return
        known = records()
        for record in known.all:
            rule = record.rule
            if rule is None or not rule.group or record.input or not record.clients or known.is_group(record):
                continue
            due_ms = now - pauses.until(rule.name)
            if rule.hours is not None:
                due_ms = min(due_ms, rule.hours.expected_ms(now - PATIENCE_MS_MAX, now) or 0)
            if due_ms <= 0:
                continue
            loss = self._loss_of(record, lost)
            if loss and min(now - loss.since, due_ms) < loss.patience_ms:
                loss = None
            yield rule.group, _Member(record.name, bool(rule.silence), loss)

    def _loss_of(self, record: MachineRecord, lost: dict[str, int]) -> _Loss | None:
        """A machine is judged by the client that was heard last, since it may have replaced others."""
        latest = max(record.clients, key=lambda machine: machine.client.heard if machine.client else 0)
        newest = max(latest.topics, key=lambda topic: latest.topics[topic].last, default="")
        since = lost.get(newest) or lost.get(self._recorder.ledger.port.stored_source(newest))
        if since is None:
            return None
        tallies = filter(None, map(self._recorder.traffic.live.tallies.get, latest.topics))
        usual_ms = min((tally.longest_pause for tally in tallies if tally.longest_pause), default=0)
        return _Loss(since, min(max(2 * usual_ms, PATIENCE_MS_MIN), PATIENCE_MS_MAX))
