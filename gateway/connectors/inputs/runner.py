"""Keep one PLC connected, report the state to the broker, and answer tests over the same connection."""

import asyncio
import contextlib
import importlib
import weakref
from collections.abc import Sequence
from itertools import islice
from pathlib import Path
from types import ModuleType
from typing import Any, Final, final

from gateway.broker.net.control import ControlProtocol, ControlServer
from gateway.broker.services.inputs.job import socket_of
from gateway.broker_access.control_stream import BrokerLostError
from gateway.common.base.backoff import backoff
from gateway.common.messages import Message
from gateway.common.settings.groups.input import InputRow
from gateway.common.settings.plc.poll_buffer import buffer_bytes
from gateway.common.settings.plc.tag_choice import Choice
from gateway.common.status.inputs import (
    BLOCKED,
    CONNECTED,
    DISCONNECTED,
    FAILED_SHOWN,
    FOLDER,
    STARTING,
    Probe,
    Progress,
    TagValue,
)
from gateway.common.system.clock import boottime_ms
from gateway.common.util.events import wait_at_most
from gateway.common.util.files import make_folder
from gateway.common.util.times import utc_ms
from gateway.connectors.inputs.broker_link import BrokerLink, payload_of
from gateway.connectors.inputs.conditioning import ConditioningSink, Scaler
from gateway.connectors.inputs.model import Device, InputError, Sample, UntrustedError
from gateway.connectors.inputs.poll_buffer import PollBuffer
from gateway.connectors.inputs.repeats import RepeatingSink

REPORT_S: Final = 1.0  # the longest interval between two reports to the broker
BLOCKED_S: Final = 10.0  # of waiting for the broker, after which an OPC UA input reports that it is blocked
STOP_WAIT_S: Final = 3.0  # for the broker's signal, after the connection to it has ended
HAND_OVER_S: Final = 1.0  # of the time in which a process must end
LAST_REPORT_S: Final = 0.5
CANCEL_AGAIN_S: Final = 0.5
RETRY_S, RETRY_S_MAX = 0.5, 10.0
QUICK_RETRIES: Final = 30  # without backoff, after a PLC was lost, since its session and queues may last only seconds
_TEXT_CHARS_MAX: Final = 600  # keeps a report within the control socket's limit


def import_reader(name: str) -> ModuleType:
    return importlib.import_module(f"gateway.connectors.inputs.{name}")


def device_of(row: InputRow, data_dir: Path, resumes: bool, since: int = 0) -> Device:
    """Create the device, and import only the library that it needs.

    With ``resumes``, it continues from its saved state. ``since`` is when the input last worked, in UTC ms, or 0.
    """
    reader = import_reader(row.address.protocol.reader)
    device: Device = reader.open_device(row, data_dir, resumes, since)
    return device


def _failure(error: InputError) -> Probe:
    if isinstance(error, UntrustedError):
        return {"error": str(error), "untrusted": error.fingerprint}
    text = str(error)
    if isinstance(text, Message):
        return {"error": text, "form_error": text.in_form(lambda key: key.replace("_", " "), with_lead=True)}
    return {"error": text}


async def _answer(row: InputRow, device: Device, node: str | None, recursive: bool, match: Sequence[str]) -> Probe:
    """Browse a node, or without one read the tags."""
    try:
        if node is not None:
            return {"error": None, "nodes": await device.browse(node, recursive, Choice(match))}
        samples, poll = await device.test()
    except InputError as error:
        return _failure(error)
    values = [
        TagValue(
            name=sample.name,
            address=tag.address,
            read_as=place,
            value=sample.value,
            unit=sample.unit,
            quality=sample.quality,
            time=sample.time,
            error=sample.error,
        )
        for tag, place, sample in zip(row.tags, row.places(), Scaler(row).scaled(samples), strict=True)
    ]
    if poll is None:
        return {"error": None, "values": values}
    return {"error": None, "values": values, "poll": poll}


async def probe(row: InputRow, data_dir: Path, node: str | None, recursive: bool, match: Sequence[str] = ()) -> Probe:
    """Test or browse an input that is not running."""
    device = device_of(row, data_dir, False)
    try:
        await device.connect()
        return await _answer(row, device, node, recursive, match)
    except InputError as error:
        return _failure(error)
    finally:
        await device.disconnect(True)


