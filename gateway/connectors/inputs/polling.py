"""The polling loop of the protocols whose PLC only answers requests."""

import asyncio
import dataclasses
from collections.abc import Awaitable, Callable, Sequence, Set
from typing import Protocol, final

from gateway.common.settings.groups.input import InputRow
from gateway.common.settings.plc.tag_choice import Choice
from gateway.common.status.inputs import Cover, Node, PollFigures
from gateway.common.status.report import MISSED_POLLS
from gateway.common.system import process_load
from gateway.common.system.clock import boottime_ms
from gateway.common.util.times import utc_ms
from gateway.connectors.inputs.causes import Cause
from gateway.connectors.inputs.delivery import DeliveryMeter, Traffic
from gateway.connectors.inputs.model import InputError, MeasuredRead, Sample, Sink, failed_sample
from gateway.connectors.inputs.poll_account import Poll, PollAccount
from gateway.connectors.inputs.schedule import Round, Schedule

type Browse = Callable[[str, bool, Choice], Awaitable[list[Node]]]  # like ``Device.browse``


class Reader(Protocol):
    """What a polled protocol implements. The methods raise InputError if the PLC as a whole cannot be read."""

    traffic: Traffic
    fault: Cause | None  # why no sample of the last read can be trusted

    async def connect(self) -> None: ...

    async def read(self, names: Set[str] | None = None) -> list[Sample]:
        """Return a sample for each of these tags, or for all tags, in their order."""

    def neighbours(self) -> Sequence[str]:
        """Return the names of all tags, with those that can share a request next to each other."""

    async def disconnect(self) -> None: ...


@final
class PolledDevice:
    """The ``Device`` of a ``Reader``."""

    cover: Cover | None = None
    certificate_end: int | None = None

    def __init__(self, row: InputRow, reader: Reader, browse: Browse | None = None) -> None:
        self.failures: dict[str, str] = {}
        self.meter = DeliveryMeter(reader.traffic)
        self._row, self._reader, self._browse = row, reader, browse
        hours, intervals = row.source.hours, row.intervals()
        self._schedule = Schedule(intervals, row.interval, reader.neighbours)
        self._shortest_interval = row.shortest_interval
        self._accounts = {
            interval: PollAccount(
                interval,
                self.meter,
                is_irregular=hours is not None and not hours.shifts,
                is_fastest=interval == self._shortest_interval,
            )
            for interval in {*intervals.values(), self._shortest_interval}
        }
        self._polled: Set[str] | None = None  # the tags of the last poll, unless it has read all
        self._is_marked_lost = False  # the last published values are the bad ones of a lost PLC
        self._polled_at = 0  # monotonic ms
        self._reading = asyncio.Lock()  # a test shares the connection with the polls

    async def connect(self) -> None:
        async with self._reading:
            await self._reader.connect()

    async def disconnect(self, for_good: bool) -> None:
        await self._reader.disconnect()

    def repeat(self) -> None:
        """Each tag is read again after its interval anyway."""

    def now(self) -> int:
        return utc_ms()

    def clock_offset(self) -> tuple[int, bool]:
        return 0, False

    def is_caught_up(self) -> bool:
        return boottime_ms() - self._polled_at <= self._shortest_interval + self._row.timeout

    def is_current(self, name: str) -> bool:
        return self._polled is None or name in self._polled

    async def mark_lost(self, sink: Sink) -> None:
        """Publish bad values for a PLC that was lost before this process started, so that no poll has failed."""
        await self._publish_loss(sink, "the PLC cannot be reached")

    async def _publish_loss(self, sink: Sink, error: str) -> None:
        """Publish bad values once for each outage, even if a converter accepts connections while its PLC is off."""
        if not self._is_marked_lost:
            await sink.publish(self._all_bad(error))
            self._is_marked_lost = True

    def _all_bad(self, error: str) -> list[Sample]:
        return [failed_sample(tag.name, tag.unit, error) for tag in self._row.tags]

    async def browse(self, node: str, recursive: bool, choice: Choice) -> list[Node]:
        if self._browse is None:
            raise InputError("this protocol cannot list its tags: take them from the manual or the PLC's project")
        return await self._browse(node, recursive, choice)

    async def read(self) -> list[Sample]:
        async with self._reading:
            return await self._read()

    async def _read(self, names: Set[str] | None = None) -> list[Sample]:
        began, began_utc = boottime_ms(), utc_ms()
        samples = await self._reader.read(names)
        self._schedule.learn(samples, began_utc, boottime_ms() - began)
        if (fault := self._reader.fault) is None:
            return samples
        return [failed_sample(sample.name, sample.unit, fault.text) for sample in samples]

    async def test(self) -> MeasuredRead:
        traffic = self._reader.traffic
        async with self._reading:
            began, before = boottime_ms(), dataclasses.replace(traffic)
            samples = await self._read()
        now = boottime_ms()
        poll = PollFigures(
            duration_ms=now - began,
            exceeds_interval=self._schedule.is_overloaded(now - began),
            requests=traffic.requests - before.requests,
            timeouts=traffic.timeouts - before.timeouts,
            damaged_frames=traffic.damaged_frames - before.damaged_frames,
            achieved_interval_ms=self.meter.status(now)["interval_ms"],
        )
        return MeasuredRead(samples, poll)

    async def run(self, sink: Sink, on_progress: Callable[[bool], None]) -> None:
        self._schedule.begin(boottime_ms())
        while True:
            now = boottime_ms()
            names = self._schedule.due_names(now)
            if names is None or names:
                await self._poll(names, sink, on_progress)
                await asyncio.sleep(0)
            else:
                await asyncio.sleep((self._schedule.next_due(now) - now) / 1000)

    async def _poll(self, names: Set[str] | None, sink: Sink, on_progress: Callable[[bool], None]) -> None:
        began, fault_before = boottime_ms(), self._reader.fault
        try:
            async with self._reading:
                samples = await self._read(names)
        except InputError as error:  # otherwise a historian would go on showing the last values
            error.waited_ms = boottime_ms() - began
            for account in self._accounts.values():
                account.add_failed(began)
            await self._publish_loss(sink, str(error))
            raise
        self._polled, self._polled_at, self._is_marked_lost = names, boottime_ms(), False
        fault = self._reader.fault
        await sink.publish(samples)
        now = boottime_ms()
        rounds = self._schedule.add(samples, now - began, now)
        self._account_for(rounds, fault, now)
        if names is not None and (fault is None) != (fault_before is None):
            self._schedule.hasten(now)
        on_progress(False)
        if missed_since := [one.due for one in rounds if one.skipped]:
            await sink.missed(MISSED_POLLS, utc_ms() - (now - min(missed_since)), utc_ms())

    def _account_for(self, rounds: Sequence[Round], fault: Cause | None, now: int) -> None:
        for one in rounds:
            poll = Poll(one.samples, fault, now - one.busy_ms, now, one.skipped, process_load.is_saturated())
            self._accounts[one.interval].add(poll)
        self.failures = {name: why for account in self._accounts.values() for name, why in account.failures.items()}
