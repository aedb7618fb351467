"""Store the facts beside the values: the machines, the gaps, and up to when the database is complete.

The gateway's own facts are asked for and stored right after a check of the loss watch. So a database that has lost
rows is not called complete. The facts of admitted lines come with them. A line's values can still be
in the output's queue, so its ``Complete`` waits until the output's own has passed its arrival.
"""

import asyncio
from collections import deque
from collections.abc import Sequence
from typing import Final, NamedTuple, final

from gateway.broker_access.control_stream import ControlStream
from gateway.common.control import commands
from gateway.common.control.results import OutputFacts
from gateway.common.status.facts import Complete, Fact, Gap, Machine, Sweep, unpack
from gateway.connectors.outputs.database import Database, FactBatch, FactsRefusedError, UnavailableError
from gateway.connectors.outputs.loss_watch import LossWatch
from gateway.connectors.outputs.source_names import SourceNames

OWN: Final = ""  # in place of the name of the output's gateway
PAUSE_S: Final = 3.0  # between two writes of the own facts
REFUSED_PAUSE_S: Final = 20.0
LINE_RETRY_S: Final = 60.0  # after which everything is asked for again, if facts of a line were not stored
ROWS_AT_ONCE: Final = 2000
HELD_MAX: Final = 64  # of one gateway's ``Complete``
GATEWAYS_MAX: Final = 2000  # the facts of further ones are left out


class FactMessage(NamedTuple):
    """Some facts of an admitted line."""

    gateway: str
    arrived: int  # UTC ms
    facts: list[Fact]


