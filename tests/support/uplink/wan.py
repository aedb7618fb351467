"""A WAN for the tests: a relay that can be cut or lose everything silently, and that feeds the Sparkplug checker."""

import asyncio
from collections.abc import Callable
from typing import final

from sparkplug.check.observed import Observation
from tests.support.sparkplug.checking_relay import Relay, _Connection, split


@final
class Wan(Relay):
    def __init__(self, broker_port: int, observe: Callable[[Observation], None] = lambda seen: None) -> None:
        super().__init__("central", broker_port, observe)
        self.up = True
        self.silent = False  # no data and no close passes

    has_failed = False

    def fail(self, silently: bool = False) -> None:
        self.up, self.silent, self.has_failed = False, silently, True
        for connection in self.connections.values():
            connection.end(None) if silently else connection.abort()

    def mend(self) -> None:
        self.fail()
        self.up = True

    async def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if self.up:
            await super()._accept(reader, writer)
        else:
            writer.transport.abort()

    async def _pump(self, reader: asyncio.StreamReader, take: Callable[[bytes], None], connection: _Connection) -> None:
        buffer = bytearray()
        try:
            while data := await reader.read(65_536):
                buffer += data
                for frame in split(buffer):
                    if not self.silent:
                        take(frame)
        except ConnectionError:
            pass
        while self.silent:  # noqa: ASYNC110 (mend() has no event)
            await asyncio.sleep(0.02)
        if take == connection.downwards:
            connection.end(None)
            connection.client.close()
