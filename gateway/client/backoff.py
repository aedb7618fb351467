"""Reconnect with jittered exponential backoff, from 100 ms to 30 s."""

import asyncio
import functools
from collections.abc import Awaitable, Callable
from typing import Final

from tenacity import AsyncRetrying, retry_if_exception_type, stop_after_delay, wait_exponential, wait_random_exponential

from gateway.client.types import LostError
from gateway.common.util.events import wait_at_most

# Up to 25% jitter, so that clients that lost the same broker do not reconnect together.
_WAIT: Final = wait_exponential(multiplier=0.1, max=24) + wait_random_exponential(multiplier=0.025, max=6)


async def retry_for(attempt: Callable[[], Awaitable[None]], seconds: float) -> None:
    """Retry ``attempt`` on LostError. Raises the last LostError after ``seconds``; other errors propagate at once."""
    async for trial in AsyncRetrying(
        wait=_WAIT, stop=stop_after_delay(seconds), retry=retry_if_exception_type(LostError), reraise=True
    ):
        with trial:
            await attempt()


async def until_closed(stay: Callable[[], Awaitable[None]], closing: asyncio.Event) -> None:
    """Call ``stay`` until ``closing`` is set, backing off after a LostError. Other errors propagate."""

    while not closing.is_set():
        async for trial in AsyncRetrying(
            wait=_WAIT,
            retry=retry_if_exception_type(LostError),
            sleep=functools.partial(wait_at_most, closing),
            reraise=True,
        ):
            with trial:
                await stay()
