"""The consumer SDK: programs that read from a broker and settle each message.

    from gateway.consumer.app import Consumer, MqttTopic, retry_after

    app = Consumer("mqtt://127.0.0.1", client_id="press-7")

    @app.subscribe(MqttTopic("press/7/temp"), max_attempts=5, dead_letter="dead/press", decode="json")
    async def on_temperature(message):
        ...

    asyncio.run(app.run())

See docs/reference/consumer.md.
"""

import asyncio
import contextlib
import re
import signal
import ssl
import threading
from collections.abc import Callable, Iterator, Sequence
from datetime import timedelta
from pathlib import Path
from typing import Final, Literal, final

lazy from prometheus_client import CollectorRegistry

from gateway.client import Client, LostError, RefusedError
from gateway.consumer.address import address_of
from gateway.consumer.connection import BrokerTransport, first
from gateway.consumer.declaration import Handler, Registration, subscriptions
from gateway.consumer.decoding import Decode, DecodeError
from gateway.consumer.dispatch import Dispatcher
from gateway.consumer.handling import HandlerError
from gateway.consumer.journal import JournalError
from gateway.consumer.message import Message
from gateway.consumer.outcome import OnDecodeError, OnError, Outcome, ack, drop, let_go, retry, retry_after
from gateway.consumer.settlement import RETRY_COUNT, AckError
from gateway.consumer.source import DeclarationError, MqttFilter, MqttTopic, Source
from gateway.consumer.stats import HandlerStats, Stats
lazy from gateway.consumer.metrics import register

__all__ = [
    "AckError",
    "Consumer",
    "DeclarationError",
    "DecodeError",
    "HandlerError",
    "HandlerStats",
    "JournalError",
    "LostError",
    "Message",
    "MqttFilter",
    "MqttTopic",
    "Outcome",
    "RefusedError",
    "Stats",
    "ack",
    "drop",
    "let_go",
    "retry",
    "retry_after",
]

WEEK_S: Final = 604_800
WINDOW: Final = 200  # the default of ``receive_maximum``
_VERSIONS: Final = {"5.0": 5, "3.1.1": 4}


