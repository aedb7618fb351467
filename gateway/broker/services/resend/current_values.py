"""Send a new destination the current values of what it takes: retained messages, and those of Sparkplug nodes.

Only stored messages are copied, with their times and ties, so a row that the destination already has stays as it is.
The copies go to this destination alone, like those of a resend.
"""

from typing import Final, final

from gateway.broker.core.model.message import UNDATED, Message
from gateway.broker.features.resend_port import ResendPort
from gateway.broker.machines.sources import of_topic
from gateway.broker.report.closures import CURRENT_VALUES
from gateway.broker.report.traffic import TrafficRow
from gateway.broker.services.base import Context
from gateway.broker.services.resend.intake import NewTopics
from gateway.broker.services.resend.node_values import NodeValues
from gateway.broker.services.resend.waiting import StoppedError, Waits
from gateway.common.base.stamp import RECEIVED_KEY, is_sparkplug
from gateway.common.settings.groups.output import OutputRow
from gateway.common.util.threads import in_thread

ROOM_MS: Final = 600_000  # how long the destination's queue may have no room
NOTED_MAX: Final = 2000  # sources whose values the report knows to be current
COUNTED_WITHIN_MS: Final = 10_000  # after its arrival, since a message may first wait for the store


def _last_messages(rows: list[TrafficRow]) -> dict[str, int]:
    """Return when each topic has had its last message, in UTC ms."""
    latest: dict[str, int] = {}
    for row in sorted(rows, key=lambda row: row.last):
        names, _counts, lasts = row.totals()
        latest.update(zip(names, lasts, strict=True))
    return latest


def _is_outdated(retained: Message, arrived: int, last_message: int) -> bool:
    """Tell whether its device has gone on without the retain flag. Another gateway's time of arrival says nothing."""
    return last_message > arrived + COUNTED_WITHIN_MS and RECEIVED_KEY not in retained.props


@final
class CurrentValues:
    """Create it when the queue begins to take the topics, since later messages reach the queue by themselves.

    Only an ``output`` gets retained messages here. A collector or an uplink gets them when it subscribes.
    """

    def __init__(self, context: Context, queue: str, topics: NewTopics, output: OutputRow | None) -> None:
        self._context = context
        self._queue = queue
        self._topics = topics
        self._output = output
        self._port = context.turn.router.port(ResendPort)
        self._waits = Waits(context.turn, lambda: None)
        self._retained = [] if output is None else [self._port.retained_now(filter) for filter in topics.filters]
        self._arrivals: set[int] = set()  # of the queued values, in UTC ms
        self._sources: set[str] = set()  # likewise
        self._created = context.utc()
        self._nodes = NodeValues(context, queue, topics, self._enqueue)

    async def send(self) -> None:
        try:
            await self._send_retained()
            await self._nodes.send()
            if (recorder := self._context.recorder) is not None:
                noted = sorted(self._sources)[:NOTED_MAX]
                recorder.lost_rows.note_given(self._queue, noted, CURRENT_VALUES, self._created, self._created)
        except StoppedError as error:
            self._context.log.warning(f"{self._queue} lacks the values that have not changed: {error}")
        except Exception as error:
            self._context.log.defect("current values", error)
        self._context.note_current_values(self._queue, self._arrivals)

    async def _send_retained(self) -> None:
        if self._output is None:
            return
        retention_ms = 1000 * self._output.retention
        kept_since = self._context.utc() - retention_ms if retention_ms else 0
        retired, recorder = self._context.retired_topics(), self._context.recorder
        traffic = [] if recorder is None else recorder.traffic.rows(recorder.offset_ms())
        last_messages = await in_thread(lambda: _last_messages(traffic))
        for scan in self._retained:
            while (original := self._port.next_retained(scan)) is not None:
                topic = original.topic.decode()
                arrived, clock = self._port.clock.time_of(original, 0)
                is_wanted = self._topics.first_filter_for(topic) == scan.filter and not is_sparkplug(original.topic)
                is_current = clock != UNDATED and arrived >= kept_since and not retired.has_left(topic, arrived)
                if is_wanted and is_current and not _is_outdated(original, arrived, last_messages.get(topic, 0)):
                    # The flag gives the copy the row keys of its original, also if that has no log offset.
                    copy = Message(original.topic, original.payload, 1, True, original.props, original.expires_at)
                    await self._enqueue(original, copy)
                await self._waits.step()

    async def _enqueue(self, original: Message, copy: Message) -> None:
        """Raises StoppedError."""
        port, now, topic = self._port, self._context.turn.now, copy.topic.decode()

        def obstacle() -> str:
            target = port.target(self._queue, topic)
            return "" if target is None else port.obstacle(target, copy.size, now())

        receiver = port.receiver_of([self._queue])
        if receiver and is_sparkplug(copy.topic) and not port.may_stand_for_line(topic, receiver, copy):
            return
        await self._waits.until_clear(obstacle, ROOM_MS)
        if (target := port.target(self._queue, topic)) is not None:
            self._arrivals.add(port.queue(target, original, copy, False, now()).arrived_utc)
            self._sources.add(of_topic(topic))
            self._context.turn.touch()
