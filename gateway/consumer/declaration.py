"""Handler registrations, and their validation before connecting."""

import inspect
import zlib
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, Final, final

from gateway.common.base.topics import matches, overlap
from gateway.consumer.decoding import Decode, decoder
from gateway.consumer.outcome import Kind, OnDecodeError, OnError, Outcome
from gateway.consumer.settlement import Declared
from gateway.consumer.source import DeclarationError, MqttFilter, MqttTopic, Source, check_topic

_HASH_MAX: Final = 2_000_000  # a small identifier takes fewer bytes with each delivery

Handler = Callable[..., Any]
"""``async def handler(message)``, or a plain function, which runs in a thread; with ``batch`` it gets a list."""


@final
@dataclass(frozen=True)
class Registration:
    """One handler and its subscription."""

    handler: Handler
    source: Source
    qos: int = 1
    shared: str | None = None
    max_attempts: int | None = None
    dead_letter: str | None = None
    max_workers: int = 1
    batch: int | None = None
    decode: Decode = bytes
    on_error: OnError = "stop"
    on_decode_error: OnDecodeError = "dead_letter"

    @property
    def name(self) -> str:
        """The handler's name in logs and metrics."""
        return getattr(self.handler, "__name__", type(self.handler).__name__)

    @property
    def wire_filter(self) -> str:
        """The filter as it is sent in SUBSCRIBE."""
        return f"$share/{self.shared}/{self.source.filter}" if self.shared else self.source.filter

    @property
    def declared(self) -> Declared:
        """Return the retry settings common to all deliveries. The retry topic is omitted if a function computes it per
        message.
        """
        retry_to = self.source.retry_to
        return Declared(self.max_attempts, self.dead_letter, retry_to if isinstance(retry_to, str) else None)

    @property
    def is_async(self) -> bool:
        """Whether the handler is a coroutine function. Bound methods and callable objects are supported."""
        return any(map(inspect.iscoroutinefunction, (self.handler, type(self.handler).__call__)))

    def check(self, version: int) -> None:
        """Validate one registration. Raises DeclarationError."""
        where = f"{self.name}: {self.source!r}"
        if not isinstance(self.source, MqttTopic | MqttFilter):
            raise DeclarationError(f"{where}: expected a topic, MqttTopic or MqttFilter")
        if self.qos not in (0, 1, 2):
            raise DeclarationError(f"{where}: qos={self.qos!r}, expected 0, 1 or 2")
        if self.shared is not None and (not self.shared or any(char in self.shared for char in "/+#")):
            raise DeclarationError(f'{where}: shared="{self.shared}", expected a name without /, + and #')
        if self.shared and version < 5:
            raise DeclarationError(f"{where}: shared subscriptions need MQTT 5.0")
        self._check_retries(where, version)
        for name in ("max_workers", "batch"):
            number = getattr(self, name)
            if number is not None and number < 1:
                raise DeclarationError(f"{where}: {name}={number}, expected 1 or more")
        _check_policy(f"{where}: on_error", self.on_error, ("drop", "retry", "stop"))
        _check_policy(f"{where}: on_decode_error", self.on_decode_error, ("dead_letter", "drop", "retry", "stop"))
        decoder(self.decode)

    def _check_retries(self, where: str, version: int) -> None:
        if self.max_attempts is not None:
            if self.max_attempts < 1:
                raise DeclarationError(f"{where}: max_attempts={self.max_attempts}, expected 1 or more")
            if version < 5:
                raise DeclarationError(
                    f"{where}: max_attempts needs MQTT 5.0: attempts are counted in a user property, and 3.1.1 has none"
                )
        if self.dead_letter is not None:
            check_topic(self.dead_letter, f"{where}: dead_letter")
        if self.source.retry_to is None and self._makes_copies():
            raise DeclarationError(
                f"{where}: retries need a topic for the copies, expected MqttFilter(..., retry_to=TOPIC)"
            )

    def _makes_copies(self) -> bool:
        """Tell whether the registration can produce retry copies, other than dead letters."""
        policies = (self.on_error, self.on_decode_error)
        after = any(isinstance(policy, Outcome) and policy.kind is Kind.RETRY_AFTER for policy in policies)
        cap = self.declared.cap
        return after if cap is None else cap > 1