@final
class Consumer:
    """A set of handlers that share one MQTT session.

    Args:
        url: ``mqtt://user@host:port`` or ``mqtts://...``.
        client_id: identifies the session.
        session_expiry: seconds that the broker keeps the session while offline; 0 = no queueing or redelivery.
        receive_maximum: messages of QoS 1 and 2 that may be unsettled at once, 1 to 65535.
        version: "5.0", or "3.1.1", which has no attempts, no shared subscriptions and no overlapping filters.
        password, tls: a password kept out of the URL, and a TLS context other than the system default.
        journal: the file for copies that the broker cannot delay, or that have no subscriber yet; created on first use.
        retry_count: the user property that carries a copy's attempt count.
        on_error, on_decode_error: the default policies for all handlers.
        shutdown_timeout: seconds to wait for handlers and copies at shutdown; None = no limit.

    Raises DeclarationError.
    """

    def __init__(
        self,
        url: str,
        *,
        client_id: str,
        session_expiry: float | timedelta = WEEK_S,
        receive_maximum: int = WINDOW,
        version: Literal["5.0", "3.1.1"] = "5.0",
        password: str | None = None,
        tls: ssl.SSLContext | None = None,
        keepalive: int = 30,
        journal: str | Path | None = None,
        retry_count: str = RETRY_COUNT,
        on_error: OnError = "stop",
        on_decode_error: OnDecodeError = "dead_letter",
        shutdown_timeout: float | None = 30.0,
    ) -> None:
        if not client_id:
            raise DeclarationError("client_id: expected a name, which identifies the session")
        if not 1 <= receive_maximum <= 65_535:
            raise DeclarationError(f"receive_maximum={receive_maximum}: expected 1 to 65535")
        if not 0 <= keepalive <= 65_535:
            raise DeclarationError(f"keepalive={keepalive}: expected 0 to 65535 seconds")
        if version not in _VERSIONS:
            raise DeclarationError(f'version={version!r}: expected "5.0" or "3.1.1"')
        expiry_s = session_expiry.total_seconds() if isinstance(session_expiry, timedelta) else session_expiry
        if not 0 <= expiry_s <= 0xFFFF_FFFF:
            raise DeclarationError(f"session_expiry={session_expiry!r}: expected 0 to 4294967295 seconds")
        self.client_id: str = client_id
        self.receive_maximum: int = receive_maximum
        self.version: int = _VERSIONS[version]
        self.retry_count: str = retry_count
        self.journal: Path = Path(journal or f"{re.sub(r'[^A-Za-z0-9._-]', '_', client_id)}.copies.db")
        self.shutdown_timeout: float | None = shutdown_timeout
        self._address = address_of(url, password, tls)
        self._expiry_s = int(expiry_s)
        self._keepalive = keepalive
        self._on_error, self._on_decode_error = on_error, on_decode_error
        self._registrations: list[Registration] = []
        self._dispatcher: Dispatcher | None = None
        self._last: Stats | None = None

    def subscribe[H: Handler](
        self,
        source: Source | str,
        *,
        qos: int = 1,
        shared: str | None = None,
        max_attempts: int | None = None,
        dead_letter: str | None = None,
        max_workers: int = 1,
        batch: int | None = None,
        decode: Decode = bytes,
        on_error: OnError | None = None,
        on_decode_error: OnDecodeError | None = None,
    ) -> Callable[[H], H]:
        """Return a decorator that registers a handler for ``source``.

        Args:
            source: MqttTopic (a plain string is one) or MqttFilter.
            qos: 0, 1 or 2.
            shared: the group that shares the deliveries ($share).
            max_attempts: the maximum number of deliveries per message, including the first.
            dead_letter: the topic for messages that fail their last attempt (the first, without ``max_attempts``).
            max_workers: the maximum number of concurrent handler calls; 1 preserves message order.
            batch: pass lists of up to this many messages, collected for at most 20 ms.
            decode: ``bytes``, ``str``, ``"json"``, ``"sparkplug"``, a dataclass, a pydantic model, or a function.
            on_error: the policy for an exception: "stop", "drop", "retry", or an outcome such as retry_after(5).
            on_decode_error: the policy for an undecodable payload; "dead_letter" drops it if no such topic is set.

        Raises DeclarationError. Conflicts between handlers are reported by ``run``.
        """
        place = MqttTopic(source) if isinstance(source, str) else source

        def register(handler: H) -> H:
            registration = Registration(
                handler,
                place,
                qos,
                shared,
                max_attempts,
                dead_letter,
                max_workers,
                batch,
                decode,
                self._on_error if on_error is None else on_error,
                self._on_decode_error if on_decode_error is None else on_decode_error,
            )
            registration.check(self.version)
            self._registrations.append(registration)
            return handler

        return register

    @property
    def registrations(self) -> Sequence[Registration]:
        """The registered handlers."""
        return tuple(self._registrations)

    @property
    def stats(self) -> Stats:
        """Return the current statistics, or the final ones after ``run`` has ended."""
        if self._dispatcher is not None:
            return self._dispatcher.stats()
        return self._last or Stats(False, 0, self.receive_maximum, 0, 0, 0, 0, 0, 0, 0)

    def metrics(self, registry: CollectorRegistry | None = None) -> None:
        """Export ``stats`` to a Prometheus registry, by default the global one. Needs prometheus_client."""
        register(lambda: self.stats, registry)

    def stop(self) -> None:
        """End ``run`` gracefully: finish handlers, publish retry copies and keep the session."""
        if self._dispatcher is not None:
            self._dispatcher.stop()

    async def run(self, *, signals: bool = True) -> None:
        """Consume until ``stop``, or until SIGINT or SIGTERM if ``signals`` is set (main thread only).

        Raises DeclarationError, RefusedError (permanent refusal or session takeover),
        JournalError, and HandlerError under ``on_error="stop"``.
        """
        if self._dispatcher is not None:
            raise RuntimeError("this consumer is already running")
        wanted = subscriptions(self._registrations, self.version)
        broker = BrokerTransport(self.receive_maximum, self._expiry_s)
        dispatcher = Dispatcher(wanted, broker, self.journal, self.retry_count, self.version)
        client = self._client(dispatcher, broker)
        broker.attach(client, dispatcher)
        self._dispatcher = dispatcher
        running: asyncio.Task[None] | None = None
        with _signals(self.stop) if signals else contextlib.nullcontext():
            try:
                await dispatcher.start()
                running = asyncio.ensure_future(client.run())
                await first(running, client.connected, dispatcher.stopped)
                if client.connected.is_set() and not dispatcher.stopped.is_set():
                    await broker.subscribe(wanted)
                await first(running, dispatcher.stopped)
            finally:
                self._last = dispatcher.stats()
                ended = running is not None and running.done()
                await dispatcher.finish(self.shutdown_timeout, reachable=not ended)
                await client.close()
                if running is not None:
                    await asyncio.wait({running})
                self._last, self._dispatcher = dispatcher.stats(), None
        if dispatcher.failure is not None:
            raise dispatcher.failure
        if running is not None:
            running.result()

    def _client(self, dispatcher: Dispatcher, broker: BrokerTransport) -> Client:
        address = self._address
        return Client(
            address.host,
            address.port,
            client_id=self.client_id,
            version=self.version,
            clean=not self._expiry_s,
            expiry_s=self._expiry_s,
            receive_maximum=self.receive_maximum,
            keepalive_s=self._keepalive,
            username=address.username,
            password=address.password,
            tls=address.tls,
            deliver=dispatcher.deliver,
            on_connected=broker.on_connected,
            on_lost=broker.on_lost,
        )


@contextlib.contextmanager
def _signals(stop: Callable[[], None]) -> Iterator[None]:
    """Stop on SIGINT and SIGTERM, if this is the main thread."""
    loop = asyncio.get_running_loop()
    wanted = (signal.SIGINT, signal.SIGTERM) if threading.current_thread() is threading.main_thread() else ()
    for subscription in wanted:
        loop.add_signal_handler(subscription, stop)
    try:
        yield
    finally:
        for subscription in wanted:
            loop.remove_signal_handler(subscription)
