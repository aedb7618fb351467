"""Run the republisher with a persistent session at the source broker and an edge node at the destination.

A source message is acknowledged once the destination has read its output. Sparkplug data uses QoS 0, so a ping confirms
it: a broker answers a ping only after it has read all earlier packets.
"""

import asyncio
import ssl
from collections import Counter, deque
from collections.abc import Callable, Hashable, Iterable, Sequence
from dataclasses import dataclass, field
from hashlib import sha256
from pathlib import Path
from typing import Any, Final, final

from tenacity import AsyncRetrying, retry_if_exception_type, stop_after_delay, wait_exponential_jitter

from gateway.client import Client, Delivery, LostError, RefusedError, Subscription, Will
from gateway.common.util.times import utc_ms
from gateway.connectors.republish.refused_file import RefusedFile
from gateway.connectors.republish.state_file import SavedState, save
from sparkplug._republish.sources import Output, ToSource
from sparkplug.actions import Action, Disconnect, Publish, Refused, Subscribe
from sparkplug.republish import Republisher
from sparkplug.topic import CERTIFICATES

_TICK_S: Final = 0.05
_BACKLOG_TICK_S: Final = 0.01
_RETRY_S: Final = 2.0
_LEAVE_S: Final = 5.0


@final
@dataclass(slots=True)
class BrokerEndpoint:
    """A broker's address, and the client's identity there."""

    host: str
    port: int
    client_id: str
    username: str | None = None
    password: bytes | None = None
    tls: ssl.SSLContext | None = None
    keepalive_s: int = 30
    version: int = 5

    def client(self, id_suffix: str = "", **options: Any) -> Client:
        """Return a client for this broker. ``options`` are those of ``Client``."""
        login: dict[str, Any] = {"username": self.username, "password": self.password, "tls": self.tls}
        client_id = self.client_id + id_suffix
        return Client(self.host, self.port, client_id=client_id, keepalive_s=self.keepalive_s, **login, **options)


@final
@dataclass(slots=True)
class Totals:
    """The counters of a run."""

    taken: int = 0  # messages from the source
    sent: Counter[str] = field(default_factory=Counter)  # to the destination, by Sparkplug message type
    sessions: int = 0  # connections to a destination
    lost: int = 0  # of those, the ones that broke
    commands: int = 0  # passed on to the source


