"""The database of a year's output, which can fail, and be restored from a backup."""

import contextlib
from collections.abc import Callable
from typing import final

from gateway.common.settings.groups.output import OutputRow
from gateway.connectors.outputs import database_types
from gateway.connectors.outputs.points import time_of
from tests.campaigns.drill.plant.rows.models import Row, parse_point, row_of
from tests.support.peers import memory_output
from tests.support.peers.databases import Influx, Postgres


@final
class InMemory(memory_output.Database, contextlib.ExitStack):
    type = "influxdb"

    def __init__(self, url: str) -> None:
        self.url = url
        memory_output.Database.__init__(self)
        contextlib.ExitStack.__init__(self)

    def open_connections(self, row: OutputRow, _gateway_name: str) -> list[InMemory]:
        return [self] * row.connections

    def set_running(self, is_up: bool) -> None:
        self.outage = "" if is_up else "connection failed"

    def back_up(self) -> None:
        self._backup = self.dump()

    def restore_backup(self) -> None:
        self.restore(self._backup)

    def delete(self, first_ms: int, last_ms: int) -> None:
        for point in list(self.rows):
            if first_ms <= time_of(point) // 10**6 <= last_ms:
                del self.rows[point]

    def read(self) -> list[Row]:
        """A point replaces the one with its tags and time."""
        points = (parse_point(f"values{point.decode().rstrip()}") for point in self.rows)
        values = {(tags, time_ns): value for tags, time_ns, value in points}
        return [row_of(*key, value) for key, value in values.items() if value is not None]


@final
class Real(contextlib.ExitStack):
    open_connections = staticmethod(database_types.open_connections)

    def __init__(self, kind: type[Influx | Postgres]) -> None:
        super().__init__()
        assert kind.program, f"{kind.type} is not installed"
        self._server = server = self.enter_context(kind())
        self.type, self.url = server.type, server.url()

    def back_up(self) -> None:
        self._while_up(self._server.back_up)

    def restore_backup(self) -> None:
        self._while_up(self._server.restore)

    def _while_up(self, work: Callable[[], None]) -> None:
        was_up = self._server.process.poll() is None
        self.set_running(True)
        work()
        self.set_running(was_up)

    def set_running(self, is_up: bool) -> None:
        if not is_up:
            self._server.kill()
        elif self._server.process.poll() is not None:
            self._server.start()

    def delete(self, first_ms: int, last_ms: int) -> None:
        if self.type == Influx.type:
            self._server.query(f"DELETE FROM history_values WHERE time >= {first_ms}ms AND time < {last_ms + 1}ms")
        else:
            period = f"to_timestamp({first_ms / 1000}) AND to_timestamp({last_ms / 1000})"
            self._server.query(f"DELETE FROM forebay_values WHERE time BETWEEN {period}")

    def read(self) -> list[Row]:
        numbers = (row for row in self._server.rows() if isinstance(row.value, int | float))
        return [Row(row.value, row.time_ms, row.source, row.name) for row in numbers]
