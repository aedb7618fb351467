"""Run a PLC's reader in the test's event loop."""

import asyncio
import contextlib

from gateway.common.settings.groups.input import Inputs
from gateway.connectors.inputs.conditioning import ConditioningSink
from tests.support.process.waiting import until


def row_of(name, address, tags, **keys):
    return Inputs().row({"name": name, "address": address, "tags": tags, "interval": "50ms", **keys}, "input")


class Running:
    """Connects a device, and is its sink. With its ``row``, the samples pass that row's scales and deadbands."""

    def __init__(self, device, row=None):
        self.sink = self if row is None else ConditioningSink(row, self)
        self.device, self.samples, self.lapses, self.answers = device, [], [], []

    async def __aenter__(self):
        await self.device.connect()
        self.task = asyncio.create_task(self.device.run(self.sink, self.answers.append))
        return self

    async def __aexit__(self, *error):
        while not self.task.done():  # the libraries can swallow a cancellation
            self.task.cancel()
            await asyncio.sleep(0.01)
        with contextlib.suppress(asyncio.CancelledError, Exception):
            await self.task
        await self.device.disconnect(False)

    async def publish(self, samples):
        self.samples += samples

    async def missed(self, cause, first, last):
        self.lapses.append((cause, first, last))

    def latest(self):
        return {one.name: one.value for one in self.samples}

    async def until(self, true):
        """Raises the device's error."""
        await until(lambda: true() or (self.task.done() and self.task.result()))
