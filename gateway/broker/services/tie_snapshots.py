"""Keep the memory of recent readings in the file ``readings``, at each stop and as often as a small allowance permits.

Without the file, a device whose clock goes back to before the start replaces rows of exactly the same times. It is a
header, followed by the generations of fingerprints and the series, compressed together with zlib.
"""

import asyncio
import contextlib
import struct
import zlib
from functools import partial
from typing import Final, final

from gateway.broker.features.conversion.port import ConversionPort
from gateway.broker.services.base import Context, Service
from gateway.common.settings.table import Settings
from gateway.common.util.files import replace
from gateway.common.util.threads import in_thread
from gateway.values.ties.snapshot import assume_readings, pack_series, restore_series

FILE: Final = "readings"
INTERVAL_S: Final = 0.5
BYTES_PER_S: Final = 200  # the allowance for writes: 17 MB a day
BURST_BYTES: Final = 160_000
STOP_S: Final = 5
_MAGIC: Final = b"FBRD0003"
# the magic, the UTC ms of the snapshot, whether the broker stopped then, and the number and size of the generations
_HEADER: Final = struct.Struct("<8sq?BI")
_HAS_STOPPED_AT: Final = struct.calcsize("<8sq")
_BYTES_PER_READING: Final = 5  # after compression
_BLOCK_BYTES: Final = 4096
_UNPACKED_BYTES_MAX: Final = 33_554_432
_SERIES_PER_STEP: Final = 200


@final
class TieSnapshots(Service):
    def __init__(self, context: Context, settings: Settings) -> None:
        super().__init__(context, settings)
        self._path = settings.data_dir / FILE
        self._memory = context.turn.router.port(ConversionPort).exact_times.memory
        self._task: asyncio.Task[None] | None = None
        self._is_stopping = asyncio.Event()
        try:
            self._load()
        except FileNotFoundError:
            pass
        except (OSError, ValueError, struct.error, zlib.error) as error:
            context.log.info(f"{self._path} is not used: {error}")
        context.turn.router.port(ConversionPort).exact_times.saved_rows.fill_memory()

    def _load(self) -> None:
        with self._path.open("rb") as file:
            magic, saved_at, has_stopped, generations, size = _HEADER.unpack(file.read(_HEADER.size))
            unpacker = zlib.decompressobj()
            data = unpacker.decompress(file.read(_UNPACKED_BYTES_MAX), _UNPACKED_BYTES_MAX)
        if magic != _MAGIC or not unpacker.eof:
            raise ValueError("it is incomplete, or of another version")
        restore_series(self._memory, data[generations * size :])
        if not has_stopped:
            assume_readings(self._memory, saved_at, self.context.utc())
        self._memory.restore_fingerprints([data[index * size : (index + 1) * size] for index in range(generations)])

    def configure(self, settings: Settings) -> None:
        if self._task is None and not self.context.held:
            self._task = asyncio.create_task(self._keep_saving())

    async def finish(self) -> None:
        self._is_stopping.set()
        if self._task is not None:
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._task, STOP_S)

    async def _keep_saving(self) -> None:
        await in_thread(self._mark_as_running)
        allowance: float = BURST_BYTES
        while not self._is_stopping.is_set():
            expected_bytes = self._memory.count * _BYTES_PER_READING
            if self._memory.has_changed and allowance > expected_bytes:
                allowance -= await self._save(has_stopped=False) + _BLOCK_BYTES
            pause_s = max(INTERVAL_S, -allowance / BYTES_PER_S)
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._is_stopping.wait(), pause_s)
            allowance = min(allowance + pause_s * BYTES_PER_S, expected_bytes + BURST_BYTES)
        if self._memory.count:
            await self._save(has_stopped=True)

    def _mark_as_running(self) -> None:
        """A large memory is first saved after half an hour. A crash before then must not pass for the last stop."""
        with contextlib.suppress(OSError), self._path.open("r+b") as file:
            file.seek(_HAS_STOPPED_AT)
            file.write(bytes([False]))

    async def _save(self, has_stopped: bool) -> int:
        """Return the size of the file."""
        self._memory.has_changed = False
        generations = [generation.pack() for generation in self._memory.generations]
        size = len(generations[0]) if generations else 0
        pieces = [_HEADER.pack(_MAGIC, self.context.utc(), has_stopped, len(generations), size)]
        packer = zlib.compressobj(4)
        pieces.append(await in_thread(partial(packer.compress, b"".join(generations))))
        all_series = list(self._memory.by_digest.values())
        for start in range(0, len(all_series), _SERIES_PER_STEP):
            packed = b"".join(map(pack_series, all_series[start : start + _SERIES_PER_STEP]))
            pieces.append(await in_thread(partial(packer.compress, packed)))
        data = b"".join([*pieces, packer.flush()])
        try:
            await in_thread(partial(replace, self._path, data, lasting=False))
        except OSError as error:
            self.context.log.noise(FILE, f"{self._path} was not saved: {error.strerror}", "info")
        return len(data)