@final
class Runner:
    """Runs one input: its ``Device`` reads the PLC, and its ``BrokerLink`` publishes the values and the reports.

    It also serves a control socket of its own, on which commands and the web UI test or browse the PLC.
    """

    def __init__(self, row: InputRow, data_dir: Path, since: int, clock_unset_until: int = 0) -> None:
        self._is_removed = False  # the input was deleted, so its session at the PLC is closed too
        self._row, self._data_dir = row, data_dir
        self._device = device_of(row, data_dir, True, since)
        self._link = BrokerLink(row, clock_unset_until)
        self._buffer: PollBuffer | None = None  # an OPC UA server keeps its values until the broker has them
        if row.address.protocol.is_polled:
            bytes_max = buffer_bytes(row.polls_per_s, row.values_per_s)
            self._buffer = PollBuffer(self._link, bytes_max, self._publish_all_tags)
        last_sink = self._buffer or self._link
        self._repeats = None if row.repeat is None else RepeatingSink(last_sink, row.repeat)
        self._sink = ConditioningSink(row, self._repeats or last_sink)
        self._answered = asyncio.Event()  # the PLC has just answered
        self._state = STARTING
        self._error: InputError | None = None
        self._failures = 0  # in a row
        self._has_worked = False
        self._is_outage_filled = False  # the one before this connection
        self._changed = asyncio.Event()  # set, and replaced, whenever a state is entered
        self._retry = asyncio.Event()  # ends the pause before the next attempt to connect
        self._stopped = asyncio.Event()
        self._tasks: weakref.WeakSet[asyncio.Task[Any]] = weakref.WeakSet()  # that must end before the input has

    def stop(self, is_removed: bool) -> None:
        self._is_removed |= is_removed
        self._stopped.set()

    async def run(self, control_socket: Path) -> None:
        """Run until stopped. Raises BrokerLostError, perhaps in a group."""
        work, stopped = asyncio.create_task(self._work(control_socket)), asyncio.create_task(self._stopped.wait())
        await asyncio.wait([work, stopped], return_when=asyncio.FIRST_COMPLETED)
        # The broker disconnects a removed input before it stops it, and only then may the PLC's session be closed.
        await asyncio.wait([stopped], timeout=STOP_WAIT_S)
        self._tasks.update([work, stopped])
        try:
            if not work.done():
                await self._hand_over()
            await self._cancel_tasks()
            with contextlib.suppress(asyncio.CancelledError):
                await work
        finally:
            if self._stopped.is_set():
                self._link.say_goodbye()
            self._link.close()
            await self._device.disconnect(self._is_removed)

    async def _hand_over(self) -> None:
        """Give the broker a moment to take the waiting polls. Its last report tells it of those that are left."""
        if self._buffer is None:
            return
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(HAND_OVER_S):
                await self._buffer.until_sent()
        with contextlib.suppress(TimeoutError, BrokerLostError):
            async with asyncio.timeout(LAST_REPORT_S):
                await self._link.report(self._progress())

    async def _cancel_tasks(self) -> None:
        """The libraries can swallow a cancellation."""
        while running := [task for task in self._tasks if not task.done()]:
            for task in running:
                task.cancel()
            await asyncio.wait(running, timeout=CANCEL_AGAIN_S)

    async def _work(self, control_socket: Path) -> None:
        with contextlib.ExitStack() as stack:
            with contextlib.suppress(OSError):  # a test then opens its own connection
                make_folder(self._data_dir / FOLDER, 0o700)
                path = socket_of(self._data_dir, self._row.name)
                stack.callback((await ControlServer.start(path, self._request)).close)
            await self._link.open(control_socket)
            jobs = [self._report(), self._read(), self._link.keep_alive()]
            if self._buffer is not None:
                jobs += [self._buffer.publish_polls(), self._buffer.report_lapses()]
            if self._repeats is not None:
                jobs.append(self._repeat(self._repeats))
            async with asyncio.TaskGroup() as group:
                self._tasks.update(map(group.create_task, jobs))

    async def _repeat(self, repeats: RepeatingSink) -> None:
        """Publish unchanged values again when they are due, but only right after the PLC has answered."""
        while True:
            self._answered.clear()
            await self._answered.wait()
            if self._device.is_caught_up():
                await repeats.repeat_due(self._device.now(), self._device.is_current)

    async def _read(self) -> None:
        """Connect to the PLC and read it, again after each failure."""
        while True:
            try:
                await self._device.connect()
                self._sink.deadband.forget()
                await self._device.run(self._sink, self._on_progress)
            except InputError as error:
                self._enter(DISCONNECTED, error)
            if self._failures:
                await self._device.mark_lost(self._sink)
            await self._device.disconnect(False)
            self._retry.clear()
            await wait_at_most(self._retry, self._retry_delay_s())
            self._failures += 1

    def _retry_delay_s(self) -> float:
        slow_retries = max(self._failures - QUICK_RETRIES, 0) if self._has_worked else self._failures
        return backoff(RETRY_S, RETRY_S_MAX, slow_retries)

    def _on_progress(self, is_whole: bool) -> None:
        self._failures, self._has_worked = 0, True
        self._answered.set()
        if self._state != CONNECTED:
            self._is_outage_filled = is_whole
            self._enter(CONNECTED, None)

    def _enter(self, state: str, error: InputError | None) -> None:
        self._state, self._error = state, error
        changed, self._changed = self._changed, asyncio.Event()
        changed.set()

    async def _report(self) -> None:
        while True:
            changed = self._changed
            if await self._link.report(self._progress()):  # a new destination needs all current values
                self._publish_all_tags()
            await wait_at_most(changed, REPORT_S)

    def _publish_all_tags(self) -> None:
        """Let the next value of each tag pass, whatever its deadband."""
        self._sink.deadband.forget()
        self._device.repeat()

    def _is_blocked(self) -> bool:
        if self._buffer is not None:
            return self._buffer.is_overflowing
        since = self._link.waiting_since
        return since is not None and asyncio.get_running_loop().time() - since > BLOCKED_S

    def _progress(self) -> Progress:
        state, error = self._state, self._error and str(self._error)
        if self._is_blocked():
            state, error = BLOCKED, "the broker does not take its messages"
        failures, certificate_end = self._device.failures | self._sink.scaler.failures, self._device.certificate_end
        clock_offset, is_clock_disputed = self._device.clock_offset()
        progress: Progress = {
            "state": state,
            "error": error[:_TEXT_CHARS_MAX] if error else None,
            "values": self._link.values,
            "failed_tags": len(failures),
            "delivery": self._device.meter.status(boottime_ms()),
            "cover": self._device.cover,
            "certificate_expires_in_s": None if certificate_end is None else certificate_end - utc_ms() // 1000,
            "clock_ahead_s": round(-clock_offset / 1000),
            "is_clock_disputed": is_clock_disputed,
            "failures": [f"{name}: {why}"[:_TEXT_CHARS_MAX] for name, why in islice(failures.items(), FAILED_SHOWN)],
        }
        if state == CONNECTED and self._is_outage_filled:
            progress["is_outage_filled"] = True
        if self._error is not None and self._error.waited_ms:
            progress["waited_ms"] = self._error.waited_ms
        if self._buffer is not None and (unsent_since := self._buffer.unsent_since()) is not None:
            progress["unsent_since"] = unsent_since
        return progress

    def _request(self, request: dict[str, Any], peer: ControlProtocol) -> asyncio.Task[Probe] | str:
        if "latest" in request:  # for the live values; the PLC is not asked
            samples = self._latest(request["latest"], request.get("positions"))
            return payload_of(samples).decode() if samples else ""
        task = asyncio.create_task(self._probe(request["node"], request["recursive"], request.get("match", ())))
        self._tasks.add(task)
        return task

    def _latest(self, most: int, positions: list[int] | None) -> list[Sample]:
        latest, tags = self._link.latest, self._row.tags
        if positions is None:
            return list(islice(latest.values(), most))
        names = [tags[position].name for position in positions[:most] if position < len(tags)]
        return [latest[name] for name in names if name in latest]

    async def _probe(self, node: str | None, recursive: bool, match: Sequence[str]) -> Probe:
        try:
            if self._state != CONNECTED:
                self._retry.set()
                await self._changed.wait()
            if self._error:
                return _failure(self._error)
            return await _answer(self._row, self._device, node, recursive, match)
        except asyncio.CancelledError:  # the process may live on, so the caller would wait in vain
            return {"error": "the input was stopped meanwhile: try again"}
