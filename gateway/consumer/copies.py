"""Publish retry copies: at once, through the broker's ``$delayed`` topics, or through the local journal.

``make`` reports a copy as safe once the broker has acknowledged it or the journal has it on disk. If the broker answers
that nobody subscribes to it, the copy waits in the journal too.
"""

import asyncio
import contextlib
import logging
import math
import time
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple, final

from tenacity import AsyncRetrying, retry_if_result, wait_exponential

from gateway.consumer.journal import Journal, JournalError, Waiting
from gateway.consumer.message import Outgoing
from gateway.mqtt import reasons

DELAYED_MAX_S: Final = 4_294_967
"""The longest delay that ``$delayed`` takes."""
JOURNALED_MAX: Final = 100_000
"""With so many copies in the journal, it takes none that lacks a subscriber."""
UNHEARD_RETRY_MS: Final = 30_000

_DELAYED_TOPIC_MAX: Final = 65_535 - len(f"$delayed/{DELAYED_MAX_S}/")
_TRANSIENT: Final = frozenset(
    {reasons.UNSPECIFIED_ERROR, reasons.IMPLEMENTATION_SPECIFIC_ERROR, reasons.QUOTA_EXCEEDED}
)
_PAUSE_MIN_S: Final = 0.1
_PAUSE_MAX_S: Final = 30.0
_POLL_S: Final = 1.0  # another consumer may write to the same journal
_BURST: Final = 100  # due copies that are read from the journal at a time

_log = logging.getLogger("forebay.consumer")

type Publish = Callable[[Outgoing], Awaitable[int]]
"""Resolves with the broker's reason code, over as many connections as it takes. Raises what ends it for good."""


def _boottime_ms() -> int:
    return time.clock_gettime_ns(getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)) // 1_000_000


def _boot() -> str:
    try:
        return Path("/proc/sys/kernel/random/boot_id").read_text(encoding="ascii").strip()
    except OSError:
        return f"since {_boottime_ms()}"  # never that of another run


class _Addition(NamedTuple):
    """A retry copy that waits for the next write of the journal."""

    message: Outgoing
    delay_ms: int | None  # None = until it has a subscriber
    stored: asyncio.Future[None]


