"""End the series of a Sparkplug node or device at its death, and take them up again at its birth.

The time of each end is stored until the next birth. ``lost_sources`` adds the deaths of the nodes and devices that
stay away without one.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Final, NamedTuple, final

from gateway.broker.core.model.node_lives import WAITING_MAX, Life
from gateway.broker.features.conversion.array_elements import Vanished
from gateway.broker.features.series_port import SeriesPort
from gateway.broker.services.base import Context
from gateway.common.base.value_options import SourceOptions
from gateway.common.util.threads import in_thread
from gateway.values.model import Value
lazy from gateway.broker.services.series.end_messages import End, EndMessage, messages_for_ends  # these load protobuf
lazy from gateway.broker.services.series.first_rows import messages_for_first_rows
lazy from gateway.broker.services.series.life_rows import ending_of, ends_of_elements, rows_at_birth

ROW_PREFIX: Final = "dead "  # followed by the topic of a birth; the row has the time of its end
QUICK_RETURN_S: Final = 0.5  # an end waits so long, since a birth that follows at once may be dated before it
FINISH_S: Final = 3 * QUICK_RETURN_S  # that a stop gives the ends that wait


class _Death(NamedTuple):
    life: Life
    arrays: dict[str, dict[str, list[Value]]]  # the last elements of its arrays, by birth's topic and by metric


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
        self._is_stopping = False
        self.on_ends: Callable[[list[End]], None] = lambda ends: None  # of a node, whose buffer may fill their time
        for topic in [topic for topic in self._ended_at if not self._port.has_birth(topic)]:
            self._note(topic, 0)

    def take(self, news: Sequence[Life | Vanished]) -> None:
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
                if not is_of_device:
                    self.on_ends(ending.ends)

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
