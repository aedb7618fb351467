"""Read bytes from an S7 PLC, and name the likely cause of each refusal."""

import asyncio
import random
import struct
from collections.abc import Sequence
from typing import Final, NamedTuple, final

from snap7.datatypes import S7Area
from snap7.error import S7Error, S7ProtocolError, S7TimeoutError
from snap7.s7protocol import S7Protocol

from gateway.common.settings.groups.input import AUTO, BASIC, OP, PG, InputRow, tsap_number
from gateway.common.settings.plc.s7_tags import DATA_BLOCK, INPUTS, MARKERS, OUTPUTS
from gateway.common.system.clock import boottime_ms
from gateway.connectors.inputs.delivery import Traffic
from gateway.connectors.inputs.model import InputError, unreachable
from gateway.connectors.inputs.s7.transport import Transport
from gateway.connectors.inputs.unfit import Unfit

ITEMS_MAX: Final = 20  # in a request, whatever the size of the PDU
CHOOSE_AGAIN_MS, CHOOSE_AGAIN_MS_MAX = 60_000, 86_400_000  # on a connection that was not the first choice
_AREAS: Final = {DATA_BLOCK: S7Area.DB, INPUTS: S7Area.PE, OUTPUTS: S7Area.PA, MARKERS: S7Area.MK}
# In the order in which they are tried: panels need OP connections, and engineers PG connections.
_TYPE_CODES: Final = {BASIC: 3, OP: 2, PG: 1}
_PDU_WANTED, _PDU_USUAL, _PDU_LEAST = 960, 240, 64
_REQUEST_HEADER, _REQUEST_ITEM = 12, 12  # in bytes
_ANSWER_HEADER: Final = 14  # it ends with an error code of two bytes, the function and the number of items
_ITEM_HEADER: Final = struct.Struct(">BBH")  # return code, kind of data, length
_LENGTH_IN_BITS: Final = (3, 4, 5)  # kinds of data
_JOB_AT: Final = 10  # in a request: the function, and then the number of items
_ACK, _ACK_DATA = 2, 3  # the types of PDU that answer a job
_USER_DATA: Final = 7  # the type of PDU that carries status lists
_SUCCESS: Final = 0xFF
_OUT_OF_RANGE: Final = 0x05
_NO_SUCH_OBJECT: Final = 0x0A
_ACCESS_DENIED: Final = 0x03
_SERVICE_REFUSED: Final = 0x8104
_OPTIMISED: Final = 'switch off "Optimized block access" in its properties'
_PUT_GET: Final = (
    "the PLC refuses to be read: in the CPU's properties, enable \"Permit access with PUT/GET communication "
    'from remote partner", and allow at least HMI access'
)


class Item(NamedTuple):
    """A range of bytes to read."""

    area: str
    block: int
    start: int
    size: int


class Refusal(NamedTuple):
    """Why the PLC refuses an item."""

    text: str
    whole_area: bool  # any other address in the same block would fail too


class _NotAdmittedError(InputError):
    """The PLC is there, but does not accept this connection."""


