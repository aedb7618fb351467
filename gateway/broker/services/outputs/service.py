"""Run a process for each output, pass what it reports to the status, and keep what it expects of its database."""

import asyncio
import contextlib
import functools
from typing import Final, final

from gateway.broker.features.dead_letter_port import DeadLetterPort
from gateway.broker.features.outcome_port import OutcomePort
from gateway.broker.features.state_port import StatePort
from gateway.broker.services.base import Context, Request, await_commit
from gateway.broker.services.outputs.databases import Databases
from gateway.broker.services.outputs.job import COMMAND, OutputJob, missing_library
from gateway.broker.services.outputs.record import ROW_PREFIX, OutputRecord, unpack_record
from gateway.broker.services.outputs.repair import Repair
from gateway.broker.services.supervisor import Child, Supervisor
from gateway.common.base.destinations import output_name
from gateway.common.base.output_notes import LogPosition
from gateway.common.settings.groups.output import OutputRow
from gateway.common.settings.table import Settings, queues_qos0
from gateway.common.status.failures import OWN_PROCESS
from gateway.common.status.outputs import (
    CONNECTED,
    FAILING,
    PAUSED,
    STARTING,
    LastRun,
    OutputStatus,
    Writing,
    table_file,
)
from gateway.common.system.child_process import ChildProcess

_STARTING: Final[Writing] = {"state": STARTING, "error": None, "values": 0}
_PAUSED: Final[Writing] = {"state": PAUSED, "error": None, "values": 0}
_HELD: Final[Writing] = {"state": FAILING, "error": "the gateway is in safe mode or cannot write", "values": 0}


@final
class _Output(Child[OutputRow]):
    writing = _STARTING
    examined: frozenset[str] = frozenset()  # the former outputs that its process has looked for

    def is_starting(self) -> bool:
        return self.writing["state"] == STARTING

    def is_down(self) -> bool:
        return self.writing["state"] == FAILING