@final
class Copies:
    """Publishes retry copies. ``through_broker`` tells whether the connected broker supports ``$delayed``."""

    def __init__(self, publish: Publish, journal: Path, clock_ms: Callable[[], int] = _boottime_ms) -> None:
        self.through_broker: bool = False
        self.journaled: int = 0  # copies that wait in the journal
        self.expired: int = 0  # copies that have expired there
        self._publish = publish
        self._path = journal
        self._clock_ms = clock_ms
        self._journal: Journal | None = None
        self._thread: ThreadPoolExecutor | None = None
        self._adding: list[_Addition] = []  # for the next write of the journal
        self._committing: asyncio.Task[None] | None = None  # writes ``_adding``
        self._publishing: asyncio.Task[None] | None = None  # publishes the journal's due copies
        self._opening: asyncio.Task[None] | None = None  # waits for a journal that another process has locked
        self._unheard_retry_at_ms = clock_ms() + UNHEARD_RETRY_MS
        self._lock = asyncio.Lock()
        self._changed = asyncio.Event()  # the journal has new copies

    async def make(self, message: Outgoing, delay_s: float) -> bool:
        """Publish a retry copy or store it in the journal. Return whether it was acknowledged or stored; a failure is
        logged.
        """
        if delay_s <= 0:
            return await self._send(message)
        seconds = math.ceil(delay_s)
        if self.through_broker and seconds <= DELAYED_MAX_S and len(message.topic.encode()) <= _DELAYED_TOPIC_MAX:
            delayed = message._replace(topic=f"$delayed/{seconds}/{message.topic}")
            code = await self._publish(delayed)
            if code < 0x80:
                return True
            _log.warning(
                "the broker rejected a delayed copy (reason code 0x%02x): storing it in the journal",
                code,
                extra={"topic": message.topic, "reason_code": code},
            )
        return await self._keep(message, delay_s)

    async def _send(self, message: Outgoing) -> bool:
        """Publish now, retrying with backoff while the broker reports a transient error."""

        async def attempt() -> int:  # tenacity awaits only coroutine functions
            return await self._publish(message)

        retrying = AsyncRetrying(
            retry=retry_if_result(lambda code: code in _TRANSIENT), wait=wait_exponential(_PAUSE_MIN_S, _PAUSE_MAX_S)
        )
        code: int = await retrying(attempt)
        if code == reasons.NO_MATCHING_SUBSCRIBERS:
            return await self._await_subscriber(message)
        if code < 0x80:
            return True
        _log.error(
            "the broker rejected a copy to %s (reason code 0x%02x)",
            message.topic,
            code,
            extra={"topic": message.topic, "reason_code": code},
        )
        return False

    async def _await_subscriber(self, message: Outgoing) -> bool:
        """Store a copy that the broker has given to nobody, and return whether that has worked."""
        about = {"topic": message.topic}
        if self.journaled + len(self._adding) >= JOURNALED_MAX:
            _log.error("no subscriber for %s, and the journal is full", message.topic, extra=about)
            return False
        _log.warning(
            "no subscriber for %s: the copy waits in the journal until there is one", message.topic, extra=about
        )
        return await self._store(message, None)

    # The journal

    async def start(self) -> None:
        """Resume the journal of an earlier run, or retry later if another process has locked it.

        Raises JournalError.
        """
        if not self._path.exists():
            return
        try:
            await self._open()
        except JournalError as error:
            if not error.is_busy:
                raise
            _log.warning("%s; retrying", error)
            self._opening = asyncio.get_running_loop().create_task(self._open_later())

    async def _open_later(self) -> None:
        while self._journal is None:
            await asyncio.sleep(_POLL_S)
            try:
                await self._open()
            except JournalError as error:
                if not error.is_busy:
                    _log.error("%s", error)

    async def _open(self) -> None:
        async with self._lock:
            if self._journal is None:
                await self._open_now()

    async def _open_now(self) -> None:
        journal = Journal(self._path, _boot())
        if self._thread is None:
            self._thread = ThreadPoolExecutor(1, "journal")
        note = await self._in_thread(partial(journal.open, self._clock_ms()))
        if note:
            _log.error("%s", note)
        self._journal = journal
        self.journaled = await self._in_thread(journal.count)
        self._publishing = asyncio.get_running_loop().create_task(self._publish_due(journal))

    async def _in_thread[R](self, work: Callable[[], R]) -> R:
        return await asyncio.get_running_loop().run_in_executor(self._thread, work)

    async def _keep(self, message: Outgoing, delay_s: float) -> bool:
        properties = message.properties  # made for this copy
        if properties is not None and properties.message_expiry_interval > delay_s:
            properties.message_expiry_interval -= int(delay_s)  # it runs while the copy waits
        return await self._store(message, math.ceil(delay_s * 1000))

    async def _store(self, message: Outgoing, delay_ms: int | None) -> bool:
        stored: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._adding.append(_Addition(message, delay_ms, stored))
        if self._committing is None:
            self._committing = asyncio.get_running_loop().create_task(self._commit())
        try:
            await stored
        except JournalError as error:
            _log.error("a copy to %s cannot be stored: %s", message.topic, error, extra={"topic": message.topic})
            return False
        return True

    async def _commit(self) -> None:
        """Write the retry copies that accumulated during the previous journal write, in one transaction."""
        try:
            while self._adding:
                adding, self._adding = [entry for entry in self._adding if not entry.stored.done()], []
                rows = [(message, delay_ms) for message, delay_ms, _ in adding]
                try:
                    await self._open()
                    journal = self._journal
                    assert journal is not None
                    await self._in_thread(partial(journal.add, rows, self._clock_ms()))
                except JournalError as error:
                    if error.is_busy:  # their originals wait with them
                        self._adding = adding + self._adding
                        await asyncio.sleep(_PAUSE_MIN_S)
                        continue
                    _fail(adding, error)
                    continue
                except Exception as error:  # the waiters must get any error
                    _fail(adding, JournalError(f"{self._path}: {error}"))
                    continue
                self.journaled += len(rows)
                self._changed.set()
                for _, _, stored in adding:
                    if not stored.done():
                        stored.set_result(None)
        finally:
            self._committing = None

    async def _publish_due(self, journal: Journal) -> None:
        while True:
            self._changed.clear()
            try:
                wait_s = await self._publish_some(journal)
            except JournalError as error:
                wait_s = _POLL_S
                if not error.is_busy:
                    _log.error("the journal cannot be read: %s", error)
                    wait_s = _PAUSE_MAX_S
            except Exception:  # the remaining copies must not stall
                _log.exception("%s: copies cannot be published", self._path)
                wait_s = _PAUSE_MAX_S
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(wait_s):
                    await self._changed.wait()

    async def _publish_some(self, journal: Journal) -> float:
        """Publish the retry copies that are due, and return the seconds until the next is due."""
        damaged = journal.damaged
        await self._retry_unheard(journal)
        now_ms = self._clock_ms()
        waiting = await self._in_thread(partial(journal.due, now_ms, _BURST))
        if journal.damaged > damaged:
            _log.error("%s: moved %d unreadable copies to the table damaged", self._path, journal.damaged - damaged)
        if not waiting:
            next_ms = await self._in_thread(journal.next_due_ms)
            self.journaled = await self._in_thread(journal.count)
            return _POLL_S if next_ms is None else min(_POLL_S, max(0, next_ms - now_ms) / 1000)
        results = await asyncio.gather(*[self._publish_one(copy) for copy in waiting])
        done = [copy.id for copy, taken in zip(waiting, results, strict=True) if taken]
        await self._in_thread(partial(journal.remove, done))
        for copy, taken in zip(waiting, results, strict=True):
            if not taken:
                later_ms = self._clock_ms() + int(_PAUSE_MAX_S * 1000)
                await self._in_thread(partial(journal.postpone, copy.id, later_ms))
        self.journaled = await self._in_thread(journal.count)
        return 0.0

    async def _retry_unheard(self, journal: Journal) -> None:
        """Try the oldest copy of each topic without a subscriber. If it finds one, the others become due."""
        if self._clock_ms() < self._unheard_retry_at_ms:
            return
        self._unheard_retry_at_ms = self._clock_ms() + UNHEARD_RETRY_MS
        for copy in await self._in_thread(journal.oldest_unheard):
            try:
                code = await self._publish(copy.message)
            except Exception:  # the copies of other topics must not wait for it
                _log.exception("a copy to %s cannot be published: it stays in the journal", copy.message.topic)
                continue
            if code < 0x80 and code != reasons.NO_MATCHING_SUBSCRIBERS:
                await self._in_thread(partial(journal.release, copy, self._clock_ms()))

    async def _publish_one(self, copy: Waiting) -> bool:
        """Publish a due copy unless it has expired. Return whether it can leave the journal."""
        properties = copy.message.properties
        if properties is not None and properties.message_expiry_interval == 0:
            self.expired += 1
            _log.warning("a copy to %s expired in the journal", copy.message.topic, extra={"topic": copy.message.topic})
            return True
        try:
            code = await self._publish(copy.message)
        except Exception:
            _log.exception("a copy to %s cannot be published: it stays in the journal", copy.message.topic)
            return False
        if code >= 0x80:
            _log.error(
                "the broker rejected a copy to %s (reason code 0x%02x): it stays in the journal",
                copy.message.topic,
                code,
                extra={"topic": copy.message.topic, "reason_code": code},
            )
            return False
        return code != reasons.NO_MATCHING_SUBSCRIBERS or await self._await_subscriber(copy.message)

    async def close(self) -> None:
        """Stop publishing. Pending retry copies stay on disk."""
        if self._committing is not None:
            await self._committing
        for task in (self._opening, self._publishing):
            if task is not None:
                task.cancel()
                await asyncio.gather(task, return_exceptions=True)
        self._opening = self._publishing = None
        if self._journal is not None and self._thread is not None:
            await self._in_thread(self._journal.close)
            self._journal = None
        if self._thread is not None:
            self._thread.shutdown()
            self._thread = None


def _fail(adding: list[_Addition], error: JournalError) -> None:
    for _, _, stored in adding:
        if not stored.done():
            stored.set_exception(error)
