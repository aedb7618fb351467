"""Send CIP requests to a controller. pylogix opens the connection and frames them, in a thread since it blocks."""

import asyncio
import random
import re
import struct
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Final, NamedTuple, final

import pylogix
from pylogix import lgx_comm

from gateway.common.settings.groups.input import InputRow
from gateway.common.system.clock import boottime_ms
from gateway.connectors.inputs.delivery import Traffic
from gateway.connectors.inputs.enip import cip
from gateway.connectors.inputs.model import InputError, unreachable
from gateway.connectors.inputs.unfit import NO_ANSWER, Unfit

IDLE_MS_MAX: Final = 45_000  # a controller drops the connection that pylogix asks for after 67 s without a request
GARBLED: Final = "its answer is no valid EtherNet/IP: check the address and the port"
_HEADER: Final = struct.Struct("<HH4xI12x")  # command, length and status
_REGISTER, _SEND_UNCONNECTED, _SEND_CONNECTED = 0x65, 0x6F, 0x70  # the commands
# One of these commands, a length below 8 KiB, the session, a status of 16 bits, the context, and no options
_FRAME_START: Final = re.compile(rb"[\x65\x6f\x70]\0.[\0-\x1f].{6}\0\0.{8}\0{4}", re.DOTALL)
_SESSION, _CONTEXT, _CONNECTION_ID, _SEQUENCE = slice(4, 8), slice(12, 20), slice(36, 40), slice(44, 46)  # in a frame
_OPENED: Final = (b"\xd4\0\0\0", b"\xdb\0\0\0")  # the replies that grant a small and a large connection
_TO_ANOTHER_REQUEST: Final = "an answer to another request"
_UNCONNECTED_REPLY_AT, _CONNECTED_REPLY_AT = 40, 46  # in a frame
_IDENTIFY: Final = cip.request(cip.GET_ALL_ATTRIBUTES, cip.object_path(cip.IDENTITY, 1))
_IDENTITY: Final = struct.Struct("<2xH4xH4xB")  # device type, status, and the length of the name that follows
_CONTROLLER: Final = 0x0E  # a device type
_MICRO800: Final = "2080"  # catalogue numbers begin with these
_WITH_DATA_FILES: Final = ("1747", "1761", "1762", "1763", "1764", "1766", "1785")
_HALTED: Final = {5: "a major fault", 7: "Program mode"}  # by bits 4 to 7 of a Logix controller's status


class _GarbledError(ConnectionError):
    """The answer is not EtherNet/IP."""


class Identity(NamedTuple):
    device_type: int = _CONTROLLER
    status: int = 0
    name: str = ""


class _Link(lgx_comm.Connection):  # type: ignore[misc]
    """pylogix's own ``receive_data`` takes any frame for the answer, and spins for ever if a frame is cut off."""

    failure: OSError | None = None

    def __init__(self, plc: pylogix.PLC, unfit: Unfit) -> None:
        super().__init__(plc)
        self._sequence_counter = random.randrange(0x10000)  # two clients of one converter must not count alike
        self._unfit = unfit
        self._request = b""  # the frame that waits for its reply, unless pylogix has sent one by itself
        self._connection_ids: tuple[bytes, ...] = ()  # of both directions
        self._deadline = 0.0  # monotonic seconds

    def _get_bytes(self, data: bytes, connected: bool) -> object:
        self._request = data
        try:
            return super()._get_bytes(data, connected)
        finally:
            self._request = b""

    def receive_data(self) -> bytes | None:
        if self.failure is not None:  # pylogix would wait once more, to close the connection or open a smaller one
            return None
        self._deadline = time.monotonic() + self.parent.SocketTimeout
        self._unfit.begin_request()
        try:
            while mismatch := self._mismatch(frame := self._frame()):
                self._unfit.note_foreign(mismatch)
        except OSError as error:
            is_other_protocol = bool(self._unfit.first_stray) and not self._registered
            self.failure = _GarbledError() if is_other_protocol else error
            return None
        if not self._request and frame[_UNCONNECTED_REPLY_AT:].startswith(_OPENED):
            self._connection_ids = (frame[44:48], frame[48:52])
        return frame

    def _frame(self) -> bytes:
        """Return the next frame, and skip the bytes that begin none. Raises OSError."""
        header = self._receive(_HEADER.size)
        while not self._begins_frame(header):
            self._unfit.note_stray(header[:1])
            header = header[1:] + self._receive(1)
        _, length, status = _HEADER.unpack(header)
        if status:
            raise ConnectionError(f"the controller has ended the session, with status {status:#x}")
        return header + self._receive(length)

    def _begins_frame(self, header: bytes) -> bool:
        is_own_session = int.from_bytes(header[_SESSION], "little") == self._session_handle
        return _FRAME_START.match(header) is not None and (is_own_session or not self._registered)

    def _mismatch(self, frame: bytes) -> str:
        """Describe a frame that is not the reply to the request, or else return ""."""
        request = self._request
        if not request:  # to register, or to open or close the connection
            is_expected = frame[0] == (_SEND_UNCONNECTED if self._registered else _REGISTER)
            return "" if is_expected else _TO_ANOTHER_REQUEST
        if frame[0] != request[0]:
            return _TO_ANOTHER_REQUEST
        is_connected = request[0] == _SEND_CONNECTED
        if is_connected and frame[_CONNECTION_ID] not in self._connection_ids:
            return "an answer of another connection"
        number = _SEQUENCE if is_connected else _CONTEXT
        if frame[number] != request[number]:
            return _TO_ANOTHER_REQUEST
        at = _CONNECTED_REPLY_AT if is_connected else _UNCONNECTED_REPLY_AT
        return "" if cip.may_answer(request[at], frame[at:]) else "an answer with another service"

    def _receive(self, size: int) -> bytes:
        data = b""
        while len(data) < size:
            remaining_s = self._deadline - time.monotonic()
            if remaining_s <= 0:
                raise TimeoutError
            self.Socket.settimeout(remaining_s)
            part = self.Socket.recv(size - len(data))
            if not part:
                raise ConnectionError("the controller has closed the connection")
            data += part
        return data

    def open(self, is_connected: bool) -> bool:
        """Return False if the device refuses. Raises OSError."""
        is_open, why = self.connect(is_connected)
        if isinstance(why, OSError):
            raise why
        if self.failure is not None:
            raise self.failure
        return bool(is_open)

    def ask(self, request: bytes, is_connected: bool = True) -> cip.Reply:
        """Raises OSError or struct.error."""
        _, frame = self.send(request, is_connected)
        if frame is None:
            self.failure = self.failure or ConnectionError()
            raise self.failure
        message = frame[_CONNECTED_REPLY_AT if is_connected else _UNCONNECTED_REPLY_AT :]
        return cip.reply_of(message)


