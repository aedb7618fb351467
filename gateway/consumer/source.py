"""The topic or filter that a handler subscribes to, and its validation."""

from collections.abc import Callable
from typing import Any, Final, final

from gateway.common.base.topics import check_filter
from gateway.consumer.message import Message

TOPIC_BYTES_MAX: Final = 65_535

type RetryTo = str | Callable[[Message[Any]], str]
"""The topic for retry copies, or a function that derives it from the message."""


@final
class DeclarationError(Exception):
    """An invalid consumer or handler declaration. The consumer does not start."""


def check_topic(topic: str, what: str) -> str:
    """Return ``topic`` if it is a valid topic name. Raises DeclarationError, prefixed with ``what``."""
    if "+" in topic or "#" in topic:
        raise DeclarationError(f'{what}: "{topic}" contains a wildcard, expected one topic')
    if not check_filter(topic, 0) or not _fits(topic):
        raise DeclarationError(f'{what}: "{topic}" is not a valid topic')
    return topic


def _fits(text: str) -> bool:
    try:
        return len(text.encode()) <= TOPIC_BYTES_MAX
    except UnicodeEncodeError:
        return False


@final
class MqttTopic:
    """A single topic, which also receives its retry copies. Raises DeclarationError for a wildcard."""

    filter: str
    retry_to: RetryTo | None

    def __init__(self, topic: str) -> None:
        if "+" in topic or "#" in topic:
            raise DeclarationError(
                f'MqttTopic("{topic}"): a wildcard needs MqttFilter, since nothing can be published to it'
            )
        self.filter = check_topic(topic, f'MqttTopic("{topic}")')
        self.retry_to = topic

    def __repr__(self) -> str:
        return f'MqttTopic("{self.filter}")'


@final
class MqttFilter:
    """A topic filter. ``retry_to`` is the topic for retry copies, which cannot be published to a filter.

    The handler also subscribes to ``retry_to`` unless one of the consumer's filters matches it. If ``retry_to`` is a
    function, some subscription must match the topics that it returns. Raises DeclarationError.
    """

    filter: str
    retry_to: RetryTo | None

    def __init__(self, filter: str, *, retry_to: RetryTo | None = None) -> None:
        if not check_filter(filter, 0) or not _fits(filter):
            raise DeclarationError(f'MqttFilter("{filter}"): invalid topic filter')
        if filter == "$share" or filter.startswith("$share/"):
            raise DeclarationError(f'MqttFilter("{filter}"): expected the plain filter and shared="GROUP"')
        if isinstance(retry_to, str):
            check_topic(retry_to, f'MqttFilter("{filter}"): retry_to')
        self.filter = filter
        self.retry_to = retry_to

    def __repr__(self) -> str:
        return f'MqttFilter("{self.filter}")'


type Source = MqttTopic | MqttFilter
