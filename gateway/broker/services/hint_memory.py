"""Give the memory of hints (values/watch) what the core cannot find itself: the site's zone, and the history.

A store that has never had that memory learns from its last messages at the start. So a running plant gets no doubts.
"""

import contextlib
import time
from collections import defaultdict
from collections.abc import Iterator
from typing import Final, final

from gateway.broker.core.model.message import SYNCHRONISED, Message
from gateway.broker.features.conversion.port import ConversionPort
from gateway.broker.history import reader
from gateway.broker.services.base import Context, Service
from gateway.broker.store.admin import queue_reader
from gateway.broker.store.db.connection import DATABASE
from gateway.common.base.carried_decisions import ends_in
from gateway.common.base.stamp import is_sparkplug
from gateway.common.settings.table import Settings
from gateway.values.watch.arrival import Arrival

_ZONE_CHECK_MS: Final = 60_000
_PER_TOPIC_MAX: Final = 24  # messages to learn from
_MESSAGES_MAX: Final = 20_000  # shared among the topics
_BYTES_MAX: Final = 16 << 20  # of the history, and as much of the log
_LOGGED_MAX: Final = 10_000
_SEARCH_S: Final = 2.0  # the start waits for the search, and then for the learning
_LEARNING_S: Final = 6.0


@final
class HintMemory(Service):
    def __init__(self, context: Context, settings: Settings) -> None:
        super().__init__(context, settings)
        self._port = context.turn.router.port(ConversionPort)
        self._zone_checked = 0
        self._check_zone(context.turn.now())
        if not self._port.has_learned_history:
            if self._port.has_earlier_messages():
                self._learn(settings)
            self._port.note_learned_history(context.turn.now())

    def run(self) -> None:
        now = self.context.turn.now()
        if now - self._zone_checked > _ZONE_CHECK_MS:
            self._check_zone(now)

    def _check_zone(self, now: int) -> None:
        """The offset changes with daylight saving time."""
        self._zone_checked = now
        self._port.watch.dating.site_offset = 1000 * time.localtime().tm_gmtoff

    def _learn(self, settings: Settings) -> None:
        by_topic: dict[str, dict[int, Arrival]] = defaultdict(dict)  # by offset
        for message, arrived in _last_messages(settings):
            if arrived and message.payload and not is_sparkplug(message.topic) and not ends_in(message.props):
                topic = message.topic.decode(errors="replace")
                options = settings.source_options.for_topic(topic)
                is_synchronised = message.clock_state == SYNCHRONISED
                by_topic[topic][message.offset] = Arrival(topic, message.payload, arrived, is_synchronised, options)
        share = min(max(_MESSAGES_MAX // max(len(by_topic), 1), 1), _PER_TOPIC_MAX)
        began = time.monotonic()
        for arrivals in by_topic.values():
            spent_s = time.monotonic() - began
            if spent_s > _LEARNING_S:
                break
            count = share if spent_s < _LEARNING_S / 2 else 1  # one message tells the most
            self._port.watch.learn_from([arrivals[offset] for offset in sorted(arrivals)[-count:]])


def _last_messages(settings: Settings) -> Iterator[tuple[Message, int]]:
    """Yield the last messages of each topic with their arrival. The health reports a damaged store or history."""
    with contextlib.suppress(queue_reader.QueueError):
        for waiting in queue_reader.newest(settings.data_dir / DATABASE, _LOGGED_MAX, _BYTES_MAX):
            yield waiting.message, waiting.arrived
    counts: dict[str, int] = defaultdict(int)

    def is_wanted(topic: str) -> bool:
        return counts[topic] < _PER_TOPIC_MAX and not is_sparkplug(topic.encode())

    deadline, room = time.monotonic() + _SEARCH_S, _BYTES_MAX
    with contextlib.suppress(OSError):
        for block in reader.blocks_backwards(settings.data_dir, is_wanted):
            for stored in reversed(block):
                topic = stored.message.topic.decode(errors="replace")
                if is_wanted(topic):
                    counts[topic] += 1
                    room -= stored.message.size
                    yield stored.message, stored.arrived
            if room <= 0 or time.monotonic() > deadline:
                return