def _identity_of(reply: cip.Reply) -> Identity:
    if reply.status != cip.SUCCESS or len(reply.data) < _IDENTITY.size:
        return Identity()
    device_type, status, name_bytes = _IDENTITY.unpack_from(reply.data)
    return Identity(device_type, status, reply.data[_IDENTITY.size :][:name_bytes].decode("latin-1"))


@final
class Connection:
    """The methods raise InputError if the controller as a whole cannot be read."""

    def __init__(self, row: InputRow, traffic: Traffic) -> None:
        self.is_micro800 = False
        self.bytes_max = 0  # of a request, and of a reply
        self._row, self._traffic = row, traffic
        self._unfit = Unfit(traffic)
        self._thread = ThreadPoolExecutor(1)  # only this thread uses the link
        self._link: _Link | None = None
        self._used_at = 0  # monotonic ms

    async def open(self) -> None:
        await self._in_thread(self._open)

    async def close(self) -> None:
        await self._in_thread(self._close)

    async def ask(self, request: bytes) -> cip.Reply:
        if boottime_ms() - self._used_at > IDLE_MS_MAX:
            await self.open()
        self._traffic.requests += 1
        return await self._in_thread(lambda: self._ask(request))

    async def halted_mode(self) -> str:
        """Return the mode if the controller does not run its program, and else "". A Micro800 does not tell."""
        if self.is_micro800:
            return ""
        return _HALTED.get(_identity_of(await self.ask(_IDENTIFY)).status >> 4 & 0x0F, "")

    async def _in_thread[T](self, work: Callable[[], T]) -> T:
        try:
            result = await asyncio.get_running_loop().run_in_executor(self._thread, work)
        except TimeoutError as error:
            arrived = self._unfit.note_timeout()
            self._unfit.begin_request()  # the next timeout may be that of connecting
            raise InputError(unreachable(error) if arrived == NO_ANSWER else arrived) from None
        except OSError as error:
            raise InputError(GARBLED if isinstance(error, _GarbledError) else unreachable(error)) from None
        except struct.error:
            raise InputError(GARBLED) from None
        self._used_at = boottime_ms()
        return result

    def _ask(self, request: bytes) -> cip.Reply:
        if self._link is None:
            raise ConnectionError
        reply = self._link.ask(request)
        if reply.status in (cip.CONNECTION_FAILED, cip.CONNECTION_LOST):  # its network module still answers
            raise ConnectionError("the connection to the controller's slot was lost")
        return reply

    def _new_link(self) -> _Link:
        self._close()
        row = self._row
        plc = pylogix.PLC(row.address.host, row.cpu_slot, row.timeout / 1000, self.is_micro800, row.address.port)
        self._link = _Link(plc, self._unfit)
        return self._link

    def _open(self) -> None:
        """Ask the device at the address what it is, since a Micro800 has no slots. Then connect to the controller."""
        link, slot = self._new_link(), self._row.cpu_slot
        link.open(is_connected=False)
        name = _identity_of(link.ask(_IDENTIFY, is_connected=False)).name
        if name.startswith(_WITH_DATA_FILES):
            raise InputError(f"this is a {name}: an SLC, a MicroLogix or a PLC-5 has no tag names, and cannot be read")
        self.is_micro800 = name.startswith(_MICRO800)
        link = self._new_link()
        if not link.open(is_connected=True):
            raise InputError(
                f"the {name or 'device'} refuses a connection to slot {slot}: check the controller's slot, and that "
                "it has a free connection"
            )
        self.bytes_max = link.ConnectionSize
        if not self.is_micro800:
            found = _identity_of(link.ask(_IDENTIFY))
            if found.device_type != _CONTROLLER:
                raise InputError(f"slot {slot} has a {found.name}, which is no controller: give the controller's slot")

    def _close(self) -> None:
        link, self._link = self._link, None
        if link is not None:
            link.close()
