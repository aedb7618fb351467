"""Send the facts of an uplink's queue to the central gateway that has admitted this one.

The facts are no messages of the queue. They go over the present connection only, and each connection begins with all
of them. Those of the lines that this gateway has admitted go along. ``from_lines`` is the receiving side.
"""

import asyncio
import contextlib
from collections.abc import Iterable, Iterator
from typing import Final, final

from gateway.broker.features.line_port import LinePort
from gateway.broker.features.uplink.port import UplinkPort
from gateway.broker.services.base import Context
from gateway.broker.services.facts.feed import Feed
from gateway.broker.services.facts.from_lines import FromLines, Told
from gateway.broker.services.facts.stored_sources import ANY_SOURCE, as_literal
from gateway.common.base.uplink_config import IN, Rule
from gateway.common.settings.groups.uplink import UplinkRow
from gateway.common.status.facts import Complete, Fact, Gap, Machine, pack, unpack

PAUSE_MS: Final = 10_000
ROUND_MS: Final = 3_600_000  # after which all facts are sent again, so that the receiver can forget their changes


@final
class ToCentral:
    def __init__(self, context: Context, feed: Feed) -> None:
        self._context, self._feed = context, feed
        self._port = context.turn.router.port(UplinkPort)
        self._task: asyncio.Task[None] | None = None
        self._connection: object = None  # that has carried the present round
        self._number = 0  # of the round's next message
        self._due_at = self._round_ends_at = 0
        self._from_lines = FromLines()
        self._unproven: dict[str, Told] = {}  # by line: a "complete up to" whose values may still be queued here

    def send_if_due(self, row: UplinkRow) -> None:
        connection, now = self._port.connection_to_central(row.name), self._context.turn.now()
        is_due = connection is not self._connection or now >= self._due_at
        if connection is None or not is_due or (self._task is not None and not self._task.done()):
            return
        if connection is not self._connection or now >= self._round_ends_at:
            self._connection, self._number, self._round_ends_at = connection, 0, now + ROUND_MS
            self._feed.restart()
            self._from_lines.restart()
            self._unproven = {}
        self._due_at = now + PAUSE_MS
        self._task = asyncio.create_task(self._send(row))

    def stop(self) -> None:
        if self._task is not None:
            self._task.cancel()

    async def _send(self, row: UplinkRow) -> None:
        try:
            facts = await self._feed.changes()
        except Exception as error:
            self._context.log.defect("facts", error)
            self._round_ends_at = 0
            return
        if self._port.connection_to_central(row.name) is not self._connection:
            return
        until = max((fact.until for fact in facts if isinstance(fact, Complete)), default=0)
        self._transmit(row, "", facts)
        for told in self._of_lines(until):
            with contextlib.suppress(ValueError):  # an output would leave it out too
                self._transmit(row, told.gateway, unpack(told.message))
        self._context.turn.touch()

    def _of_lines(self, until: int) -> Iterator[Told]:
        """A line is complete only once the queue has delivered what had arrived before the line said so."""
        lines = self._context.turn.router.port(LinePort).facts()
        for told in self._from_lines.changes(lines, *self._feed.told_gaps()):
            if told.arrived:
                self._unproven.setdefault(told.gateway, told)
            else:
                yield told
        for told in [told for told in self._unproven.values() if told.arrived <= until]:
            yield self._unproven.pop(told.gateway)

    def _transmit(self, row: UplinkRow, line: str, local_facts: list[Fact]) -> None:
        facts = list(as_forwarded(local_facts, row.rules))
        lasting = [(message, False) for message in pack(fact for fact in facts if not isinstance(fact, Complete))]
        completes = [(message, True) for message in pack(fact for fact in facts if isinstance(fact, Complete))]
        for message, is_complete in lasting + completes:
            self._port.send_facts(row.name, self._number, is_complete, message, line)
            self._number += 1


def as_forwarded(facts: Iterable[Fact], rules: Iterable[Rule]) -> Iterator[Fact]:
    """Give the facts the topics that their values have at the central gateway."""
    prefixes = sorted({(rule.local, rule.remote) for rule in rules if rule.direction != IN})
    for fact in facts:
        if isinstance(fact, Machine):
            filters = {far + fact.filter.removeprefix(near) for near, far in prefixes if fact.filter.startswith(near)}
            yield from (fact._replace(filter=filter) for filter in sorted(filters))
        elif isinstance(fact, Gap) and prefixes != [("", "")]:
            gap = fact._replace(source_pattern=_forwarded_pattern(fact.source_pattern, prefixes))
            yield gap._replace(ends_with_birth=False, confirms_names=False) if gap.source_pattern == ANY_SOURCE else gap
        else:
            yield fact


def _forwarded_pattern(pattern: str, prefixes: list[tuple[str, str]]) -> str:
    """If a rule takes a prefix away, the pattern no longer fits, and the gap concerns any source."""
    if not pattern.startswith("^") or any(near for near, _ in prefixes):
        return ANY_SOURCE
    added = "|".join(as_literal(far) for _, far in prefixes if far)
    may_lack = "?" if ("", "") in prefixes else ""
    return f"^({added}){may_lack}{pattern[1:]}" if added else pattern