@final
class Outputs(Supervisor[OutputRow, _Output]):
    noun = "output"
    _saved_tie_row = 0

    def __init__(self, context: Context, settings: Settings) -> None:
        super().__init__(context, settings)
        self._repairs: dict[str, Repair] = {}  # by name
        self._stored_at: dict[str, int] = {}  # by name; monotonic ms
        self._saved = {key.removeprefix(ROW_PREFIX): data for key, data in context.take_rows(ROW_PREFIX).items()}
        self._databases = Databases(context)
        self._removed_at: dict[str, LogPosition] = {}  # by name: how far its queue was stored, until its process ends
        context.note_resent, context.note_current_values = self._note_resent, self._note_current_values
        context.has_predecessor = lambda queue: bool(self._repairs[output_name(queue)].reach.former_filters)

    def configure(self, settings: Settings) -> None:
        names = {row.name for row in settings.output}
        for row in settings.output:
            self._removed_at.pop(row.name, None)
            record = self._repairs[row.name].record if row.name in self._repairs else self._record_of(row)
            reach = self._databases.reach_of(row, record)
            if row.name not in self._repairs:
                save = functools.partial(self._save, row.name)
                self._repairs[row.name] = Repair(self.context, row.client_id, record, reach, save)
        for name in self._repairs.keys() - names - self._removed_at.keys():
            self._removed_at[name] = self._repairs[name].position()  # its queue is deleted next
        for name in () if self.context.held else self._saved.keys() - names - self._repairs.keys():
            self._forget_stopped(name)
        super().configure(settings)

    def _forget_stopped(self, name: str) -> None:
        """An output was removed while the gateway was stopped."""
        if (record := unpack_record(self._saved[name])) is not None:
            _number, offset, utc = record.expected.get("last", (0, 0, 0))
            self._databases.remove(name, record, LogPosition(offset, utc or self.context.utc()))
        self._save(name)

    def _note_resent(self, queue: str, arrived: int) -> None:
        if (repair := self._repairs.get(output_name(queue))) is not None and repair.reach.reach_back(arrived):
            self._databases.save()

    def _note_current_values(self, queue: str, arrivals: set[int]) -> None:
        if (repair := self._repairs.get(output_name(queue))) is not None:
            repair.note_current_values(arrivals)

    def _record_of(self, row: OutputRow) -> OutputRecord:
        record, recorder = unpack_record(self._saved.get(row.name, b"")), self.context.recorder
        if record is None:
            return OutputRecord(row.place, {"has_rows": table_file(self.settings.data_dir, row.name).exists()})
        if recorder is not None and recorder.follows_crash and not record.crashed_at:
            record.crashed_at, record.was_failing = recorder.previous_end or self.context.utc(), record.is_failing
        return record

    def _save(self, name: str) -> None:
        """Store an output's record if it has changed, or delete that of a removed output."""
        data = self._repairs[name].record.pack() if name in self._repairs else None
        if data != self._saved.pop(name, None) and not self.context.held:
            self.context.keep(ROW_PREFIX + name, data)
        if data is not None:
            self._saved[name] = data
        self._databases.save()

    async def finish(self) -> None:
        await super().finish()
        for name in list(self._removed_at):
            self.on_removed(name)
        for name in {*self._repairs, *self._saved}:
            self._save(name)

    def on_checked(self) -> None:
        for name, child in self.children.items():
            if not self._stopped:
                self._repairs[name].advance(child.row.auto_resend, child.writing["state"] == CONNECTED)

    def rows(self) -> list[OutputRow]:
        return [] if self.context.held else self.settings.output

    def start(self, row: OutputRow, old: _Output | None) -> _Output:
        context = self.context
        job = OutputJob(row, self.settings.data_dir, self.settings.control_socket)
        new = _Output(row, ChildProcess(f"output {row.name}", COMMAND, context.log, job.pickled()), context.turn.now())
        if old is not None and not old.row.paused:  # a pause is no failure, which would raise the alarm when it ends
            new.working = old.working
        if old is not None and old.row.place != row.place:
            context.send_current_values(row.client_id)
        if row.paused:
            self._take(new, _PAUSED)
        elif problem := missing_library(row):
            self.mark_down(new, problem)
        else:
            new.process.start()
        return new

    def on_removed(self, name: str) -> None:
        if any(row.name == name for row in self.settings.output):  # it is only held
            return
        if (repair := self._repairs.pop(name, None)) is not None:
            self._databases.remove(name, repair.record, self._removed_at.pop(name))
        self._stored_at.pop(name, None)
        self._save(name)
        with contextlib.suppress(OSError):
            table_file(self.settings.data_dir, name).unlink()

    def mark_down(self, child: _Output, error: str) -> None:
        values = child.writing["values"]
        self._take(child, {"state": FAILING, "error": error, "error_code": OWN_PROCESS, "values": values})

    def command(self, name: str, request: Request) -> object:
        """Answer an output's process. An empty request asks whether it may write what it has received."""
        child = self.reporter(request)
        if "writing" in request:
            self._take(child, request["writing"])
            return True
        repair = self._repairs[child.row.name]
        record = repair.record
        if "wants_last_run" in request:
            is_moved = record.place != child.row.place
            return LastRun(
                expected=record.expected,
                is_moved=is_moved,
                has_other_series=repair.reach.series != child.row.series_id,
                crashed_at=record.crashed_at,
                was_failing=record.was_failing,
            )
        if "wants_position" in request:
            offset, utc = repair.position()
            formers = self._databases.formers(without=child.examined)
            state = {"is_repairing": record.loss is not None, "has_messages": repair.has_messages()}
            return {"offset": offset, "utc": utc, "formers": formers, **state}
        if "examined" in request:
            child.examined |= {request["examined"]}
        if "expected" in request:
            return self._take_expected(child.row, repair, request)
        row = self.context.turn.router.port(OutcomePort).last_tie_row()
        return row == self._saved_tie_row or asyncio.create_task(self._save_ties(row))

    def _take_expected(self, row: OutputRow, repair: Repair, request: Request) -> asyncio.Task[bool] | bool:
        """A loss is on disk before the answer, since the process then overwrites the mark that shows it."""
        record = repair.record
        if "left_at" in request:
            move = self._databases.move(row, record, LogPosition(*request["left_at"]), request["former_ids"])
            record.expected, record.place = {}, row.place
            repair.move_to(*move, may_be_copy=request["may_be_copy"])
        record.expected |= request["expected"]
        record.assurance = request.get("assurance", record.assurance)
        if request.get("is_compared"):
            record.place, record.crashed_at = row.place, 0
            self._databases.confirm(row)
        if request.get("inherits") and (former := self._databases.inherit(row.name, request["examined"])) is not None:
            repair.catch_up(former, may_bypass_history=not queues_qos0(self.settings))
        if "lost_from" in request:
            repair.begin(*request["lost_from"], request["is_certain"], request.get("has_lost_all", False))
            if request["is_certain"]:
                self.context.send_current_values(row.client_id)
                if (recorder := self.context.recorder) is not None:
                    recorder.lost_rows.restored(row.client_id, request.get("back_at", 0))
        elif not request.get("must_save"):
            return True
        self._save(row.name)
        return asyncio.create_task(await_commit(self.context))

    async def _save_ties(self, row: int) -> bool:
        """A crash must not lose the ties of stored points: their messages would come again with others, as new rows.

        A "tie" is the nanoseconds that tell readings of one millisecond apart.
        """
        if await await_commit(self.context):
            self._saved_tie_row = row
        return True

    def _take(self, child: _Output, writing: Writing) -> None:
        log, name = self.context.log, child.process.name
        if writing["state"] == CONNECTED:
            if child.writing["state"] != CONNECTED:
                log.info(f"{name}: connected to {child.row.url}")
            child.working = self.context.turn.now()
        elif writing["error"] and writing["error"] != child.writing["error"]:
            log.noise(name, f"{name}: {writing['error']}", "warning")
        if writing["values"] > child.writing["values"]:
            self._stored_at[child.row.name] = self.context.turn.now()
        child.writing = writing
        if writing["state"] != STARTING:
            self._note_failing(child.row.name, writing["state"] != CONNECTED)

    def _note_failing(self, name: str, is_failing: bool) -> None:
        """A restore is most likely during an outage, so a crash of the gateway must then find the record on disk."""
        record = self._repairs[name].record
        if record.is_failing != is_failing:
            record.is_failing = is_failing
            self._save(name)

    def status(self) -> list[OutputStatus]:
        return [self._status_of(row) for row in self.settings.output]

    def _outage_start(self, row: OutputRow, state: str, failing_since: int, now: int) -> int:
        """An outage that has outlasted a restart of the gateway is as old as the oldest message that waits."""
        repair = self._repairs.get(row.name)
        was_failing = state != STARTING and not row.paused and repair is not None and repair.record.is_failing
        if not was_failing or row.name in self._stored_at:
            return failing_since
        session = self.context.turn.router.session(row.client_id, now)
        return failing_since if session is None else min(failing_since, now - session["oldest_ms"])

    def _status_of(self, row: OutputRow) -> OutputStatus:
        child, now = self.children.get(row.name), self.context.turn.now()
        writing = _STARTING
        if self.context.held:
            writing = _PAUSED if row.paused else _HELD
        if child is not None and child.row is row:
            writing = child.writing
        since = now if child is None else child.working
        is_up = writing["state"] == CONNECTED
        repair = self._repairs.get(row.name)
        loss = repair and repair.record.loss
        return {
            "name": row.name,
            "type": row.type,
            "url": row.url,
            "session": row.client_id,
            **writing,
            "pid": None if child is None else child.process.pid,
            "down_since": None if is_up else self.utc_of(self._outage_start(row, writing["state"], since, now)),
            "down_s": 0 if is_up else (now - since) // 1000,
            "dead_letters": self.context.turn.router.port(DeadLetterPort).count(row.client_id),
            "stored_at": self.utc_of(self._stored_at[row.name]) if row.name in self._stored_at else None,
            "auto_resend": row.auto_resend,
            "assurance": repair.record.assurance if repair else None,
            "repairing_since": loss.first if loss and loss.is_certain else None,
            "repaired": repair.notice() if repair else None,
            "awaits_clock": is_up and self.context.turn.router.port(StatePort).waits_for_clock(),
        }
