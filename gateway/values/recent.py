"""The messages of each topic on which a reading option is tried before it is suggested.

The last few cover only seconds, and one turn of a few devices. So a sample of the earlier ones is kept too. It is
pseudo-random, since a fixed step could meet the same device each time.
"""

from typing import Final, final

MESSAGES_MAX: Final = 8  # of one topic
TOPIC_BYTES_MAX: Final = 32_768
ALL_BYTES_MAX: Final = 1_048_576
EARLIER_MAX: Final = 32  # of one topic
EARLIER_TOPIC_BYTES_MAX: Final = 32_768
EARLIER_BYTES_MAX: Final = 1_048_576
EARLIER_AGE_MS: Final = 3_600_000  # so that a corrected device is no longer judged by its old messages
_HORIZON: Final = 2048  # about so many messages back, the sample thins out
_OVERHEAD_BYTES: Final = 150  # of a message in memory


@final
class Message:
    def __init__(self, payload: bytes, arrived: int, synchronised: bool) -> None:
        self.payload = payload
        self.arrived = arrived
        self.synchronised = synchronised


@final
class _Earlier:
    def __init__(self) -> None:
        self.by_topic: dict[str, list[Message]] = {}
        self._offered: dict[str, int] = {}
        self._bytes: int = 0
        self._seed: int = 1

    def _draw(self, below: int) -> int:
        """Lehmer's generator, since the core must stay deterministic."""
        self._seed = self._seed * 48_271 % 2_147_483_647
        return self._seed % below

    def offer(self, topic: str, message: Message) -> None:
        offered = min(self._offered.get(topic, 0) + 1, _HORIZON)
        messages = self.by_topic.setdefault(topic, [])
        while messages and abs(message.arrived - messages[0].arrived) > EARLIER_AGE_MS:
            offered -= offered // len(messages)  # those that it stood for
            self._bytes -= _size(topic, messages.pop(0))
        self._offered[topic] = offered
        size = _size(topic, message)
        most = min(EARLIER_MAX, EARLIER_TOPIC_BYTES_MAX // size)
        if offered > most and self._draw(offered) >= most:
            return
        messages.append(message)
        self._bytes += size
        while len(messages) > most or self._bytes > EARLIER_BYTES_MAX:
            self._bytes -= _size(topic, messages.pop(self._draw(len(messages))))

    def forget(self, topic: str) -> None:
        self._offered.pop(topic, None)
        for message in self.by_topic.pop(topic, []):
            self._bytes -= _size(topic, message)


@final
class Recent:
    """When it is full, a topic's new message can only replace its older ones."""

    def __init__(self) -> None:
        self._by_topic: dict[str, list[Message]] = {}
        self._bytes: int = 0
        self._earlier = _Earlier()

    def before(self, topic: str) -> list[Message]:
        """Return a sample of the messages before the last ones, the oldest first."""
        return self._earlier.by_topic.get(topic, [])

    def of(self, topic: str) -> list[Message]:
        """Return the last messages, the oldest first."""
        return self._by_topic.get(topic, [])

    def add(self, topic: str, message: Message) -> None:
        size = _size(topic, message)
        if size > TOPIC_BYTES_MAX:
            return
        messages = self._by_topic.setdefault(topic, [])
        messages.append(message)
        self._bytes += size
        most = min(MESSAGES_MAX, TOPIC_BYTES_MAX // size)
        while len(messages) > most or self._bytes > ALL_BYTES_MAX:
            oldest = messages.pop(0)
            self._bytes -= _size(topic, oldest)
            if messages:
                self._earlier.offer(topic, oldest)
        if not messages:
            self.forget(topic)

    def forget(self, topic: str) -> None:
        self._earlier.forget(topic)
        for message in self._by_topic.pop(topic, []):
            self._bytes -= _size(topic, message)


def _size(topic: str, message: Message) -> int:
    return _OVERHEAD_BYTES + len(topic) + len(message.payload)
