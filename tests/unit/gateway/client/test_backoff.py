"""Reconnect backoff and its time limit."""

import asyncio
import random

import pytest
from tenacity import RetryCallState, wait_fixed

from gateway.client import backoff
from gateway.client.backoff import retry_for, until_closed
from gateway.client.types import LostError, RefusedError

WAIT_S = 60.0


def pause(attempt: int) -> float:
    state = RetryCallState(None, None, (), {})  # type: ignore[arg-type]
    state.attempt_number = attempt
    return backoff._WAIT(state)


def test_reconnect_delay_grows_to_30_seconds_with_jitter() -> None:
    random.seed(7)
    pauses = [pause(number) for number in range(1, 60)]
    assert 0.1 <= pauses[0] <= 0.125 and pauses[4] > 1
    assert all(0.1 <= one <= 30 for one in pauses)
    assert all(one > 20 for one in pauses[10:])
    assert len({pause(5) for _ in range(20)}) == 20, "not all that lost a broker come back at one moment"


async def test_connection_attempts_are_retried_for_a_limited_time() -> None:
    errors: list[Exception] = [LostError("1"), LostError("2")]

    async def attempt() -> None:
        if errors:
            raise errors.pop(0)

    await retry_for(attempt, WAIT_S)
    errors += [LostError("3"), LostError("4"), LostError("5")]
    with pytest.raises(LostError, match="4"):
        await retry_for(attempt, 0.01)
    errors[:] = [RefusedError("no")]
    with pytest.raises(RefusedError):
        await retry_for(attempt, WAIT_S)


async def test_reconnecting_continues_until_the_client_is_closed() -> None:
    closing = asyncio.Event()
    happened: list[float] = []

    async def stay() -> None:
        happened.append(asyncio.get_running_loop().time())
        if len(happened) == 2:
            raise LostError("short")
        if len(happened) == 4:
            closing.set()

    async with asyncio.timeout(WAIT_S):
        await until_closed(stay, closing)
    assert len(happened) == 4
    assert happened[2] - happened[1] >= 0.1


async def test_close_interrupts_the_reconnect_delay(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(backoff, "_WAIT", wait_fixed(30))
    closing = asyncio.Event()

    async def stay() -> None:
        if closing.is_set():
            return
        asyncio.get_running_loop().call_soon(closing.set)
        raise LostError("no")

    async with asyncio.timeout(WAIT_S):
        await until_closed(stay, closing)


async def test_refused_connection_is_not_retried() -> None:
    async def stay() -> None:
        raise RefusedError("no", 0x87)

    with pytest.raises(RefusedError):
        await until_closed(stay, asyncio.Event())
