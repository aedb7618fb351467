"""Notice when a declared destination lacks the current values of its topics, and have them sent.

Many machines send only what changes, so a steady tag would otherwise never reach a database that is added later. A
destination lacks these values when it is new, takes further topics, gets another address, or has lost its rows.

``current_values`` copies retained messages and the values of Sparkplug nodes, and is imported only when it is needed.
Inputs read their values again, and admitted lines send theirs, since this gateway keeps one message for each topic.
"""

import asyncio
import json
from typing import Final, final

from gateway.broker.features.line_port import LinePort
from gateway.broker.features.resend_port import ResendPort
from gateway.broker.services.base import Context, Service
from gateway.broker.services.resend.intake import Intake
from gateway.common.base.destinations import is_replay
from gateway.common.settings.groups.output import OutputRow
from gateway.common.settings.table import Settings
lazy from gateway.broker.services.resend.current_values import CurrentValues

KEY: Final = "intakes"  # in the state table
_NOTHING: Final = Intake([], "")


@final
class NewDestinations(Service):
    """Its tables are by the sid of a queue, which a rename keeps."""

    def __init__(self, context: Context, settings: Settings) -> None:
        super().__init__(context, settings)
        self._port = context.turn.router.port(ResendPort)
        self._saved = context.take_rows(KEY).get(KEY)
        self._served = _unpack(self._saved)  # what each queue has got the current values of
        self._intakes: dict[int, Intake] = {}  # what each queue takes
        self._tasks: dict[int, asyncio.Task[None]] = {}
        self._outputs: dict[str, OutputRow] = {}  # by client id
        context.send_current_values = self._begin_again

    def configure(self, settings: Settings) -> None:
        if self.context.held:
            return
        self._outputs = {row.client_id: row for row in settings.output}
        before, self._intakes = self._intakes, {}
        for queue in self._port.declared_queues():
            if is_replay(queue):  # a replay starts each node with its births
                continue
            sid, output = self._port.sid_of(queue), self._outputs.get(queue)
            intake = self._intakes[sid] = Intake(self._port.filters([queue]), "" if output is None else output.place)
            if sid not in self._served:
                # A restored queue without a stored intake counts as served with its present one.
                is_inherited = not before and self._port.is_restored(queue)
                self._served[sid] = intake if is_inherited else _NOTHING
            if sid in before and before[sid].place != intake.place:
                # The output's old process would store the copies in the old place. Its successor's start asks for them.
                self._cancel(sid)
                self._served[sid] = _NOTHING
            elif intake != before.get(sid, self._served[sid]):
                self._send(queue, sid)
        for sid in self._served.keys() - self._intakes.keys():
            self._cancel(sid)
            del self._served[sid]
        self._save()

    def _begin_again(self, queue: str) -> None:
        """Serve a destination that has none of its rows. Inputs notice only a new subscription by themselves."""
        sid = self._port.sid_of(queue)
        if sid not in self._intakes:
            return
        if self.context.recorder is not None:
            for filter in self._intakes[sid].filters:
                self.context.recorder.on_subscribed(filter)
        self._served[sid] = _NOTHING
        self._save()
        self._send(queue, sid)

    def _send(self, queue: str, sid: int) -> None:
        self._cancel(sid)
        intake = self._intakes[sid]
        if self._port.receiver_of([queue]):
            self.context.turn.router.port(LinePort).ask_for_current_values(self.context.turn.now())
            self.context.turn.touch()
        if not self._port.has_current_values():
            self._served[sid] = intake
            self._save()
            self.context.note_current_values(queue, set())
            return
        values = CurrentValues(self.context, queue, intake.new_since(self._served[sid]), self._outputs.get(queue))

        async def send() -> None:
            await values.send()
            del self._tasks[sid]
            self._served[sid] = intake
            self._save()

        self._tasks[sid] = asyncio.get_running_loop().create_task(send())

    def _cancel(self, sid: int) -> None:
        if sid in self._tasks:
            self._tasks.pop(sid).cancel()

    def _save(self) -> None:
        data = json.dumps(self._served).encode() if self._served else None
        if data != self._saved:
            self._saved = data
            self.context.keep(KEY, data)
            self.context.turn.touch()

    def stop(self) -> None:
        """The next start serves the destinations again whose values were still being sent."""
        for sid in list(self._tasks):
            self._cancel(sid)


def _unpack(data: bytes | None) -> dict[int, Intake]:
    try:
        return {int(sid): Intake(*intake) for sid, intake in json.loads(data or b"{}").items()}
    except ValueError, TypeError, AttributeError:  # a damaged row
        return {}
