"""A session's queue of the Sparkplug data that waits for a birth. outbound/birth_queue.py fills and reorders it."""

from typing import Final, final

from mypy_extensions import i64

from gateway.broker.core.model.backlog import Backlog, Delivery
from gateway.broker.core.model.message import Message

TOPICS_MAX: Final = 256  # whose newest messages stay in RAM
NEWEST_BYTES_MAX: Final = 16_384  # of each of those messages


@final
class BirthQueue:
    """Only ``backlog`` is stored. Times are monotonic ms."""

    def __init__(self, backlog: Backlog) -> None:
        self.backlog = backlog
        self.copying: list[tuple[Delivery, Message]] = []  # originals, with their uncommitted copies
        self.newest: dict[bytes, Message] = {}  # by topic; when it is ready, so are the earlier ones of its topic
        self.knows_all_topics: bool = False  # ``newest`` has every topic in the queue
        self.pass_end: i64 = 0  # waiting messages below this offset move to the end
        self.next_pass_at: i64 = 0
        self.rests_until: i64 = 0

    def note_added(self, copy: Message) -> None:
        if self.backlog.count == 1:
            self._forget_topics()
        if copy.size <= NEWEST_BYTES_MAX and (copy.topic in self.newest or len(self.newest) < TOPICS_MAX):
            self.newest[copy.topic] = copy
        else:
            self.knows_all_topics = False

    def begin_pass(self, end: i64, next_pass_at: i64) -> None:
        self.pass_end = end
        self.next_pass_at = next_pass_at
        self._forget_topics()

    def rest(self, until: i64) -> None:
        self.rests_until = until

    def take_copying(self) -> list[tuple[Delivery, Message]]:
        copying = self.copying
        self.copying = []
        return copying

    def _forget_topics(self) -> None:
        self.newest = {}
        self.knows_all_topics = True