def _check_policy(where: str, policy: object, words: tuple[str, ...]) -> None:
    if not isinstance(policy, Outcome) and policy not in words:
        named = ", ".join(f'"{word}"' for word in words)
        raise DeclarationError(f"{where}={policy!r}: expected {named} or an outcome such as retry_after(5)")


@final
@dataclass(frozen=True)
class Subscription:
    """One subscription and the handlers that take turns receiving its messages. ``identifier`` is derived from the
    filter, so that messages queued for an earlier run reach their handler even if the registrations have changed.
    """

    wire_filter: str
    plain: str
    qos: int
    identifier: int
    registrations: tuple[Registration, ...]

    @property
    def mixes_retries(self) -> bool:
        """Whether this is the retry topic of handlers with different filters."""
        return len({registration.wire_filter for registration in self.registrations}) > 1


def subscriptions(registrations: Sequence[Registration], version: int) -> list[Subscription]:
    """Return all subscriptions, including retry topics without a handler of their own. Raises DeclarationError."""
    if not registrations:
        raise DeclarationError("no handlers are registered: call @app.subscribe(...) before run()")
    found: dict[str, Subscription] = {}
    for registration in registrations:
        registration.check(version)
        _add(found, registration, registration.wire_filter, registration.source.filter)
    filters = [subscription.plain for subscription in found.values()]
    for registration in registrations:
        if registration.dead_letter is not None:
            for filter in filters:
                if matches(filter, registration.dead_letter):
                    raise DeclarationError(
                        f'{registration.name}: dead_letter="{registration.dead_letter}" matches '
                        f'the consumer\'s own filter "{filter}": dead letters would loop'
                    )
        copies = registration.declared.copy_to
        if copies is not None and not any(matches(filter, copies) for filter in filters):
            if registration.dead_letter == copies:
                raise DeclarationError(f'{registration.name}: retry_to and dead_letter are both "{copies}"')
            _add(
                found, registration, f"$share/{registration.shared}/{copies}" if registration.shared else copies, copies
            )
    _check_dead_letters(registrations, found)
    wanted = list(found.values())
    if version < 5:
        check_overlaps(wanted, "MQTT 3.1.1 has no subscription identifiers")
    return wanted


def _check_dead_letters(registrations: Sequence[Registration], found: dict[str, Subscription]) -> None:
    """Check the dead-letter topics again, now that the retry topics are included."""
    for registration in registrations:
        for subscription in found.values():
            if registration.dead_letter is not None and matches(subscription.plain, registration.dead_letter):
                raise DeclarationError(
                    f'{registration.name}: dead_letter="{registration.dead_letter}" is also a retry topic'
                )


def _add(found: dict[str, Subscription], registration: Registration, wire: str, plain: str) -> None:
    known = found.get(wire)
    if known is None:
        taken = {subscription.identifier for subscription in found.values()}
        identifier = zlib.crc32(wire.encode()) % _HASH_MAX + 1
        while identifier in taken:
            identifier += 1
        found[wire] = Subscription(wire, plain, registration.qos, identifier, (registration,))
    elif registration not in known.registrations:
        if known.qos != registration.qos:
            raise DeclarationError(
                f'{registration.name}: "{wire}" is subscribed to with QoS {known.qos} and {registration.qos}, '
                "expected one"
            )
        found[wire] = Subscription(
            wire, plain, registration.qos, known.identifier, (*known.registrations, registration)
        )


def check_overlaps(wanted: Sequence[Subscription], why: str) -> None:
    """Refuse overlapping filters if subscription identifiers are unavailable, citing ``why``.

    Raises DeclarationError.
    """
    for i, subscription in enumerate(wanted):
        for other in wanted[:i]:
            if overlap(subscription.plain, other.plain):
                raise DeclarationError(
                    f'"{subscription.wire_filter}" and "{other.wire_filter}" overlap, and {why}: '
                    "their deliveries cannot be told apart"
                )
