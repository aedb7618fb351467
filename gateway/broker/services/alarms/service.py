"""Report alarms and their recovery in the log, on a retained topic, through a webhook and to people."""

import asyncio
import functools
import json
import math
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final, NamedTuple, final

from gateway.broker.core.model.session import Session
from gateway.broker.features.bridge_port import BridgePort
from gateway.broker.features.conversion.port import ConversionPort
from gateway.broker.features.foreign_messages import ForeignPort
from gateway.broker.features.outcome_port import OutcomePort
from gateway.broker.features.source_port import SourcePort
from gateway.broker.machines.identity import Machines
from gateway.broker.machines.records import Records
from gateway.broker.machines.retired_topics import RetiredTopics
from gateway.broker.net.control import CommandError
from gateway.broker.services.alarms import collector_queues, faults, foreign_senders, value_marks
from gateway.broker.services.alarms.channels import Channels
from gateway.broker.services.alarms.checks import Observed
from gateway.broker.services.alarms.collectors import summary
from gateway.broker.services.alarms.conditions import Conditions
from gateway.broker.services.alarms.delivery import DeliveryWatch
from gateway.broker.services.alarms.notices import News, Notice, notices, refuses_content, shortened
from gateway.broker.services.alarms.roster import Roster
from gateway.broker.services.alarms.survey import Survey, run_process
from gateway.broker.services.alarms.values import ValueWatch
from gateway.broker.services.base import Context, Request, Service
from gateway.broker.services.machine_watch import source_commands
from gateway.broker.services.machine_watch.added_sources import AddedSources
from gateway.broker.services.machine_watch.pauses import Pauses
from gateway.broker.services.machine_watch.sources import SourceWatch, without_inputs_off
from gateway.broker.services.nodes.birthless import still_owes_births
from gateway.common.base.backoff import backoff
from gateway.common.base.destinations import output_name
from gateway.common.control import commands
from gateway.common.problems import catalogue
from gateway.common.problems.lines import Machine
from gateway.common.problems.problem import Found, Key
from gateway.common.settings.table import Settings
from gateway.common.status.alarms import AlarmRow, AlarmsStatus, WebhookStatus
from gateway.common.status.broker import Status
from gateway.common.status.health import HealthFacts
from gateway.common.util.events import wait_at_most
from gateway.common.util.files import replace
from gateway.common.util.log import Log
from gateway.common.util.threads import in_thread
lazy from gateway.broker.services.alarms.webhook import Webhook

FILE: Final = "alarms.json"  # in the data folder; written only when its content has changed
CHECK_S: Final = 5.0
STEPS: Final = 5  # the declared sources' silence is checked so many times as often
PAUSE_S: Final = 0.005  # for traffic, between the parts of a check
RETRY_S, RETRY_S_MAX = 2.0, 60.0
# After a restart, these last until the first periodic check.
DELIVERY_ALARMS: Final = (
    catalogue.COLLECTOR_STALLED.alarm,
    catalogue.COLLECTOR_BEHIND.alarm,
    catalogue.MESSAGES_WAITING.alarm,
    catalogue.DEAD_LETTERS.alarm,
)
MARKS_SAVE_MS: Final = 3_600_000  # between two writes that only new topics cause
PENDING_MAX: Final = 200  # notices that wait for the webhook
PENDING_BYTES_MAX: Final = 8 * 2**20  # of those, since each may list thousands of alarms


