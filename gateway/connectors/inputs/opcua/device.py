"""Read an OPC UA server through one subscription, which outlives the connection and this process.

One Publish request is outstanding at a time, and it acknowledges only what the broker has stored. Everything else waits
in the server. Whatever the server has not kept is read from its history, or else recorded as a gap.
"""

import asyncio
import math
import secrets
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Final, NoReturn, final

from asyncua import ua

from gateway.common.base.backoff import backoff
from gateway.common.settings.groups.input import InputRow
from gateway.common.settings.plc.tag_choice import Choice
from gateway.common.settings.plc.tag_table import Tag
from gateway.common.status.inputs import CLOCKS_SUFFIX, FOLDER, NOTES_SUFFIX, Cover, Node
from gateway.common.status.report import INPUT_GAP, SERVER_RESTART
from gateway.common.system.clock import boottime_ms
from gateway.common.system.confirmation import is_confirmed, see_witness
from gateway.common.util.times import utc_ms
from gateway.connectors.inputs.delivery import DeliveryMeter, Traffic
from gateway.connectors.inputs.model import InputError, MeasuredRead, Sample, Sink
from gateway.connectors.inputs.opcua import browsing, notes, saved
from gateway.connectors.inputs.opcua.account import SubscriptionAccount
from gateway.connectors.inputs.opcua.clocks import Clocks
from gateway.connectors.inputs.opcua.connection import Connection, input_errors
from gateway.connectors.inputs.opcua.dating import Dater
from gateway.connectors.inputs.opcua.history import Backfill
from gateway.connectors.inputs.opcua.items import Items
from gateway.connectors.inputs.opcua.nodes import STRUCTURE, Nodes, ms_of
from gateway.connectors.inputs.opcua.overflows import OverflowWatch
from gateway.values.model import BAD
from gateway.values.times import EARLIEST_MS

KEEP_ALIVE_MS: Final = 2000
INTERVAL_MS_MAX: Final = 5000  # between two Publish requests, which keep the session alive; PLCs grant it about 30 s
SAVE_MS: Final = 60_000  # between two saves of the progress
RETRY_S, RETRY_S_MAX = 2.0, 60.0  # between two attempts at refused tags
BOOT_MS: Final = 120_000  # from a server's start until the input reads it
DRIFT_MS: Final = 100  # of the server's clock, between two responses
LATE_MS: Final = 1000  # by which a time that the server states may be old
WITNESS_WAIT_MS: Final = 5000  # after its start, for an output's database to confirm the gateway's clock
STALLS_MAX: Final = 3  # connections in a row in which a subscription delivers nothing, until it is replaced
PER_NOTIFICATION: Final = 10_000  # the most values that the server may put into one notification
PROBE_SESSION_MS: Final = 30_000
_STATE_NAMES: Final[dict[int | None, str]] = {state.value: state.name for state in ua.ServerState}
_GONE: Final = (ua.StatusCodes.BadNoSubscription, ua.StatusCodes.BadSubscriptionIdInvalid)
_UNSUPPORTED: Final = (ua.uaerrors.BadServiceUnsupported, ua.uaerrors.BadNotImplemented)
_UNAVAILABLE: Final = (ua.uaerrors.BadMessageNotAvailable, *_UNSUPPORTED)
_DELETED: Final = ("BadNodeIdUnknown", "BadNodeIdInvalid", "BadObjectDeleted")
_OF_THE_MACHINE: Final = ("BadSensorFailure", "BadOutOfRange", "BadWaitingForInitialData")  # such a tag can be read


def open_device(row: InputRow, data_dir: Path, resumes: bool, since: int) -> OpcUa:
    return OpcUa(row, data_dir, resumes, since)


