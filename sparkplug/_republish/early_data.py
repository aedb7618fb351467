"""Hold the data that a node has sent before its new birth, until that birth shows whether the aliases have changed."""

from collections.abc import Callable, Hashable
from typing import Final, NamedTuple, final

from sparkplug._republish.sequences import Sequence
from sparkplug.sequence import due
from sparkplug.topic import Topic

WAIT_MS: Final = 5000
BYTES_MAX: Final = 4_194_304
MESSAGES_MAX: Final = 1000


class Early(NamedTuple):
    key: Hashable
    topic: Topic
    data: bytes
    received: int | None
    sequence: Sequence
    since: int


@final
class EarlyData:
    """The waiting messages. They are not acknowledged meanwhile, which can keep the birth from being delivered, so a
    sequence that has waited in vain does not wait again.
    """

    def __init__(self) -> None:
        self._messages: list[Early] = []
        self._bytes = 0

    def hold(self, message: Early) -> bool:
        """Return False if the message must be handled now."""
        full = len(self._messages) >= MESSAGES_MAX or self._bytes + len(message.data) > BYTES_MAX
        if full or message.sequence.waited:
            return False
        self._messages.append(message)
        self._bytes += len(message.data)
        return True

    def born(self, birth: Topic) -> list[Early]:
        """Remove and return the messages that have waited for this birth."""
        return self._take(lambda one: (one.topic.id, one.topic.device) == (birth.id, birth.device))

    def expired(self, now: int) -> list[Early]:
        found = self._take(lambda one: due(one.since, WAIT_MS, now))
        for one in found:
            one.sequence.waited = True
        return found

    def _take(self, selects: Callable[[Early], bool]) -> list[Early]:
        found = list(filter(selects, self._messages))
        if found:
            self._messages = [one for one in self._messages if not selects(one)]
            self._bytes -= sum(len(one.data) for one in found)
        return found
