"""Keep a feed of facts for each destination, answer the processes of the outputs, and serve central gateways."""

import asyncio
from collections import deque
from collections.abc import Iterator
from typing import Final, final

from gateway.broker.features.line_port import LinePort
from gateway.broker.features.resend_port import ResendPort
from gateway.broker.machines.records import Records
from gateway.broker.net.control import CommandError
from gateway.broker.services.base import Context, Request, Service
from gateway.broker.services.facts.feed import Feed
from gateway.broker.services.facts.from_lines import FromLines, Told
from gateway.broker.services.facts.plant import machines_by_filter
from gateway.broker.services.facts.to_central import ToCentral
from gateway.common.base.destinations import output_id, uplink_id
from gateway.common.base.line_marks import RELAYED_BY
from gateway.common.control import commands
from gateway.common.control.results import OutputFacts, ToldByLine
from gateway.common.settings.groups.uplink import UplinkRow
from gateway.common.settings.table import Settings
from gateway.common.status.facts import Machine, pack
from gateway.common.status.line_gateways import SILENT
from gateway.common.status.outputs import OutputStatus

_NO_FACTS: Final[OutputFacts] = {"message": "[]", "has_more": False, "gateway": "", "arrived": 0}


@final
class Facts(Service):
    def __init__(self, context: Context, settings: Settings) -> None:
        super().__init__(context, settings)
        self._settings = settings
        self._feeds: dict[str, Feed] = {}  # by the client id of the queue
        self._unsent: dict[str, deque[Told]] = {}  # likewise; the rest of a long answer
        self._from_lines: dict[str, FromLines] = {}  # likewise, for an output
        self._to_central: dict[str, ToCentral] = {}  # likewise, for an uplink
        self._machines: dict[str, Machine] = {}
        self._records: Records | None = None  # from which those were taken
        context.send_facts = self._serve_uplink

    def configure(self, settings: Settings) -> None:
        self._settings, self._records = settings, None
        for writer in [
            writer for writer in self._feeds if not self.context.turn.router.port(ResendPort).has_queue(writer)
        ]:
            del self._feeds[writer]
            self._unsent.pop(writer, None)
            self._from_lines.pop(writer, None)
            if (sender := self._to_central.pop(writer, None)) is not None:
                sender.stop()

    def stop(self) -> None:
        for sender in self._to_central.values():
            sender.stop()

    def _serve_uplink(self, row: UplinkRow) -> None:
        writer = uplink_id(row.name)
        if writer not in self._to_central:
            self._to_central[writer] = ToCentral(self.context, self.feed(writer))
        self._to_central[writer].send_if_due(row)

    def feed(self, writer: str) -> Feed:
        if writer not in self._feeds:
            self._feeds[writer] = Feed(self.context, writer, lambda: self._settings, self._present_machines)
        return self._feeds[writer]

    async def _present_machines(self) -> dict[str, Machine]:
        """Return the same object for as long as nothing changes."""
        records = self.context.machine_records()
        if records is not self._records:
            found = await machines_by_filter(records, self._settings.decoded_prefix)
            self._records = records
            if found != self._machines:
                self._machines = found
        return self._machines

    def command(self, name: str, request: Request) -> asyncio.Task[OutputFacts] | Iterator[ToldByLine]:
        if name == commands.line_facts:
            return self._told_by_lines()
        if all(row.name != request.get("name") for row in self._settings.output):
            raise CommandError(f"{name}: there is no such output")
        return asyncio.create_task(self._next_message(request))

    def _told_by_lines(self) -> Iterator[ToldByLine]:
        port, now = self.context.turn.router.port(LinePort), self.context.utc()
        silent = [row for row in self.context.service_status("lines") or () if row["state"] == SILENT]
        left_at = {port.name_of(row["name"]): now - 1000 * (row["last_seen_s"] or row["silent_s"]) for row in silent}
        facts = port.facts()
        for name in sorted({*facts, *left_at}):
            yield {
                "name": name,
                "sources": [source for source, senders in port.series().by_source.items() if name in senders.lines],
                "silent_since": left_at.get(name.partition(RELAYED_BY)[0]),
                "messages": [told.decode(errors="replace") for told in facts[name].messages] if name in facts else [],
            }

    async def _next_message(self, request: Request) -> OutputFacts:
        writer = output_id(request["name"])
        feed, unsent = self.feed(writer), self._unsent.setdefault(writer, deque())
        from_lines = self._from_lines.setdefault(writer, FromLines())
        if request.get("wants_everything"):
            feed.restart()
            from_lines.restart()
            unsent.clear()
        if not unsent:
            try:
                unsent += (Told("", 0, message) for message in pack(await feed.changes(self._lost_since(request))))
                unsent += from_lines.changes(self.context.turn.router.port(LinePort).facts(), *feed.told_gaps())
            except Exception as error:  # the values must not wait for the facts
                self.context.log.defect("facts", error)
                feed.restart()
        if not unsent:
            return _NO_FACTS
        gateway, arrived, message = unsent.popleft()
        return {
            "message": message.decode(errors="replace"),
            "has_more": bool(unsent),
            "gateway": gateway,
            "arrived": arrived,
        }

    def _lost_since(self, request: Request) -> int | None:
        """Return from when an output's database lacks rows that a repair writes again; 0 = that is not known."""
        outputs: list[OutputStatus] = self.context.service_status("outputs")
        since = next((row.get("repairing_since") for row in outputs if row["name"] == request["name"]), None)
        return 0 if since is None and request.get("is_repairing") else since
