"""The message passed to handlers, and the SDK's interface to the transport."""

from typing import NamedTuple, Protocol, final

from gateway.consumer.settlement import count_of
from gateway.mqtt.packets import Properties


class Delivery(Protocol):
    """A received message, settled once by ``ack`` or ``leave``, in any order."""

    @property
    def topic(self) -> str: ...
    @property
    def qos(self) -> int: ...
    @property
    def retain(self) -> bool: ...
    @property
    def dup(self) -> bool: ...
    @property
    def payload(self) -> bytes: ...
    @property
    def expiry_s(self) -> int: ...
    @property
    def subscription_identifiers(self) -> list[int]: ...
    @property
    def properties(self) -> Properties: ...
    @property
    def user_properties(self) -> list[tuple[str, str]]: ...
    def ack(self) -> bool:
        """Acknowledge the message. Returns False if no acknowledgement will be sent."""
        ...

    def leave(self) -> None:
        """Leave the message unacknowledged."""
        ...


@final
class Outgoing(NamedTuple):
    """A message to publish; ``properties`` is None below MQTT 5.0."""

    topic: str
    payload: bytes
    qos: int
    properties: Properties | None = None


@final
class Message[T]:
    """A message passed to a handler. ``value`` is the decoded payload, ``payload`` the raw bytes."""

    __slots__ = ("_count_name", "_delivery", "value")

    value: T

    def __init__(self, value: T, delivery: Delivery, count_name: str) -> None:
        self.value = value
        self._delivery = delivery
        self._count_name = count_name

    @property
    def topic(self) -> str:
        return self._delivery.topic

    @property
    def payload(self) -> bytes:
        return self._delivery.payload

    @property
    def qos(self) -> int:
        """The QoS of this delivery."""
        return self._delivery.qos

    @property
    def retain(self) -> bool:
        """Whether this is a retained message rather than a live one."""
        return self._delivery.retain

    @property
    def dup(self) -> bool:
        """Whether the broker marked this as a redelivery."""
        return self._delivery.dup

    @property
    def attempt(self) -> int:
        """The attempt number: 1 for the first delivery, plus one for each retry copy."""
        return 1 + count_of(self._delivery.user_properties, self._count_name)

    @property
    def user_properties(self) -> list[tuple[str, str]]:
        """The user properties in the publisher's order, including duplicates; empty on 3.1.1."""
        return self._delivery.user_properties

    @property
    def content_type(self) -> str | None:
        """The MQTT 5.0 Content Type, or None."""
        return self._delivery.properties.content_type

    @property
    def response_topic(self) -> str | None:
        """The MQTT 5.0 Response Topic, or None."""
        return self._delivery.properties.response_topic

    @property
    def correlation_data(self) -> bytes | None:
        """The MQTT 5.0 Correlation Data to include in a response."""
        return self._delivery.properties.correlation_data

    @property
    def expiry_s(self) -> int:
        """The remaining Message Expiry Interval on arrival, in seconds; -1 = no expiry."""
        return self._delivery.expiry_s

    def __repr__(self) -> str:
        return f"Message({self.topic!r}, attempt {self.attempt}, {self.value!r})"


@final
class Joint:
    """A delivery shared by several handlers, acknowledged only if all of them acknowledge it."""

    __slots__ = ("_left", "_open", "delivery")

    delivery: Delivery

    def __init__(self, delivery: Delivery, handlers: int) -> None:
        self.delivery = delivery
        self._open = handlers
        self._left = False

    def ack(self) -> bool:
        return self._finish_handler(False)

    def leave(self) -> None:
        self._finish_handler(True)

    def _finish_handler(self, left: bool) -> bool:
        self._open -= 1
        self._left = self._left or left
        if self._open:
            return True
        if self._left:
            self.delivery.leave()
            return True
        return self.delivery.ack()