@final
class FactWriter:
    """All connections of an output share one."""

    def __init__(self, name: str, control: ControlStream, connections: Sequence[Database], watch: LossWatch) -> None:
        self._warning = ""  # why the database does not take the facts
        self._name, self._control, self._connections, self._watch = name, control, connections, watch
        self._now = asyncio.get_running_loop().time
        self._names = {OWN: SourceNames()}  # by gateway
        self._held: dict[str, deque[tuple[int, Complete]]] = {}  # by gateway; each with its arrival
        self._lacks_facts: set[str] = set()  # gateways, since everything was last asked for
        self._retry_at = 0.0  # for those
        self._stored: Complete | None = None  # the last of the own ones; None = the database may lack any fact
        self._losses = watch.losses  # when that was stored
        self._due_at = 0.0
        self._writing = asyncio.Lock()

    # The gateway's own facts

    async def store_own(self, database: Database) -> None:
        """Call it after each check of the loss watch. A failure only delays the facts."""
        is_due = self._now() >= self._due_at or self._losses != self._watch.losses
        if is_due and not self._writing.locked():
            async with self._writing:
                try:
                    if await asyncio.to_thread(database.prepare_facts):
                        self._due_at = self._now() + PAUSE_S
                        await self._store_changes(database)
                except UnavailableError as error:
                    self._watch.note_failure(error)  # the next write or check reports it, if it concerns values too
                except FactsRefusedError as error:
                    self._warning = f"it cannot store the machines and gaps: {error}"
                    self._due_at = self._now() + REFUSED_PAUSE_S
        if self._warning and not self._watch.assurance["warning"]:
            self._watch.assurance["warning"] = self._warning

    async def _store_changes(self, database: Database) -> None:
        last, self._stored = self._stored, None
        has_lost_rows, self._losses = self._losses != self._watch.losses, self._watch.losses
        has_earlier = last is not None and not has_lost_rows and await asyncio.to_thread(database.has_facts, last)
        is_retry_due = bool(self._lacks_facts) and self._now() >= self._retry_at
        facts, of_lines = await self._ask(wants_everything=is_retry_due or not has_earlier)
        for connection in set(self._connections):
            for gateway, source in connection.take_new_sources():
                self._names_of(gateway).add_sources([source])
        complete = next((fact for fact in facts if isinstance(fact, Complete)), None)
        await self._store(database, OWN, facts, complete)
        for message in of_lines:
            await self._store_foreign(database, message)
        self._stored = complete
        for gateway in [gateway for gateway in self._names if gateway != OWN]:
            await self._store(database, gateway, [], self._released(gateway, complete.until if complete else 0))
        if self._watch.assurance["warning"] == self._warning:
            self._watch.assurance["warning"] = None
        self._warning = ""

    async def _ask(self, wants_everything: bool) -> tuple[list[Fact], list[FactMessage]]:
        if wants_everything:
            self._lacks_facts.clear()
            self._retry_at = self._now() + LINE_RETRY_S
            for names in self._names.values():
                names.forget_writes()
        facts: list[Fact] = []
        of_lines: list[FactMessage] = []
        while True:
            answer = await self._control.ask(
                commands.output_facts.call(
                    name=self._name, wants_everything=wants_everything, is_repairing=self._watch.is_repairing
                )
            )
            if answer["gateway"] == OWN:
                facts += unpack(answer["message"].encode())
            else:
                of_lines.append(self._read_foreign(answer))
            if not answer["has_more"]:
                return facts, of_lines
            wants_everything = False

    # Other gateways' facts

    def _read_foreign(self, answer: OutputFacts) -> FactMessage:
        try:
            return FactMessage(answer["gateway"], answer["arrived"], unpack(answer["message"].encode()))
        except ValueError:
            self._lacks_facts.add(answer["gateway"])
            return FactMessage(answer["gateway"], 0, [])

    async def _store_foreign(self, database: Database, message: FactMessage) -> None:
        """Store all but a ``Complete``. Raises UnavailableError. Facts that are refused must not hold up any others."""
        try:
            await self._store(database, message.gateway, message.facts, None)
        except FactsRefusedError:
            self._lacks_facts.add(message.gateway)
        is_beyond_limit = message.gateway not in self._names
        if not is_beyond_limit and message.gateway not in self._lacks_facts:
            self._hold_complete(message)

    def _hold_complete(self, message: FactMessage) -> None:
        for fact in message.facts:
            if isinstance(fact, Complete):
                held = self._held.setdefault(message.gateway, deque())
                if len(held) >= HELD_MAX:
                    held.pop()  # the oldest stay, since they are released first
                held.append((max(message.arrived, fact.until), fact))  # the line's clock may be ahead

    def _released(self, gateway: str, own_until: int) -> Complete | None:
        held = self._held.get(gateway, deque())
        released = [fact for arrived, fact in held if arrived < own_until]
        self._held[gateway] = deque(entry for entry in held if entry[0] >= own_until)
        return max(released, key=lambda fact: fact.as_of, default=None)

    # Both

    def _names_of(self, gateway: str) -> SourceNames:
        if len(self._names) > GATEWAYS_MAX:
            return self._names.get(gateway) or SourceNames()
        return self._names.setdefault(gateway, SourceNames())

    async def _store(self, database: Database, gateway: str, facts: list[Fact], complete: Complete | None) -> None:
        names = self._names_of(gateway)
        for fact in facts:
            if isinstance(fact, Machine):
                names.add_machine(fact)
        try:
            if not names.knows_stored:
                names.add_sources(await asyncio.to_thread(database.stored_sources, gateway))
                names.knows_stored = True
            sources, gaps = names.take_changes(), [fact for fact in facts if isinstance(fact, Gap)]
            sweep = next((fact for fact in facts if isinstance(fact, Sweep)), None)
            batches = [
                FactBatch(gateway, sources[start : start + ROWS_AT_ONCE], gaps[start : start + ROWS_AT_ONCE])
                for start in range(0, max(len(sources), len(gaps)), ROWS_AT_ONCE)
            ]
            if sweep is not None or complete is not None:
                last = batches.pop() if batches else FactBatch(gateway)
                batches.append(last._replace(sweep=sweep, complete=complete))
            for batch in batches:
                await asyncio.to_thread(database.write_facts, batch)
        except UnavailableError, FactsRefusedError:
            names.forget_writes()
            raise