@final
class OpcUa:
    """The ``Device`` of an OPC UA server.

    ``connect`` resumes or creates the session. ``run`` does the same for the subscription, and then follows it.
    ``_saved.complete_to`` is the server's time up to which every value is published or in a recorded gap. Where values
    may be missing after it, ``_recover`` asks for the notifications again, and ``_fill`` reads the history and records
    the rest as a gap.

    Unless it ``resumes``, it uses a session of its own and saves nothing. ``since`` is when it has last worked by the
    gateway's records, or 0. That counts if nothing is saved.
    """

    def __init__(self, row: InputRow, data_dir: Path, resumes: bool, since: int = 0) -> None:
        self.failures: dict[str, str] = {}
        self.cover: Cover | None = None
        self.certificate_end: int | None = None
        self.meter = DeliveryMeter(Traffic())
        self._account = SubscriptionAccount(row, self.meter)
        self._row, self._data_dir = row, data_dir
        self._path = data_dir / FOLDER / f"{row.name}.json" if resumes else None
        found = saved.Saved() if self._path is None else saved.load(self._path)
        found = found or saved.Saved(complete_to=utc_ms() - row.buffer)  # a damaged file: the downtime is unknown
        found.complete_to = found.complete_to or since
        peer = f"{row.address} {row.security} {row.user} {row.user_certificate}"
        self._saved = (
            found
            if found.peer == peer
            else saved.Saved(peer, complete_to=found.complete_to, clock_offset=found.clock_offset)
        )
        self._notes_path = data_dir / FOLDER / f"{row.name}{NOTES_SUFFIX}"
        self._notes = notes.load(self._notes_path, str(row.address))
        self._is_marked_bad = False  # this process has published bad values for a lost server
        names = {tag.name for tag in row.tags}
        self._notes.frozen_times = {name: time for name, time in self._notes.frozen_times.items() if name in names}
        self._clocks, self._clocks_path = Clocks(row), data_dir / FOLDER / f"{row.name}{CLOCKS_SUFFIX}"
        self._clocks.measured = offset = self._saved.clock_offset
        self._clocks.load(self._clocks_path, self._saved.complete_to + offset)
        self._awaits_witness_until = boottime_ms() + WITNESS_WAIT_MS
        self._dater = Dater(row.time_from, self._clocks, self._notes.frozen_times, self._saved.complete_to)
        self._overflows = OverflowWatch()
        self._connection: Connection | None = None
        self._nodes: Nodes
        self._items: Items
        self._sink: Sink
        self._is_resumed = False  # the session
        self._next = 0  # the expected sequence number; 0 = unknown
        self._stalls = 0  # connections in a row without an answer to a Publish request
        self._silence_s = 0.0  # the longest time that a Publish request may take
        self._due: set[str] = set()  # the tags whose current value is due, since a subscription reports only changes
        self._is_whole = bool(self._saved.complete_to)  # no value was lost since the last progress
        self._keeps_service_level = False  # some servers always state 0

    def _save(self) -> None:
        if self._path is not None:
            saved.save(self._path, self._saved)
        self._save_clocks(self._clocks.server.is_unsaved or self._clocks.has_news)

    def _save_clocks(self, is_due: bool) -> None:
        if is_due and self._path is not None:
            self._clocks.save(self._clocks_path)

    def _save_notes(self) -> None:
        self._notes.frozen_times = dict(self._dater.frozen_times)
        if self._path is not None:
            saved.save(self._notes_path, self._notes)

    async def connect(self) -> None:
        self._connection = connection = Connection(self._row, self._data_dir)
        with input_errors():
            await connection.open()
            self.certificate_end = connection.certificate_end
            state, nodes = self._saved, Nodes(connection.session, self._notes.namespace_uris)
            # A restarted server can have given the saved ids to another client, whose values would pass for these tags.
            self._is_resumed = await connection.resume_session(state) and await nodes.start_time() == state.started
            if not self._is_resumed:
                await connection.create_session(state, self._row.buffer if self._path else PROBE_SESSION_MS)
                if (started := await nodes.start_time()) != state.started:
                    state.started, state.subscription = started, 0
            self._save()
            self._nodes = nodes
            await nodes.load_limits()
            await nodes.load_namespaces()
            self._remember_namespaces()

    def _remember_namespaces(self) -> None:
        remembered = self._notes.namespace_uris
        uris = self._nodes.namespace_uris_of(tag.address for tag in self._row.tags)
        if uris != remembered:
            remembered.clear()  # in place, since the nodes use it
            remembered |= uris
            self._save_notes()

    async def disconnect(self, for_good: bool) -> None:
        connection, self._connection = self._connection, None
        if connection is not None:
            if for_good:
                await connection.close_session()
            elif self.cover is not None:
                self._clocks.has_news = True  # the last times, in case that a clock is set meanwhile
                self._save()
            self.cover = None
            connection.close()

    async def read(self) -> list[Sample]:
        with input_errors():
            now = await self._server_now()
            current = await self._nodes.read_tags(self._row.tags)
        return [self._dater.peek(tag, data, now).marked() for tag, data in current.items()]

    async def test(self) -> MeasuredRead:
        return MeasuredRead(await self.read(), None)

    def now(self) -> int:
        return self._clocks.now()

    def clock_offset(self) -> tuple[int, bool]:
        offsets = self._clocks.most_wrong()
        return offsets.disputed or offsets.offset, offsets.disputed != 0

    def is_current(self, name: str) -> bool:
        return True

    def is_caught_up(self) -> bool:
        """The first notification after a downtime or a stall can be an old one, even if no more are announced."""
        return utc_ms() - self._clocks.measured - self._saved.complete_to <= 1000 * self._silence_s

    async def mark_lost(self, sink: Sink) -> None:
        if self._is_marked_bad or not self._saved.complete_to:  # nothing was ever read
            return
        now = self._clocks.now()
        self._is_marked_bad, self._notes.marked_bad_at = True, now
        self._save_notes()
        await sink.publish([Sample(tag.name, None, now, BAD, tag.unit) for tag in self._row.tags])

    async def _supersede_bad_marks(self) -> None:
        """Repeat the values that are older than the bad ones of ``mark_lost``, which would otherwise stay the last."""
        marked_at = self._notes.marked_bad_at
        now = max(self._clocks.now(), marked_at + 1)
        samples = [self._dater.last[tag.name].sample for tag in self._monitored() if tag.name in self._dater.last]
        older = [sample for sample in samples if sample.time <= marked_at]
        await self._sink.publish([sample._replace(time=now, is_repeat=True) for sample in older])
        self._is_marked_bad, self._notes.marked_bad_at = False, 0
        self._save_notes()

    def repeat(self) -> None:
        self._due = {tag.name for tag in self._row.tags}

    async def browse(self, node: str, recursive: bool, choice: Choice) -> list[Node]:
        with input_errors():
            found = await browsing.browse(self._nodes, node, recursive)
        return [child for child in found if choice.takes(child["name"])]

    async def run(self, sink: Sink, on_progress: Callable[[bool], None]) -> None:
        self._sink = sink
        self.repeat()
        with input_errors():
            try:
                await self._require_running()
                await self._subscribe()
                self._account.resume(boottime_ms())
                await self._follow(on_progress)
            except TimeoutError:
                self.meter.traffic.timeouts += 1
                raise
            except ua.UaStatusCodeError as error:
                if error.code in _GONE:
                    self._saved.subscription = 0
                raise

    async def _require_running(self) -> None:
        """A server that is suspended or out of service still answers, and calls its frozen values good."""
        state, service_level = await self._nodes.condition()
        self._keeps_service_level |= bool(service_level)
        if state not in (None, ua.ServerState.Running):
            why = f"its state is {_STATE_NAMES.get(state, state)}"
        elif service_level == 0 and self._keeps_service_level:
            why = "its ServiceLevel is 0"
        else:
            return
        self._is_whole = False
        raise InputError(f"the server answers, but does not run: {why}")

    async def _server_now(self, answered: int = 0, asked: int = 0) -> int:
        """If the server hides its time, that of its last response serves, with the time of that request."""
        before = utc_ms()
        stated = await self._nodes.server_time()
        now, asked = (stated, before) if stated else (answered, asked)
        if now:
            self._measure(asked - now - LATE_MS, utc_ms() - now)
        return now or utc_ms() - self._clocks.measured

    def _measure(self, least: int, most: int) -> None:
        """Take the bounds of the gateway's time minus the server's."""
        if (server_time := utc_ms() - most) >= EARLIEST_MS:
            see_witness(self._data_dir, server_time, is_database=False)
        was_disputed = self._clocks.server.disputed
        self._clocks.measure(least, most, is_confirmed(self._data_dir))
        if was_disputed and not self._clocks.server.disputed and self._dater.last:
            self._notes.marked_bad_at = self.now()  # so that steady values do not stay uncertain

    async def _subscribe(self) -> None:
        """Resume or create the subscription, and account for the downtime if its queues cannot vouch for it."""
        state, row, session = self._saved, self._row, self._nodes.session
        interval = min(row.interval, INTERVAL_MS_MAX)
        keep_alive = math.ceil(KEEP_ALIVE_MS / interval)
        lifetime = max(math.ceil(row.buffer / interval), 3 * keep_alive)
        if self._stalls >= STALLS_MAX:
            await self._abandon("the subscription delivers nothing, and is replaced")
        if state.subscription and not self._is_resumed and not await self._transfer():
            state.subscription = 0
        granted: ua.CreateSubscriptionResult | ua.ModifySubscriptionResult
        if not state.subscription:
            wanted = ua.CreateSubscriptionParameters(interval, lifetime, keep_alive, PER_NOTIFICATION, True)
            granted = await session.create_subscription(wanted, lambda _: None)
            state.items, self._next = {}, 1
            state.first_handle = state.handles = secrets.randbelow(2**31)
            state.subscription, state.is_new = granted.SubscriptionId, True
        else:
            same = ua.ModifySubscriptionParameters(state.subscription, interval, lifetime, keep_alive, PER_NOTIFICATION)
            try:
                granted = await session.update_subscription(same)
            except _UNSUPPORTED:
                await self._abandon("the server cannot resume its subscription")
        self._items = Items(row, state, self._save)
        await self._server_now()  # the bad values of refused tags are dated by that clock too
        await self._create_items()
        now = await self._server_now()
        interval = max(int(granted.RevisedPublishingInterval), 1)
        self._silence_s = (interval * (granted.RevisedMaxKeepAliveCount + 1) + row.timeout) / 1000
        queue, queue_ms = self._items.granted()
        lifetime_s = min(interval * granted.RevisedLifetimeCount, state.session_ms) // 1000
        self.cover = {"seconds": min(queue_ms // 1000, lifetime_s), "queue": queue, "lifetime_s": lifetime_s}
        if state.is_new or not state.retransmits or queue == 1:  # a queue of one does not flag an overflow
            if state.complete_to:
                # A power cut may have set the server's clock back.
                set_back = max(self._clocks.measured - state.clock_offset, 0)
                state.complete_to, state.clock_offset = state.complete_to - set_back, state.clock_offset + set_back
                await self._fill_changed(now)
            state.is_new = False
            self._complete(now)
            self._save()

    async def _abandon(self, why: str) -> NoReturn:
        """Give up the session and its subscription, so that the next connection creates new ones."""
        assert self._connection is not None
        await self._connection.close_session()
        self._saved.token, self._saved.subscription, self._stalls = "", 0, 0
        raise InputError(why)

    async def _transfer(self) -> bool:
        """Ask for the current values too, since their handles show whose subscription it is."""
        try:
            request = ua.TransferSubscriptionsParameters([self._saved.subscription], True)
            results = await self._nodes.session.transfer_subscriptions(request)
        except ua.UaStatusCodeError:
            return False
        return bool(results) and results[0].StatusCode.is_good()

    async def _create_items(self) -> None:
        await self._items.create(self._nodes)
        while self._clocks.server.disputed and boottime_ms() < self._awaits_witness_until:
            await asyncio.sleep(0.25)
            await self._server_now()
        self._remember_namespaces()
        refused = self._items.refused
        new = [Sample(tag.name, None, self.now(), BAD, tag.unit) for tag in refused if tag.name not in self.failures]
        self.failures |= {tag.name: why for tag, why in refused.items()}
        self._due -= {tag.name for tag in refused}
        self._account.note_grants(self._items.by_handle.values())
        self._account.note_samples(new)
        await self._sink.publish(new)

    def _monitored(self) -> list[Tag]:
        return [tag for tag in self._row.tags if tag not in self._items.refused]

    async def _follow(self, on_progress: Callable[[bool], None]) -> None:
        """Fetch and store notifications for ever. Each request acknowledges those that were stored before it."""
        state, session = self._saved, self._nodes.session
        stored: list[int] = []  # sequence numbers
        save_at = retry_at = retries = check_at = 0
        self._stalls += 1
        while True:
            acks = [ua.SubscriptionAcknowledgement(state.subscription, number) for number in stored]
            self.meter.traffic.requests += 1
            asked = utc_ms()
            async with asyncio.timeout(self._silence_s):
                response = await session.publish(acks)
            result, stored, received = response.Parameters, [], boottime_ms()
            if result.SubscriptionId != state.subscription:  # left by a crash before it was saved
                await session.delete_subscriptions([result.SubscriptionId])
                continue
            now = ms_of(response.ResponseHeader.Timestamp)
            if utc_ms() - now > self._clocks.measured + LATE_MS:  # it was delayed, or the clock was set back
                stated = await self._server_now(now, asked)
                now = now or stated
            else:
                offset = min(utc_ms() - now, self._clocks.measured + DRIFT_MS)
                self._measure(offset, offset)
            message, available = result.NotificationMessage, result.AvailableSequenceNumbers or []
            stored = await self._recover(message.SequenceNumber, available, now)
            if message.NotificationData:
                await self._store(message)
                stored.append(message.SequenceNumber)
                if state.retransmits != (message.SequenceNumber in available):
                    state.retransmits = not state.retransmits
                    self._save()
            self._next = message.SequenceNumber + bool(message.NotificationData)
            self._stalls = 0
            self._account.add_round(received)
            if received >= check_at:
                check_at = received + KEEP_ALIVE_MS
                await self._require_running()
            if self.cover and self.cover["queue"] == 1 and boottime_ms() - received > 2 * self._row.interval:
                await self._fill_changed(await self._server_now())
            if not result.MoreNotifications:
                self._complete(ms_of(message.PublishTime) or now)
                await self._publish_due(now)
                on_progress(self._is_whole)
                self._is_whole = True
                if received >= retry_at:
                    retries = retries + 1 if self.failures else 0
                    retry_at = received + int(1000 * backoff(RETRY_S, RETRY_S_MAX, retries))
                    await self._create_items()
                    await self._items.delete(self._nodes)
                if received >= save_at:
                    save_at = received + SAVE_MS
                    self._save()
                    if self._dater.frozen_times != self._notes.frozen_times:
                        self._save_notes()

    async def _publish_due(self, now: int) -> None:
        """Publish the current values that the subscription does not bring. Call this when it has caught up."""
        if self._notes.marked_bad_at:
            self._due |= {tag.name for tag in self._row.tags if tag.name not in self._dater.last}
        if self._due and (due := [tag for tag in self._monitored() if tag.name in self._due]):
            current = await self._nodes.read_tags(due)
            await self._publish([self._dater.take(tag, data, now) for tag, data in current.items()])
        if self._notes.marked_bad_at and self.is_caught_up():
            await self._supersede_bad_marks()

    def _complete(self, time: int) -> None:
        """Record that nothing before this time of the server is unaccounted for."""
        self._overflows.end_round()
        self._saved.complete_to, self._saved.clock_offset = time, self._clocks.measured
        self._clocks.read_to = time + self._clocks.measured

    async def _recover(self, number: int, available: Sequence[int], now: int) -> list[int]:
        """Store the notifications before ``number`` that did not reach the broker. Return those to acknowledge."""
        earlier = sorted(sequence_number for sequence_number in available if sequence_number < number)
        wanted = [sequence_number for sequence_number in earlier if sequence_number >= self._next]
        is_whole = not self._next or number - self._next <= len(wanted)
        for sequence_number in wanted:
            try:
                await self._store(await self._nodes.session.republish(self._saved.subscription, sequence_number))
            except _UNAVAILABLE:
                is_whole = False
        if not is_whole:
            self.repeat()  # a tag's last change may be among the lost ones
            await self._fill(await self._nodes.read_tags(self._monitored()), now)
        return earlier

    async def _store(self, message: ua.NotificationMessage) -> None:
        """Publish the values of a notification, after accounting for those that an overflow has discarded."""
        received: list[tuple[list[Tag], ua.DataValue]] = []
        survivors: dict[Tag, ua.DataValue] = {}  # the oldest value of each queue that has overflowed
        time = ms_of(message.PublishTime) or utc_ms() - self._clocks.measured
        waited_ms = time - self._saved.complete_to
        for data in message.NotificationData or ():
            if isinstance(data, ua.StatusChangeNotification):
                self._saved.subscription = 0
                raise InputError(f"the server has ended the subscription: {data.Status.name}")
            for item in getattr(data, "MonitoredItems", None) or ():
                if not self._saved.first_handle <= item.ClientHandle < self._saved.handles:
                    await self._abandon("the server has restarted, and given the subscription's id to another client")
                if (own := self._items.by_handle.get(item.ClientHandle)) is None:
                    continue
                received.append((own.tags, item.Value))
                survivor = self._overflows.survivor(item.ClientHandle, item.Value, own.grant, waited_ms)
                if survivor is not None:
                    survivors |= dict.fromkeys(own.tags, survivor)
        if survivors:
            kept_from = max(ms_of(value.ServerTimestamp) or time for value in survivors.values())
            await self._fill(survivors, kept_from if self._saved.complete_to <= kept_from <= time else time)
        samples = [self._dater.take(tag, value, time) for tags, value in received for tag in tags]
        await self._publish(samples)
        # An item stays dead if its node is deleted and made again, as when a program is loaded.
        if dead := {sample.name for sample in samples if sample.error in _DELETED and sample.name in self.failures}:
            await self._items.delete(self._nodes, {tag.address for tag in self._row.tags if tag.name in dead})

    async def _publish(self, samples: Sequence[Sample]) -> None:
        # A coarse clock freezes anew at each tick, so only a tag's first frozen time is saved at once.
        if len(self._dater.frozen_times) > len(self._notes.frozen_times):
            self._save_notes()
        self._save_clocks(self._clocks.server.is_unsaved)
        for sample in samples:
            self._due.discard(sample.name)
            if sample.error == STRUCTURE or (sample.error.startswith("Bad") and sample.error not in _OF_THE_MACHINE):
                self.failures[sample.name] = sample.error
            elif self.failures:
                self.failures.pop(sample.name, None)
        self._account.note_samples(samples)
        await self._sink.publish(samples)

    async def _fill_changed(self, now: int) -> None:
        """Account for the tags that may have changed unseen."""
        current = await self._nodes.read_tags(self._monitored())
        await self._fill({tag: data for tag, data in current.items() if not self._dater.is_unchanged(tag, data)}, now)

    async def _fill(self, values: Mapping[Tag, ua.DataValue], last: int) -> None:
        """Account for the values that these tags may lack up to ``last``, when they had the given ones."""
        state = self._saved
        first = min(state.complete_to, last) - max(self._row.interval, self._row.sampling or 0)  # not sampled by then
        ends = {tag: ms_of(data.SourceTimestamp) or last for tag, data in values.items()}
        self._save_clocks(self._clocks.server.is_unsaved)
        missing_to = await Backfill(self._nodes, self._sink, self._dater).fill(ends, first, last)
        if missing_to is not None:
            self._is_whole = False
            cause = SERVER_RESTART if first < state.started > missing_to - BOOT_MS else INPUT_GAP
            await self._sink.missed(cause, first + state.clock_offset, missing_to + self._clocks.measured)
