"""End the series of a Sparkplug node or device at its death, and take them up again at its birth.

The time of each end is stored until the next birth. A node that the gateway's own restart has cut off is ended only if
it does not return, so a restart adds no row. Likewise, a device is ended if it does not follow its node's new birth.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Iterable
from functools import partial
from typing import Final, NamedTuple, final

from gateway.broker.core.model.node_lives import WAITING_MAX, Life
from gateway.broker.features.conversion.array_elements import Vanished
from gateway.broker.features.series_port import SeriesPort
from gateway.broker.machines.sources import node_of
from gateway.broker.services.base import Context
from gateway.common.base.value_options import SourceOptions
from gateway.common.util.threads import in_thread
from gateway.values.model import Value
lazy from gateway.broker.services.series.end_messages import EndMessage, messages_for_ends  # these load protobuf
lazy from gateway.broker.services.series.first_rows import messages_for_first_rows
lazy from gateway.broker.services.series.life_rows import ending_of, ends_of_elements, rows_at_birth

ROW_PREFIX: Final = "dead "  # followed by the topic of a birth; the row has the time of its end
RETURN_MS: Final = 60_000  # that a node has after the gateway's start, and a device after its node's birth
QUICK_RETURN_S: Final = 0.5  # an end waits so long, since a birth that follows at once may be dated before it
FINISH_S: Final = 3 * QUICK_RETURN_S  # that a stop gives the ends that wait


class _Death(NamedTuple):
    life: Life
    arrays: dict[str, dict[str, list[Value]]]  # the last elements of its arrays, by birth's topic and by metric


class _NodeBirth(NamedTuple):
    topic: str
    epoch: int
    utc_ms: int
    node_ms: int
    devices_due_at: int  # monotonic ms


def _note_returns(waiting: Iterable[Life | _Death | Vanished]) -> None:
    """Give each death the births that follow it."""
    open_deaths: dict[str, Life] = {}  # by the topic of each birth that they end
    for news in waiting:
        if isinstance(news, _Death):
            open_deaths |= {birth.topic: news.life for birth in news.life.births}
        elif isinstance(news, Life) and (death := open_deaths.pop(news.topic, None)) is not None:
            death.next_births[news.topic] = news


@final
class Deaths:
    """``receivers`` gives the destinations of values, and ``options`` today's reading options and tags."""

    def __init__(
        self, context: Context, receivers: Callable[[], list[str]], options: Callable[[], SourceOptions]
    ) -> None:
        self._context, self._receivers, self._options = context, receivers, options
        self._port = context.turn.router.port(SeriesPort)
        rows = context.take_rows(ROW_PREFIX)
        self._ended_at = {key.removeprefix(ROW_PREFIX): int(data) for key, data in rows.items() if data.isdigit()}
        self._waiting: deque[Life | _Death | Vanished] = deque(maxlen=WAITING_MAX)  # each Life is a birth
        self._task: asyncio.Task[None] | None = None
        self._return_by = context.turn.now() + RETURN_MS  # 0 once it has passed
        self._is_stopping = False
        self._node_births: deque[_NodeBirth] = deque(maxlen=WAITING_MAX)

    def run(self) -> None:
        news = self._port.take_lives()
        if news:
            self._note_node_births(news)
        while self._node_births and self._context.turn.now() >= self._node_births[0].devices_due_at:
            born = self._node_births.popleft()
            news += self._port.left_out_devices(born.topic, born.epoch, born.utc_ms, born.node_ms)
        if self._return_by and self._context.turn.now() >= self._return_by:
            self._return_by = 0
            news += self._absent_nodes()
        if news and not self._context.held and not self._is_stopping:
            self._waiting.extend(map(self._with_arrays, news))
            if self._task is None or self._task.done():
                self._task = asyncio.get_running_loop().create_task(self._work())

    def stop(self) -> None:
        self._is_stopping = True

    async def finish(self) -> None:
        """Write the ends that wait. If they take too long, the next start ends the nodes that are still dead."""
        if self._task is not None:
            await asyncio.wait([self._task], timeout=FINISH_S)
            self._task.cancel()

    def _with_arrays(self, news: Life | Vanished) -> Life | _Death | Vanished:
        """Note a death's arrays now, since the node's next life may have changed them when its series are ended."""
        if isinstance(news, Vanished) or news.is_birth:
            return news
        return _Death(news, {birth.topic: self._port.array_elements(birth.topic) for birth in news.births})

    def _note_node_births(self, news: list[Life | Vanished]) -> None:
        due_at = self._context.turn.now() + RETURN_MS
        for life in news:
            if isinstance(life, Life) and life.is_birth and life.births[-1].of_node:
                self._node_births.append(_NodeBirth(life.topic, life.epoch, life.utc_ms, life.node_ms, due_at))

    def _absent_nodes(self) -> list[Life]:
        """Return a death for each node that has not returned since the start, and forget the nodes that are gone."""
        for topic in [topic for topic in self._ended_at if not self._port.has_birth(topic)]:
            self._note(topic, 0)
        recorder = self._context.recorder
        if recorder is None or not recorder.previous_end:
            return []
        away_since = {node_of(one.source): one.since for one in recorder.presences.absences() if one.device is None}
        return self._port.absent_nodes(lambda key: away_since.get(key, recorder.previous_end))

    async def _work(self) -> None:
        while self._waiting:
            due = len(self._waiting)
            await asyncio.sleep(QUICK_RETURN_S)
            _note_returns(self._waiting)
            for _ in range(due):
                await self._follow(self._waiting.popleft())

    async def _follow(self, news: Life | _Death | Vanished) -> None:
        try:
            if isinstance(news, Vanished):
                self._end_elements(news)
            elif isinstance(news, _Death):
                await self._end(news.life, news.arrays)
            else:
                await self._take_up(news)
        except Exception as error:
            self._context.log.defect("ends of series", error)

    async def _end(self, death: Life, arrays: dict[str, dict[str, list[Value]]]) -> None:
        if not self._receivers():
            return
        is_of_device = "/DDEATH/" in death.topic
        for birth in death.births:
            last_row = death.last_rows[birth.topic]
            has_ended = birth.topic in self._ended_at and last_row <= self._ended_at[birth.topic]
            if has_ended or (is_of_device and birth.of_node):
                continue
            ending = await in_thread(partial(ending_of, death, birth, arrays[birth.topic], self._options()))
            self._publish(messages_for_ends(ending.ends))
            if ending.ends and not ending.is_continued:
                self._note(birth.topic, ending.ends[0].time)

    async def _take_up(self, born: Life) -> None:
        ended_at = self._ended_at.get(born.topic, 0)
        if not ended_at and not born.outdated_times:
            return
        self._publish(messages_for_first_rows(await in_thread(partial(rows_at_birth, born, ended_at, self._options()))))
        self._note(born.topic, 0)

    def _end_elements(self, vanished: Vanished) -> None:
        is_ended_by_death = vanished.topic in self._ended_at
        if is_ended_by_death:
            return
        self._publish(messages_for_ends(ends_of_elements(vanished, self._options())))

    def _publish(self, messages: Iterable[EndMessage]) -> None:
        for message in messages:
            self._port.publish_to_values(*message, self._receivers(), self._context.turn.now())
        self._context.turn.touch()

    def _note(self, topic: str, ended_at: int) -> None:
        """Store the time of an end; 0 deletes it."""
        if ended_at:
            self._ended_at[topic] = ended_at
        elif self._ended_at.pop(topic, None) is None:
            return
        data = str(ended_at).encode() if ended_at else None
        self._context.keep(ROW_PREFIX + topic, data, counts_as_pending=True)
        self._context.turn.touch()
