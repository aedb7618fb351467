"""ISO on TCP, which carries the S7 protocol."""

import re
from collections.abc import Callable
from typing import Final, final

from snap7.async_client import AsyncISOTCPConnection
from snap7.error import S7ConnectionError

FRAGMENTS_MAX: Final = 64  # of one answer
_HEADER_BYTES: Final = 7  # version, reserved, length (2); header length, type, end flag
# Of data, or of a request to disconnect or an error
_HEADER: Final = re.compile(rb"\x03.[\0-\x20].(\x02\xf0|.[\x70\x80]).", re.DOTALL)
_LAST_FRAGMENT: Final = 0x80


@final
class Transport(AsyncISOTCPConnection):
    """The library takes each fragment for a whole answer. This joins them, also the empty ones that WinAC sends."""

    has_reached_host = False  # so a failure to connect is the CPU's refusal, and not the network's
    note_stray: Callable[[bytes], None]

    async def _iso_connect(self) -> None:
        self.has_reached_host = True
        await super()._iso_connect()

    async def _header(self) -> bytes:
        """Skip the bytes that begin no packet, such as a converter's heartbeat."""
        header = b""
        while not _HEADER.fullmatch(header):
            if len(header) == _HEADER_BYTES:
                self.note_stray(header[:1])
                header = header[1:]
            header += await self._recv_exact(_HEADER_BYTES - len(header))
        return header

    async def receive_data(self) -> bytes:
        data = b""
        for _ in range(FRAGMENTS_MAX):
            header = await self._header()
            length = int.from_bytes(header[2:4])
            if header[5] != self.COTP_DT or length < _HEADER_BYTES:
                raise S7ConnectionError("expected a data packet")
            data += await self._recv_exact(length - _HEADER_BYTES)
            if data and header[6] & _LAST_FRAGMENT:
                return data
        raise S7ConnectionError("the answer has too many fragments")
