"""Import mosquitto.db into the store, once, before the broker serves.

The file is parsed in full before anything is written. An interrupted import is repeated at the next start.
"""

import contextlib
import queue
from collections.abc import Mapping
from pathlib import Path
from typing import Final, final

from gateway.broker.core.router import Router
from gateway.broker.features.builtin import FEATURES
from gateway.broker.features.import_port import ImportPort
from gateway.broker.imports import mosquitto_db
from gateway.broker.imports.mosquitto_state import StateCopy
from gateway.broker.imports.table import ImportFileError
from gateway.broker.store.db.connection import DATABASE, StoreError
from gateway.broker.store.space import free_bytes
from gateway.broker.store.sqlite import Store
from gateway.broker.upgrade.steps import bring_forward
from gateway.common.base.disk_limit import limit_for
from gateway.common.base.limits import Limits
from gateway.common.settings.table import Settings
from gateway.common.system import container, process
from gateway.common.system.clock import boottime_ms, offset_at_start, read_clocks, stamp
from gateway.common.util.log import Log

BEGUN_KEY: Final = "import.begun"  # the first session id that an import used
DONE_KEY: Final = "import.done"  # the size and time of the imported file
QUOTA_SHARE: Final = 0.8  # of the disk limit that may be in use afterwards, so that nothing is evicted at once


def require_room(settings: Settings, size: int, used: int) -> None:
    """Raise ImportFileError unless ``size`` bytes fit into a store that has ``used`` bytes."""
    space = free_bytes(settings.data_dir) + used
    limit = limit_for(space, container.ram_bytes(), settings.store_min_free_bytes, settings.store_max_bytes)
    if used + size > QUOTA_SHARE * limit:
        raise ImportFileError("it does not fit into the store: raise store.max_bytes, or free some disk space")


def is_due(path: Path, meta: Mapping[str, int | str], log: Log) -> bool:
    """Tell whether this store still lacks an import. Warn if mosquitto has run again since."""
    if DONE_KEY not in meta:
        return True
    with contextlib.suppress(OSError):
        if meta[DONE_KEY] != _version(path):
            log.warning(f"{path} has changed since it was imported, and is not imported again into this data_dir")
    return False


def run(path: Path, settings: Settings, limits: Limits, log: Log) -> None:
    """Import the file into the closed store. Raises StoreError."""
    try:
        with contextlib.closing(_Import(path, settings)) as work:
            work.run(limits, log)
    except (ImportFileError, OSError) as error:
        cause = f"cannot be read: {error.strerror}" if isinstance(error, OSError) else error
        raise StoreError(
            f"{path}: {cause}. Nothing was imported; remove the setting import.mosquitto_db to start without it"
        ) from None


def _version(path: Path) -> str:
    status = path.stat()
    return f"{status.st_size} {status.st_mtime_ns}"


@final
class _Import:
    def __init__(self, path: Path, settings: Settings) -> None:
        self._path = path
        self._settings = settings
        self._results: queue.SimpleQueue[str | None] = queue.SimpleQueue()
        self._store = Store(
            settings.data_dir / DATABASE,
            min_free_bytes=settings.store_min_free_bytes,
            upgrade=bring_forward,
            on_done=lambda _number, error: self._results.put(error),
            on_read=lambda _token, _rows: None,
        )

    def run(self, limits: Limits, log: Log) -> None:
        snapshot = self._store.open()
        used = 0 if BEGUN_KEY in snapshot.meta else self._store.used_bytes()
        require_room(self._settings, self._path.stat().st_size, used)
        spare = container.spare_memory()
        mosquitto_db.require_memory(self._path.stat().st_size, spare)
        version, database = _version(self._path), mosquitto_db.parse(self._path.read_bytes(), spare)
        clocks = read_clocks()
        self._offset_ms = offset_at_start(snapshot.meta, clocks)
        self._now = now = boottime_ms() + self._offset_ms
        self._router = Router(limits, snapshot, now, process.random_seed(), FEATURES, "", clocks.wall_ms, clocks.synced)
        self._router.finish_load(self._store.read_now(self._router.needed_segments()), now)
        self._port = self._router.port(ImportPort).at(now)
        copy = StateCopy(database, self._port, self._settings, limits, now, clocks.wall_ms // 1000, self._commit)
        first_sid = int(snapshot.meta.get(BEGUN_KEY, self._port.next_sid()))
        copy.check(first_sid)
        self._store.start()
        self._router.meta[BEGUN_KEY] = first_sid
        copy.run()
        self._router.meta[DONE_KEY] = version
        self._commit()
        log.info(f"imported {self._path}, which has {database.summary()}")
        copy.skipped["queued or retained messages that are missing from the file"] += database.missing
        lines = [f"not imported: {count} {what}" for what, count in copy.skipped.items() if count]
        if not database.is_final:
            lines.append("mosquitto did not write this file as it stopped, so its last messages may be missing")
        for line in (*lines, *copy.warnings):
            log.warning(f"{self._path}: {line}")
        for line in self._router.take_alarms():
            log.warning(line)

    def _commit(self) -> None:
        self._router.meta.update(stamp(read_clocks(), self._offset_ms))
        self._port.request_commit()
        batch = self._router.take_batch(self._now)
        assert batch is not None
        self._store.submit(batch)
        if (error := self._results.get()) is not None:
            raise StoreError(f"{self._path} cannot be imported: {error}; the next start tries again")
        self._router.on_committed(batch.number, self._now)

    def close(self) -> None:
        self._store.close()