@final
class RepublishDriver:
    """Runs the republisher. ``filters`` are the source topics; ``expiry_s`` is the session expiry at the source broker.
    A lost broker is retried for ``retry_s``, then LostError is raised. ``others`` are tried in order if the destination
    is unreachable or the machine leaves it for its primary host, with no failback. ``first_retry_s`` replaces
    ``retry_s`` for the first connection to the source broker. ``report`` gets each refusal.
    """

    def __init__(
        self,
        machine: Republisher,
        source: BrokerEndpoint,
        destination: BrokerEndpoint,
        *,
        filters: list[str],
        state: Path,
        expiry_s: int,
        retry_s: float,
        others: Sequence[BrokerEndpoint] = (),
        first_retry_s: float | None = None,
        report: Callable[[Refused], None] = lambda _: None,
    ) -> None:
        self._report = report
        self._refused = RefusedFile(state)
        self.totals = Totals()
        self._machine = machine
        self._filters, self._state, self._retry_s = filters, state, retry_s
        self._first_retry_s = retry_s if first_retry_s is None else first_retry_s
        self._destinations: deque[BrokerEndpoint] = deque((destination, *others))  # the one to try next at the head
        self._outbox: deque[Action] = deque()  # for the destination
        self._commands: asyncio.Queue[ToSource] = asyncio.Queue()
        self._wake = asyncio.Event()
        self._stopping = asyncio.Event()
        self._opened = self._in_session = False  # the source was reached once; a destination is connected
        self._fault: Exception | None = None  # from handling a source message; ``run`` raises it
        # The unacknowledged deliveries, by the key that the machine settles. A certificate, which is the gateway's
        # copy of a birth, can arrive twice: from the queue, and as a retained message.
        self._waiting: dict[Hashable, list[Delivery]] = {}
        self._source = source.client(clean=False, expiry_s=expiry_s, deliver=self._from_source)
        self._arrivals = source.client("-rate", deliver=self._on_arrival)

    async def run(self) -> None:
        """Run until stopped. Raises LostError, RefusedError or StateFileError."""
        tasks = [
            asyncio.ensure_future(work) for work in (self._run_source(), self._run_destination(), self._stopping.wait())
        ]
        counting = asyncio.ensure_future(self._count_arrivals())
        try:
            done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        finally:
            self.stop()
            await asyncio.wait(tasks[1:2], timeout=_LEAVE_S if self._in_session else 0)
            for task in (*tasks, counting):
                task.cancel()
            await asyncio.gather(*tasks, counting, return_exceptions=True)
            if not self._opened:
                self._source.lost.set()  # what is half open is of no use
            await self._source.close()
        self._remember()
        if self._fault is not None:
            raise self._fault
        for task in done:
            task.result()

    def stop(self) -> None:
        """Disconnect gracefully and stop."""
        self._stopping.set()
        self._wake.set()

    def _remember(self) -> None:
        self._refused.save()  # the early data no longer has these messages
        save(self._state, SavedState(self._machine.node.bd_seq, self._machine.snapshot(), self._machine.early_data()))
        self._machine.births_changed = False

    # The sources

    async def _run_source(self) -> None:
        """Receive from the source broker, reconnecting as needed."""
        await self._source.reopen(self._first_retry_s)
        self._opened = True
        self._do(self._machine.ask_all(utc_ms()))
        while True:
            subscriptions = [Subscription(name, 1, retain_handling=1) for name in self._filters]
            subscriptions += [Subscription(CERTIFICATES + name, 1) for name in self._filters]
            try:
                await self._source.subscribe(subscriptions)
                await self._pass_commands()
            except LostError:
                if not self._source.lost.is_set():
                    raise
            # what was not acknowledged comes again
            self._waiting.clear()
            self._do(self._machine.gateway_lost(utc_ms()))
            await self._source.reopen(self._retry_s)
            self._do(self._machine.ask_all(utc_ms()))

    async def _count_arrivals(self) -> None:
        """Count new messages using a separate clean session. They are not yet visible through the queue, and the
        backlog must drain faster than they arrive.
        """
        while self._machine.rate_limited:
            try:
                await self._arrivals.open()
                await self._arrivals.subscribe([Subscription(name, 0) for name in self._filters])
                await self._arrivals.lost.wait()
            except LostError, RefusedError:
                pass  # the main session reports the cause
            except asyncio.CancelledError:
                await self._arrivals.close()
                raise
            await asyncio.sleep(_RETRY_S)

    def _on_arrival(self, delivery: Delivery) -> None:
        self._machine.arrived()
        self._wake.set()
        delivery.ack()

    async def _pass_commands(self) -> None:
        """Forward commands until the connection ends. Raises LostError."""
        losing = asyncio.ensure_future(self._source.lost.wait())
        try:
            while not self._source.lost.is_set():
                getting = asyncio.ensure_future(self._commands.get())
                await asyncio.wait({getting, losing}, return_when=asyncio.FIRST_COMPLETED)
                if getting.done():
                    command = getting.result()
                    await self._source.send(command.topic, command.payload, 0)
                    self.totals.commands += 1
                getting.cancel()
        finally:
            losing.cancel()
        raise LostError(self._source.lost_reason())

    def _from_source(self, delivery: Delivery) -> None:
        topic, payload = delivery.topic, delivery.payload
        if delivery.retain and not topic.startswith(CERTIFICATES):
            delivery.ack()  # of another time
            return
        properties = dict(delivery.user_properties)
        received, id = properties.get("forebay-received", ""), properties.get("forebay-id")
        key: Hashable = (topic, sha256(payload).digest()) if id is None else id
        self.totals.taken += 1
        if delivery.qos:
            self._waiting.setdefault(key, []).append(delivery)
        try:
            actions = self._machine.take(
                key,
                topic,
                payload,
                utc_ms(),
                late=properties.get("forebay-late") == "1",
                received=int(received) if received.isdecimal() else None,
                repeated=properties.get("forebay-repeated") == "1",
                qos=int(properties.get("forebay-qos") in ("1", "2")),
                foreign=properties.get("forebay-foreign") == "1",
            )
            self._do(actions)
            if self._machine.awaits_birth(key):
                # Otherwise the inflight window would fill before that birth. Only the gateway marks such data.
                delivery.postpone()
            if delivery.retain:
                self._do(self._machine.ask_certified(topic, utc_ms()))
            self._acknowledge()
        except Exception as error:
            self._fault = error
            self.stop()

    def _acknowledge(self) -> None:
        """Acknowledge the settled messages, in their order, after storing their births and what was refused."""
        self._refused.save()
        if self._machine.births_changed:
            self._remember()
        for key in self._machine.settled():
            for delivery in self._waiting.pop(key, ()):
                delivery.ack()

    def _do(self, actions: Iterable[Output]) -> None:
        """Route the outputs of the state machine: to the source, to ``report``, or to the destination."""
        for action in actions:
            if isinstance(action, ToSource):
                self._commands.put_nowait(action)
            elif isinstance(action, Refused):
                self._refused.add(action)
                self._report(action)
            else:
                self._outbox.append(action)
        self._wake.set()

    # The destination

    async def _run_destination(self) -> None:
        """Run sessions at the destination. Raises LostError if none starts for ``retry_s``, or RefusedError."""
        hostless = 0  # sessions in a row that ended without a birth
        while not self._stopping.is_set():
            if hostless >= len(self._destinations):
                hostless = 0
                await asyncio.sleep(_RETRY_S)
            try:
                async for attempt in AsyncRetrying(
                    wait=wait_exponential_jitter(multiplier=0.1, max=2, jitter=0.1),
                    stop=stop_after_delay(self._retry_s),
                    retry=retry_if_exception_type(LostError),
                    reraise=True,
                ):
                    with attempt:
                        link = await self._open()
            except LostError:
                if self._stopping.is_set():
                    return
                raise
            self._in_session, births = True, self.totals.sent["NBIRTH"]
            try:
                await self._session(link)
                self._destinations.rotate(-1)
                hostless = hostless + 1 if self.totals.sent["NBIRTH"] == births else 0
            except LostError:
                self.totals.lost += 1
            finally:
                self._in_session = False
                self._outbox.clear()
                self._machine.disconnected(utc_ms())
                self._acknowledge()

    async def _open(self) -> Client:
        """Store the next bdSeq, then connect with its will. Raises LostError or RefusedError."""
        place, will = self._destinations[0], self._machine.connect(utc_ms()).will
        self._remember()
        last_will = Will(will.topic, will.payload, will.qos, will.retain)
        link = place.client(deliver=self._from_destination, version=place.version, will=last_will)
        try:
            await link.open()
        except BaseException as error:
            if isinstance(error, LostError):
                self._destinations.rotate(-1)
            self._machine.disconnected(utc_ms())
            link.lost.set()  # what is half open is of no use
            await link.close()
            raise
        self.totals.sessions += 1
        return link

    async def _session(self, link: Client) -> None:
        """Run one connection until it ends. Raises LostError.

        Every disconnect asks for the will [tck-id-payloads-ndeath-will-message-publisher-disconnect-mqtt50].
        """
        watching = asyncio.ensure_future(self._wake_when_lost(link))
        try:
            self._outbox.clear()
            self._do(self._machine.connected(utc_ms()))
            while await self._perform(link):
                if self._machine.unconfirmed:
                    mark = self._machine.sent
                    await link.passed()
                    self._machine.confirmed(mark)
                    self._acknowledge()
                if self._stopping.is_set():
                    self._do(self._machine.leave(utc_ms()))
                    if await self._perform(link):
                        await link.close(with_will=True)
                    return
                self._do(self._machine.tick(utc_ms()))
                self._acknowledge()  # data that has waited in vain for its birth
                if not self._outbox:
                    await self._sleep()
        except BaseException:
            await link.close(with_will=True)
            raise
        finally:
            watching.cancel()

    async def _wake_when_lost(self, link: Client) -> None:
        await link.lost.wait()
        self._wake.set()

    async def _sleep(self) -> None:
        """Wait for a message or the next tick."""
        self._wake.clear()
        try:  # the source sends only a window at a time, so a long sleep would limit the drain
            async with asyncio.timeout(_BACKLOG_TICK_S if self._machine.waiting else _TICK_S):
                await self._wake.wait()
        except TimeoutError:
            pass

    async def _perform(self, link: Client) -> bool:
        """Perform the state machine's actions. Return False if it ended the session. Raises LostError."""
        while self._outbox:
            if link.lost.is_set():
                break
            match self._outbox.popleft():
                case Publish(topic, payload, qos, retain):
                    await link.send(topic, payload, qos, retain)
                    self.totals.sent[topic.split("/")[2]] += 1
                case Subscribe(filters):
                    await link.subscribe([Subscription(name) for name, _ in filters])
                case Disconnect():
                    await link.close(with_will=True)
                    return False
        if link.lost.is_set():
            raise LostError(link.lost_reason())
        return True

    def _from_destination(self, delivery: Delivery) -> None:
        self._do(self._machine.message(delivery.topic, delivery.payload, utc_ms(), retained=delivery.retain))
        delivery.ack()
