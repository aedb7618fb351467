"""Run a polled input for minutes or hours without waiting."""

import asyncio
import contextlib
import functools
from unittest import mock

from gateway.connectors.inputs import polling
from gateway.connectors.inputs.modbus import unit
from gateway.connectors.inputs.model import InputError
from gateway.connectors.inputs.s7 import connection, mode, reader
from tests.property.uplinks.memory import VirtualLoop

START_S = 1000  # of a VirtualLoop's clock


def now_ms():
    return round(1000 * asyncio.get_running_loop().time())


def elapsed_ms():
    """Return the time since the test began."""
    return now_ms() - 1000 * START_S


def in_virtual_time(test):
    @functools.wraps(test)
    def run(**arguments):
        with contextlib.ExitStack() as stack:
            for module in (polling, unit, connection, mode, reader):
                stack.enter_context(mock.patch.object(module, "boottime_ms", now_ms))
            stack.enter_context(asyncio.Runner(loop_factory=VirtualLoop)).run(test(**arguments))

    return run


def keep_connected(run):
    """Start a ``Running`` that connects again after each error, as an input does."""

    async def work():
        while True:
            with contextlib.suppress(InputError):
                await run.device.connect()
                await run.device.run(run, lambda _: None)
            await asyncio.sleep(0.5)

    run.task = asyncio.create_task(work())
    return run


def delivery(device):
    return device.meter.status(now_ms())


async def shortfall_causes(device, seconds):
    """Let time pass, and return the causes of all shortfalls in it."""
    causes = set()
    for _ in range(seconds // 5):
        await asyncio.sleep(5)
        if shortfall := delivery(device)["shortfall"]:
            causes.add(shortfall["cause"])
    return causes
