"""Segments of the log come from the store: they go to whom they were asked for."""

from mypy_extensions import i64

from gateway.core import earliest, read_errors, readahead, reclaim, retention
from gateway.core.batch import ReadRow
from gateway.core.shared import pump_owner
from gateway.core.state import Core


def arrived(core: Core, token: int, rows: list[ReadRow], now: i64) -> None:
    reading = core.readings.pop(token, None)
    if reading is None:
        return
    for id, data in rows:
        if data is None:
            read_errors.failed(core, id, now)
        else:
            core.memory.traffic += len(data)
    b = reading.backlog
    if reading.reason == reclaim.RECLAIM:
        reclaim.arrived(core, reading, rows, now)
    elif b is None:
        readahead.expire(core, reading, rows, now)
    elif reading.reason == read_errors.PROBE:
        read_errors.probed(core, b, rows)
    elif reading.reason == read_errors.RECOVER:
        read_errors.recover(core, b, reading, rows, now)
    elif reading.reason == earliest.COUNT:
        if earliest.counted(core, b, reading, rows, now):
            pump_owner(core, b, now)
    elif reading.reason:
        retention.trimmed(core, b, reading, rows, now)
        pump_owner(core, b, now)
    else:
        for ready in readahead.loaded(core, reading, rows, now):
            pump_owner(core, ready, now)