@final
class Alarms(Service):
    """The alarm service, which runs on the event loop. The state file, the webhook and the survey each have their own
    task, since any may hang.
    """

    def __init__(self, context: Context, settings: Settings) -> None:
        super().__init__(context, settings)
        turn, log = context.turn, context.log
        self._turn, self._log, self._settings = turn, log, settings
        self._path = settings.data_dir / FILE
        active, dropped, self._pending, marks, changes, waiting = _read(self._path, log)
        # Without a file, count from now on: the first check may come after the first drops.
        self._is_unsaved = dropped is None
        if context.drops_of_backup is not None:  # the file's counts are those of the replaced store
            dropped, self._is_unsaved = context.drops_of_backup, True
        self._conditions = Conditions(active, turn.router.drops(0) if dropped is None else dropped, turn.now())
        context.problems = lambda: list(self._conditions.problems())
        self._delivery = DeliveryWatch(turn.router.drops, turn.router.all_sessions())
        self._roster = Roster()
        self._declared = settings.machines
        self._pauses, self._labels = Pauses(self._declared), self._declared.labels()
        self._common_names: dict[str, str] = {}  # of the machines, by their other names
        self._parts: Iterator[None] = iter(())  # the rest of a check
        self._checking = asyncio.Lock()
        self._of_delivery = [found for key, found in active.items() if key.alarm in DELIVERY_ALARMS]
        self._sources = context.recorder and SourceWatch(context.recorder, settings, turn.now())
        self._added = (
            context.recorder and self._sources and AddedSources(context, context.recorder, self._sources.takers)
        )
        context.retired_topics = lambda: RetiredTopics(self._added.known.values() if self._added else [])
        context.machine_records = lambda: self._added.records() if self._added else Records(self._settings.machines, {})
        conversion, bridge = turn.router.port(ConversionPort), turn.router.port(BridgePort)
        samples, watch = conversion.value_samples, conversion.watch
        self._values = ValueWatch(
            samples,
            bridge,
            settings,
            active,
            turn.now(),
            marks,
            changes,
            self._machines,
            lambda: watch.questions,
            lambda: watch.wrong_clocks,
        )
        self._saved_at = self._started_at = turn.now()
        self._survey, self._survey_due = Survey(active, turn.now()), asyncio.Event()
        if context.recorder is not None:
            context.recorder.on_operator_change = lambda: self._survey.hasten(turn.now())
        self._stopped = False
        self._error = ""  # why the last webhook call failed
        self._undelivered = 0  # notices dropped from a full queue
        self._changed, self._due = asyncio.Event(), asyncio.Event()  # wake ``_save`` and ``_deliver``
        self._tasks: list[asyncio.Task[None]] = []
        self._saving = False
        self._webhook: Webhook | None = None
        self._channels = Channels(log, lambda: list(self._conditions.active.values()), self._changed.set, self._plant)
        self._channels.restore(waiting)

    def configure(self, settings: Settings) -> None:
        """Read the webhook's files again, and retry a pending notice."""
        self._finish_check()
        self._listen()
        self._settings, self._declared = settings, settings.machines
        self._pauses, self._labels = Pauses(self._declared), self._declared.labels()
        self._roster.configure([(rule.name, rule.client_id) for rule in settings.all_collectors])
        if self._sources is not None:
            self._sources.configure(settings, self._turn.now())
        if self._added is not None:
            self._added.configure(settings)
        self._values.configure(settings)
        self._channels.configure(settings)
        self._update_roster(False)
        self._visit_sessions()  # all of them at a start, when that holds up no traffic
        self._survey.hasten(self._turn.now())
        works = (self._watch, self._run_surveys, self._deliver, self._save)
        self._tasks = self._tasks or [asyncio.create_task(work()) for work in works]
        self._due.set()

    def stop(self) -> None:
        self._stopped = True  # the shutdown must raise no alarm
        for task in self._tasks[:2]:  # the checks and the surveys
            task.cancel()
        if self._values.has_unsaved_marks:
            self._changed.set()
        if self._added is not None:
            self._listen()
            self._added.save(math.inf)

    def _nodes_still_without_birth(self, now: int) -> list[Found]:
        bridge = self._turn.router.port(BridgePort)
        named = [alarm for alarm in self._conditions.active.values() if alarm.problem is catalogue.NODE_WITHOUT_BIRTH]
        return [alarm for alarm in named if still_owes_births(bridge.node(alarm.subject), now - self._started_at)]

    def _machines(self) -> Machines:
        return self._added.machines() if self._added else Machines(self._settings.expected_sources, {})

    def _plant(self) -> list[Machine]:
        """Return all machines, with people's names and their groups."""
        records, now = self._added.records().all if self._added else [], self.context.utc()
        return [
            Machine(
                record.name,
                record.title,
                record.group,
                frozenset(record.names()),
                is_paused=record.rule is not None and now < record.rule.paused_until,
            )
            for record in records
        ]

    def _listen(self) -> None:
        for _ in self._added.listen() if self._added else ():
            pass

    async def finish(self) -> None:
        """Wait briefly for a pending write of the alarm state, so that no notification is repeated after a restart."""
        for _ in range(20):
            if self._changed.is_set() or self._saving:
                await asyncio.sleep(0.05)
        self._channels.stop()
        for task in self._tasks:
            task.cancel()

    def status(self) -> AlarmsStatus:
        status: AlarmsStatus = {"active": self._active(), "webhook": self._webhook_status()}
        if channels := self._channels.status():
            status["channels"] = channels
        return status

    def _webhook_status(self) -> WebhookStatus | None:
        if not self._has_webhook():
            return None
        return {"pending": len(self._pending), "dropped": self._undelivered, "error": self._error or None}

    def command(self, name: str, request: Request) -> Any:
        if name.startswith("source_"):
            if self._added is None:
                raise CommandError("the sources are not recorded: forebay status shows why")
            self._finish_check()
            return source_commands.answer(name, request, self.context, self._added, self._problems)
        if name == commands.health:
            return asyncio.create_task(self._health())
        if name == commands.device_question:
            question = self._values.open_question(topic := str(request.get("topic", "")))
            if question is not None and request.get("keep_split"):
                self._values.keep_split(topic)
                self._changed.set()
            return question
        if name == commands.clock_error:
            return self._values.clock_error(source_commands.texts(request, "filters"))
        if name == commands.alarms:
            return self.status()
        if name == commands.surveyed:
            self._take_survey(request)
        else:
            self._tell([News(Key("test", ""), "test", "this is a test notice")])
        return None

    async def _health(self) -> HealthFacts:
        if not self._stopped:
            await self._check_in_steps(periodic=False)
        return self.health_facts()

    def health_facts(self) -> HealthFacts:
        """Return the result of the last check."""
        return {
            "alarms": [found.as_row() for found in self._conditions.problems() if not found.problem.surveyed],
            "source_names": self._conditions.source_names,
        }

    def _take_survey(self, request: Request) -> None:
        """Keep the problems for the next check."""
        try:
            known = [catalogue.from_row(row) for row in request["problems"]]
        except KeyError, TypeError, ValueError, AttributeError:
            raise CommandError("surveyed: expected a list of problems") from None
        problems = [found for found in known if found is not None and found.problem.surveyed]
        self._survey.take(problems, self._conditions.active, self._turn.now())

    async def _run_surveys(self) -> None:
        while True:
            await self._survey_due.wait()
            if error := await run_process(self._settings):
                self._log.noise("survey", f"the health survey has failed: {error}")
                self._survey.failed(error, self._turn.now())
            elif not self._stopped:
                await self._check_in_steps(periodic=False)
            self._survey_due.clear()

    def _has_webhook(self) -> bool:
        settings = self._settings
        return bool(settings.alarms_webhook or settings.alarms_webhook_file)

    def _active(self) -> list[AlarmRow]:
        active = self._conditions.active
        rows: list[AlarmRow] = [
            {"alarm": key.alarm, "subject": key.subject, "text": found.text} for key, found in active.items()
        ]
        for row, found in zip(rows, active.values(), strict=True):
            if found.problem.source_state:
                row["common_name"] = self._common_names.get(row["subject"], row["subject"])
        return rows

    def _problems(self) -> list[AlarmRow]:
        return [found.as_row() for found in self._conditions.problems()]

    async def _watch(self) -> None:
        loop = asyncio.get_running_loop()
        check_at = loop.time() + CHECK_S
        while True:
            await asyncio.sleep(min(CHECK_S / STEPS, check_at - loop.time()))
            if self._survey.is_due(self._turn.now()):
                self._survey_due.set()
            if loop.time() >= check_at:
                check_at = loop.time() + CHECK_S
                await self._check_in_steps(periodic=True)
            elif self._sources is not None and self._sources.has_news(self._turn.now()):
                await self._check_in_steps(periodic=False)
            else:
                self._read_samples()

    def _read_samples(self) -> None:
        try:
            self._values.advance(self._turn.now())
        except Exception as error:  # one fault must not end all alarms
            self._log.defect("alarms", error)

    async def _check_in_steps(self, periodic: bool) -> None:
        async with self._checking:
            self._parts = self._safely(self._check_in_parts(periodic))
            for _ in self._parts:
                await asyncio.sleep(PAUSE_S)

    def _safely(self, parts: Iterator[None]) -> Iterator[None]:
        try:
            yield from parts
        except Exception as error:  # one fault must not end all alarms
            self._log.defect("alarms", error)

    def _finish_check(self) -> None:
        """Complete a paused check, before anything changes what it works with."""
        for _ in self._parts:
            pass

    def check(self, periodic: bool = True) -> None:
        """Update the alarms. Those of the delivery compare samples, which only a ``periodic`` check takes."""
        self._finish_check()
        for _ in self._check_in_parts(periodic):
            pass

    def _check_in_parts(self, periodic: bool) -> Iterator[None]:
        """Gather the problems from all watches, update the alarms, and send the notices. Traffic may pass at each
        yield.
        """
        now, settings = self._turn.now(), self._settings
        if self._is_unsaved or (self._values.has_unsaved_marks and now - self._saved_at >= MARKS_SAVE_MS):
            self._is_unsaved = False
            self._changed.set()
        self._update_roster(periodic)
        yield
        sessions, own = self._visit_sessions(), self._roster.by_collector
        collectors = {name: [summary(session) for session in found] for name, found in own.items()}
        recorder, outcomes = self.context.recorder, self._turn.router.port(OutcomePort)
        yield
        if periodic:
            ignored = self._left_out()
            cleaned = {name: n for name, n in outcomes.take_cleaned().items() if name not in ignored}
            failing = self._failing_outputs()  # their queues grow for a known cause, and not because they are slow
            judged = [
                session
                for session in sessions
                if not outcomes.is_of_device(session) and output_name(session.client_id) not in failing
            ]
            self._of_delivery = self._delivery.check(settings, judged, own, self._conditions.active, now, cleaned)
            yield
        found = [*self._of_delivery, *faults.of_webhook(self._webhook_status()), *self._survey.found(now)]
        found += faults.of_channels(self._channels.status())
        found += self._nodes_still_without_birth(now)
        found += foreign_senders.refused(self._turn.router.port(ForeignPort).senders())
        found += collector_queues.undrained(settings.collector, own, self._left_out())
        found += collector_queues.replaced(self._turn.router.port(SourcePort).take_replacements())
        if self._added is not None:
            yield from self._added.listen()
            self._pauses.learn(self._added.known, self.context.utc())
            self._pauses.learn_clients(self._added.machines, self.context.utc())
            yield from self._added.judge(self._pauses)
            found += foreign_senders.passed_on(self._added.owners.visits(self.context.utc()), self._added.records)
        if recorder is not None:
            self._pauses.record(recorder, self.context.utc())
        if self._sources is not None:
            yield from self._sources.prepare(now)
            yield
            found += self._sources.check(now, self._added, self._pauses)
            yield
        self._read_samples()
        yield
        found += self._values.found(now)
        yield
        dropped = recorder and recorder.take_dropped_range()
        backlogs = {
            name for name, its_sessions in own.items() if any(session.backlog_length() for session in its_sessions)
        }
        status = without_inputs_off(self.context.broker_status(), self._declared, self.context.utc)
        is_paused = functools.partial(self._pauses.silences, now=self.context.utc())
        life_years, is_expected = settings.store_accepted_life_years, functools.partial(self._is_expected, status)
        seen = Observed(status, collectors, dropped, backlogs, found, life_years, is_paused, is_expected)
        yield
        self._conditions.source_names = self._source_names(found)
        news = [
            News(key, "alarm", text, self._conditions.active[key])
            if is_active
            else News(key, "recovered", text, ended=ended, ending=ending)
            for key, is_active, text, ended, ending in self._conditions.update(seen, settings, now)
        ]
        if news:
            self._tell(news)

    def _source_names(self, found: list[Found]) -> dict[str, str]:
        """The records of all machines are made only while a machine has a problem."""
        is_needed = any(one.problem.source_state for one in (*found, *self._conditions.active.values()))
        self._common_names = self._added.names(is_needed) if self._added else {}
        return self._common_names | self._labels

    def _failing_outputs(self) -> set[str]:
        """Return the names of the outputs that could not write at the last check."""
        return {found.subject for found in self._conditions.problems() if found.problem is catalogue.OUTPUT_FAILING}

    def _is_expected(self, status: Status, alarm: Found) -> bool:
        if alarm.problem is catalogue.LINE_SILENT:
            return any(line["name"] == alarm.subject for line in status.get("lines", ()))
        if alarm.problem is catalogue.SOURCE_SILENT:
            machine = self._declared.of_source(alarm.subject)
            return machine is not None and bool(machine.source.silence)
        return any(row["name"] == alarm.fields.get("name") for row in status["inputs"])

    def _left_out(self) -> set[str]:
        return set() if self.context.recorder is None else self.context.recorder.left_out()

    def _update_roster(self, is_periodic: bool) -> None:
        """Note which sessions have come and gone."""
        self._roster.update(self._turn.router.all_sessions(), is_periodic)
        self._delivery.forget(self._roster.ended)

    def _visit_sessions(self) -> list[Session]:
        """Note what the sessions of the roster take. Return those that a check looks at."""
        roster, ignored = self._roster, self._left_out()
        sessions = [session for session in roster.watched if session.client_id not in ignored]
        if self._sources is not None:
            gone = [*roster.ended, *(session.sid for session in roster.watched if session.client_id in ignored)]
            self._sources.takers.update(self._settings, sessions, gone)
            declared = list(filter(self._turn.router.port(SourcePort).is_declared, sessions))
            self._sources.takers.update_declared(self._settings, declared)
        return sessions

    def _tell(self, changes: list[News]) -> None:
        for news in changes:
            (self._log.warning if news.state == "alarm" else self._log.info)(f"{news.state}: {news.text}")
        for notice in notices(changes, self._active()):
            if topic := self._settings.alarms_topic:
                self._turn.router.publish_own(topic, notice.document, self._turn.now())
                self._turn.touch()
            if self._has_webhook():
                self._queue(notice)
        self._channels.tell(changes)
        self._changed.set()

    def _queue(self, notice: Notice) -> None:
        room = PENDING_BYTES_MAX - len(notice.document) - sum(len(pending.document) for pending in self._pending)
        while self._pending and (len(self._pending) >= PENDING_MAX or room < 0):
            oldest = self._pending.pop(0)
            room += len(oldest.document)
            self._undelivered += 1
            self._log.noise("webhook", f"the webhook misses the notice: {oldest.text}")
        self._pending.append(notice)
        self._due.set()

    async def _deliver(self) -> None:
        """Post the notices in order, retrying each until it is accepted.

        One whose content is refused is given up once a later one has been accepted. Between notices, preload the
        webhook's files.
        """
        failures = 0
        refused: list[Notice] = []
        while True:
            self._due.clear()
            refused = [notice for notice in self._pending if notice in refused]
            untried = [notice for notice in self._pending if notice not in refused]
            notice = next(iter(untried or refused), None)
            await self._attempt(notice)
            if untried and refuses_content(self._error):
                refused.append(untried[0])
                if len(untried) > 1:
                    continue
            if self._error:
                await wait_at_most(self._due, backoff(RETRY_S, RETRY_S_MAX, failures))
                failures += 1
                continue
            failures = 0
            if notice:
                self._note_accepted(notice)
                refused = []
            else:
                await self._due.wait()

    def _note_accepted(self, notice: Notice) -> None:
        if notice in self._pending:  # a full queue may have dropped it meanwhile
            position = self._pending.index(notice)
            for refused in self._pending[:position]:
                self._undelivered += 1
                self._log.noise("webhook", f"the webhook has refused the notice: {refused.text}")
            del self._pending[: position + 1]
        self._changed.set()

    async def _attempt(self, notice: Notice | None) -> None:
        """Post the notification, or preload the webhook's files if there is no notification. Record the result."""
        settings, error = self._settings, ""
        if self._has_webhook() and (notice or settings.alarms_webhook_file or settings.alarms_webhook_ca):
            try:
                error = await in_thread(lambda: self._call_webhook(settings, notice))
            except Exception as fault:  # out of threads or descriptors: delivery must resume afterwards
                error = f"{type(fault).__name__}: {fault}"
        if error and error != self._error:
            self._log.warning(f"the alarm webhook fails, and is retried: {error}")
        elif self._error and not error and self._has_webhook():
            self._log.info("the alarm webhook works again")
        self._error = error

    def _call_webhook(self, settings: Settings, notice: Notice | None) -> str:
        self._webhook = self._webhook or Webhook()
        if notice is None:
            return self._webhook.preload(settings)
        error = self._webhook.post(settings, notice.document)
        if refuses_content(error) and (short := shortened(notice.document)) != notice.document:
            return self._webhook.post(settings, short)
        return error

    async def _save(self) -> None:
        while True:
            await self._changed.wait()
            self._changed.clear()
            active = [found.as_row() for found in self._conditions.active.values()]
            values = {
                "marks": self._values.marks_to_save(),
                "changes": self._values.changes_to_save(),
                "channels": self._channels.to_save(),
            }
            self._saved_at = self._turn.now()
            state = json.dumps({"active": active, "dropped": self._conditions.drops.counts, **values}).encode()
            pending = b", ".join(pending.document for pending in self._pending)
            data, self._saving = b'%s, "pending": [%s]}' % (state.removesuffix(b"}"), pending), True
            try:
                await in_thread(functools.partial(replace, self._path, data))
            except (OSError, RuntimeError) as error:  # the latter if no thread can be started
                self._log.noise("alarms", f"{self._path}: cannot be written: {getattr(error, 'strerror', error)}")
            self._saving = False


class _LastRun(NamedTuple):
    active: dict[Key, Found]
    dropped: dict[str, int] | None  # the known counts of dropped messages
    pending: list[Notice]
    marks: set[int]  # see value_marks
    changes: list[tuple[int, int]]  # see ValueWatch.changes_to_save
    channels: object  # see Channels.to_save


def _read(path: Path, log: Log) -> _LastRun:
    try:
        state = json.loads(path.read_bytes())
        active = {found.key: found for found in map(catalogue.from_row, state["active"]) if found is not None}
        dropped = state["dropped"] and {str(reason): int(count) for reason, count in state["dropped"].items()}
        pending = [Notice(str(notice["text"]), json.dumps(notice).encode()) for notice in state["pending"]]
        marks = value_marks.decode(state.get("marks", ""))
        changes = [(int(mark), int(utc)) for mark, utc in state.get("changes", ())]
    except FileNotFoundError:
        return _LastRun({}, None, [], set(), [], {})
    except (OSError, ValueError, TypeError, KeyError, AttributeError) as error:
        log.warning(f"{path}: cannot be read, so active alarms are raised again: {error}")
        return _LastRun({}, None, [], set(), [], {})
    return _LastRun(active, dropped, pending, marks, changes, state.get("channels", {}))
