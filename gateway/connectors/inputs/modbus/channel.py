"""A TCP connection or a serial port, with the bytes that it has received."""

import asyncio
import errno
import termios
from collections.abc import Callable
from typing import Final, final

lazy import serial  # Modbus TCP works without pyserial

from gateway.common.settings.groups.input import InputRow
from gateway.connectors.inputs.model import InputError, unreachable

_RECEIVED_MAX: Final = 4096  # a frame has at most 260 bytes; a noisy line can send without end
_SERIAL_CAUSES: Final = {
    errno.ENOENT: "the port does not exist: is the adapter plugged in? /dev/serial/by-id lists the USB adapters",
    errno.EACCES: "permission denied: the gateway's user must be in the port's group, which is usually dialout",
    errno.EAGAIN: "the port is in use by an input or another program",
    errno.EBUSY: "the port is in use by another program",
}


@final
class Channel(asyncio.Protocol):
    def __init__(self) -> None:
        self.received = bytearray()
        self.is_closed = False
        self._changed = asyncio.Event()
        self._transport: asyncio.BaseTransport | None = None
        self._write: Callable[[bytes], object]

    async def open(self, row: InputRow) -> None:
        """Raises InputError."""
        if row.address.is_serial:
            await self._open_port(row)
            return
        try:
            async with asyncio.timeout(row.timeout / 1000):
                loop = asyncio.get_running_loop()
                transport, _ = await loop.create_connection(lambda: self, row.address.host, row.address.port)
        except OSError as error:
            raise InputError(unreachable(error)) from None
        self._write = transport.write

    async def _open_port(self, row: InputRow) -> None:
        try:
            port = serial.Serial(
                row.address.path,
                row.baud,
                parity=row.parity[0].upper(),
                stopbits=row.stop_bits,
                write_timeout=1,
                exclusive=True,
            )
        except (OSError, ValueError, termios.error) as error:
            cause = _SERIAL_CAUSES.get(getattr(error, "errno", None) or 0)
            raise InputError(cause or f"it is no serial port, or refuses these settings: {error}") from None
        await asyncio.get_running_loop().connect_read_pipe(lambda: self, port)
        self._write = port.write

    def send(self, data: bytes) -> None:
        try:
            self._write(data)
        except OSError:  # the adapter was unplugged
            self.close()

    async def wait(self) -> None:
        """Wait until more bytes arrive, or the channel closes."""
        self._changed.clear()
        if not self.is_closed:
            await self._changed.wait()

    def close(self) -> None:
        self.is_closed = True
        if self._transport is not None:
            self._transport.close()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport

    def data_received(self, data: bytes) -> None:
        self.received += data
        del self.received[:-_RECEIVED_MAX]
        self._changed.set()

    def connection_lost(self, error: Exception | None) -> None:
        self.is_closed = True
        self._changed.set()