@final
class Connection:
    """The methods raise InputError if the PLC as a whole cannot be read."""

    def __init__(self, row: InputRow, traffic: Traffic) -> None:
        self._row, self._traffic = row, traffic
        self._protocol = S7Protocol()
        self._protocol.sequence = random.randrange(0x10000)  # two clients of one converter must not count alike
        self._unfit = Unfit(traffic)
        self._transport = Transport(row.address.host)
        self._pdu_bytes = _PDU_USUAL
        self._items_max = ITEMS_MAX
        self._items_answered = 1  # the most in one request
        self._has_read = False
        self._lost_items = 0  # in the last request that got no answer
        self._choose_at: int | None = None  # monotonic ms
        self._choose_ms = CHOOSE_AGAIN_MS

    @property
    def bytes_max(self) -> int:
        """The most that one request can read."""
        return self._pdu_bytes - _ANSWER_HEADER - _ITEM_HEADER.size

    async def open(self) -> None:
        row = self._row
        if row.remote_tsap:
            await self._open(tsap_number(row.remote_tsap))
            return
        types = [name for name in _TYPE_CODES if row.connection_type in (None, AUTO, name)]
        for name in types:
            try:
                await self._open(_TYPE_CODES[name] << 8 | row.rack << 5 | row.cpu_slot)
            except _NotAdmittedError:
                if name == types[-1]:
                    raise
            else:
                self._note_type(name, is_first_choice=name == types[0])
                return

    def _note_type(self, name: str, is_first_choice: bool) -> None:
        self._traffic.connection_type = name
        if is_first_choice:
            self._choose_at, self._choose_ms = None, CHOOSE_AGAIN_MS
        else:
            self._choose_at = boottime_ms() + self._choose_ms

    async def choose_type_again(self) -> None:
        """Give up a fallback when that is due: the CPU may only have been starting, stalled or full."""
        if self._choose_at is not None and boottime_ms() >= self._choose_at:
            self._choose_ms = min(10 * self._choose_ms, CHOOSE_AGAIN_MS_MAX)
            await self.open()

    async def _open(self, remote_tsap: int) -> None:
        await self.close()
        row = self._row
        transport = Transport(row.address.host, row.address.port, tsap_number(row.local_tsap), remote_tsap)
        self._transport, transport.note_stray = transport, self._unfit.note_stray
        try:
            async with asyncio.timeout(row.timeout / 1000):
                await transport.connect(row.timeout / 1000)
                await transport.send_data(self._protocol.build_setup_communication_request(1, 1, _PDU_WANTED))
                answer = self._protocol.parse_response(await transport.receive_data())
        except TimeoutError, S7TimeoutError:
            if transport.has_reached_host:
                raise _NotAdmittedError(unreachable(TimeoutError())) from None
            raise InputError(unreachable(TimeoutError())) from None
        except S7Error as error:
            if not transport.has_reached_host and isinstance(error.__context__, OSError):
                raise InputError(unreachable(error.__context__)) from None
            raise _NotAdmittedError(_not_admitted(row)) from None
        granted = (answer.get("parameters") or {}).get("pdu_length", 0)
        self._pdu_bytes = min(granted, _PDU_WANTED) if granted >= _PDU_LEAST else _PDU_USUAL

    async def close(self) -> None:
        await self._transport.disconnect()

    async def read_first(self, items: Sequence[Item]) -> list[bytes | Refusal]:
        """Read as many of the first items as one request holds. None may be longer than ``bytes_max``."""
        while True:
            batch = self._fitting(items)
            addresses = [(int(_AREAS[item.area]), item.block, item.start, item.size) for item in batch]
            try:
                answer = await self._exchange(self._protocol.build_multi_read_request(addresses))
            except InputError as error:
                if self._lost_items == len(batch):  # a single loss says nothing about the request
                    self._lower_limit(len(batch))
                self._lost_items = len(batch)
                raise InputError(f"{error}{self._type_advice()}") from None
            try:
                results = _results(batch, answer)
            except S7ProtocolError as error:
                if self._lower_limit(len(batch)):
                    continue
                self._items_max, self._items_answered = ITEMS_MAX, 1  # their number was not the cause
                why = _PUT_GET if error.error_code == _SERVICE_REFUSED else str(error)
                raise InputError(why + self._type_advice()) from None
            self._has_read = True
            self._items_answered = max(self._items_answered, len(batch))
            return results

    def _type_advice(self) -> str:
        """Return the end of an error's text, in case the CPU admits this type of connection but does not serve it."""
        if self._has_read or self._traffic.connection_type != BASIC:
            return ""
        return f". If other clients can read it, try the connection_type {OP} or {PG}"

    def _lower_limit(self, failed_items: int) -> bool:
        """Halve the items per request if the PLC has never answered so many. Return whether that was the case."""
        if failed_items <= self._items_answered:
            return False
        self._items_max = max(failed_items // 2, self._items_answered)
        return True

    def _fitting(self, items: Sequence[Item]) -> Sequence[Item]:
        items = items[: min(self._items_max, (self._pdu_bytes - _REQUEST_HEADER) // _REQUEST_ITEM)]
        answer_bytes = _ANSWER_HEADER
        for count, item in enumerate(items):
            answer_bytes += answer_bytes % 2 + _ITEM_HEADER.size + item.size
            if count and answer_bytes > self._pdu_bytes:
                return items[:count]
        return items

    async def status_record(self, list_id: int) -> bytes:
        """Return the first record of a system status list (SZL), or nothing if the CPU refuses it."""
        answer = await self._exchange(self._protocol.build_read_szl_request(list_id, 0))
        parameter_bytes = int.from_bytes(answer[6:8])
        data = answer[10 + parameter_bytes :]  # an item header, the list's id and index, two sizes, and the records
        if answer[1] == _USER_DATA and data[4:6] == list_id.to_bytes(2) and data[0] == _SUCCESS:
            return data[12:]
        return b""

    async def _exchange(self, request: bytes) -> bytes:
        timeout_s = self._row.timeout / 1000
        self._traffic.requests += 1
        self._unfit.begin_request()
        try:
            async with asyncio.timeout(timeout_s):
                await self._transport.send_data(request)
                while mismatch := _mismatch(request, answer := await self._transport.receive_data()):
                    self._unfit.note_foreign(mismatch)
        except TimeoutError, S7TimeoutError:
            raise InputError(f"{self._unfit.note_timeout()} within {timeout_s:g} s") from None
        except S7Error:
            raise InputError("the connection was lost") from None
        return answer


def _mismatch(request: bytes, answer: bytes) -> str:
    """Describe an answer whose header does not fit the request, or else return ""."""
    if answer[0] != request[0] or len(answer) < _JOB_AT:
        return "a packet of another protocol"
    if answer[4:6] != request[4:6]:  # the reference that pairs them
        return "an answer to another request"
    is_refusal = answer[1] in (_ACK, _ACK_DATA) and any(answer[10:12])
    if is_refusal or request[1] == _USER_DATA:  # a status list names itself
        return ""
    if answer[1] != _ACK_DATA or answer[12:13] != request[_JOB_AT : _JOB_AT + 1]:
        return "an answer with another function"
    if answer[13:14] > request[_JOB_AT + 1 : _JOB_AT + 2]:
        return "an answer with more items than were asked for"
    return ""


def _not_admitted(row: InputRow) -> str:
    if row.remote_tsap:
        return (
            f"the PLC refuses a connection from the TSAP {row.local_tsap} to {row.remote_tsap}: "
            "check both, and that it has a free connection"
        )
    return (
        f"the PLC refuses a connection to rack {row.rack}, slot {row.cpu_slot}: check both, and that it has a free "
        "connection. A LOGO! or a CP 243 needs local_tsap and remote_tsap"
    )


def _results(items: Sequence[Item], answer: bytes) -> list[bytes | Refusal]:
    """Split an answer, which the library gives up at the first refused item. Raises S7ProtocolError."""
    if error_code := int.from_bytes(answer[10:12]):
        raise S7ProtocolError(f"the PLC refuses the request (error {error_code:#06x})", error_code)
    if answer[13:_ANSWER_HEADER] != bytes([len(items)]):
        raise S7ProtocolError("the PLC's answer is incomplete")
    results: list[bytes | Refusal] = []
    at = _ANSWER_HEADER
    for item in items:
        if at + _ITEM_HEADER.size > len(answer):
            raise S7ProtocolError("the PLC's answer is incomplete")
        code, kind, length = _ITEM_HEADER.unpack_from(answer, at)
        at += _ITEM_HEADER.size
        if code != _SUCCESS:  # no data follows, whatever the length says
            results.append(_refusal(code, item.area, item.block))
            continue
        size = length // 8 if kind in _LENGTH_IN_BITS else length
        if size != item.size or at + size > len(answer):
            raise S7ProtocolError("the PLC's answer has the wrong length")
        results.append(answer[at : at + size])
        at += size + size % 2
    return results


def _refusal(code: int, area: str, block: int) -> Refusal:
    name = f"DB{block}" if area == DATA_BLOCK else f"the area {area}"
    if code == _NO_SUCH_OBJECT:
        return Refusal(f"{name} does not exist in the PLC", whole_area=True)
    if code == _ACCESS_DENIED:
        return Refusal(f"the PLC denies access to {name}", whole_area=True)
    if code == _OUT_OF_RANGE and area == DATA_BLOCK:
        text = f"the address is beyond the end of {name}, or the block is optimised: {_OPTIMISED}"
        return Refusal(text, whole_area=False)
    if code == _OUT_OF_RANGE:
        return Refusal(f"the address is beyond the end of {name}", whole_area=False)
    return Refusal(f"the PLC refuses the address (code {code:#04x})", whole_area=False)
