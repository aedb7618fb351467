"""Send one request at a time, and never take the late answer to one request for that of another.

For Modbus TCP, see ``tcp_frames``. For RTU, see ``unanswered``. Whatever does not fit is counted and skipped.
"""

import asyncio
import contextlib
import math
import struct
from collections import defaultdict
from typing import Final, final

from pymodbus.framer.base import FramerRTU, FramerSocket

from gateway.common.settings.groups.input import InputRow
from gateway.common.settings.plc.modbus_tags import RegisterSpan
from gateway.common.settings.plc.protocols import MODBUS_RTU
from gateway.connectors.inputs.delivery import Traffic
from gateway.connectors.inputs.modbus.answers import UnansweredError, entries_of, has_wrong_length, without_padding
from gateway.connectors.inputs.modbus.channel import Channel
from gateway.connectors.inputs.modbus.pause import Pause
from gateway.connectors.inputs.modbus.rtu_frames import Frame, has_whole_answer, may_be_answer, take_frame
from gateway.connectors.inputs.modbus.second_master import SecondMaster
from gateway.connectors.inputs.modbus.tcp_frames import TcpFrame, Transactions, next_frame
from gateway.connectors.inputs.modbus.unanswered import (
    EXCEPTION_FLAG,
    FUNCTIONS,
    Unanswered,
    markers_for,
    shape_of,
)
from gateway.connectors.inputs.unfit import Unfit

TOO_SLOW: Final = "no answer in time, and earlier ones were late: lengthen the source's timeout"
NOT_MODBUS: Final = "the answers are not Modbus TCP: check the port; a serial converter may need modbus-rtu://"
_OF_ANOTHER_LENGTH: Final = "an answer of another length"
PATIENCE_S: Final = 60.0  # for the late answer of an RTU unit, beyond the timeout
_UNMARKED_TIMEOUTS: Final = 3  # the whole wait for a unit that ignores markers, since it cannot be read meanwhile
_FRAME_GAP_BITS: Final = 3.5 * 11  # the silence between two frames on a serial line
DAMAGED_RETRIES: Final = 2
_WHOLE_ANSWER_GAP_S: Final = 0.05  # the silence that ends a damaged answer of full length
_FRAGMENT_GAP_S: Final = 0.5  # and any other bytes, since adapters and serial servers pass an answer on in pieces
_CLOSELY_S: Final = 0.1  # beyond the pause, within which a request follows an answer closely
_OTHER_PROTOCOL_BYTES: Final = 4  # fewer stray bytes are a heartbeat or noise


class _DamagedError(Exception):
    """Bytes have arrived, but no intact answer."""


class _ClosedError(Exception):
    """The connection has ended before the answer."""


@final
class Link:
    """The connection that all units of an input share. It is opened again if the device closes it."""

    def __init__(self, row: InputRow, traffic: Traffic) -> None:
        self._row, self._traffic = row, traffic
        self._is_rtu = row.address.scheme == MODBUS_RTU
        framer_class = FramerRTU if self._is_rtu else FramerSocket
        self._framer = framer_class(is_request=False, get_mcb=None)
        self._pause_s = row.request_pause / 1000
        if row.address.is_serial:
            self._pause_s = max(self._pause_s, _FRAME_GAP_BITS / row.baud, 0.002)
        self._channel = Channel()
        self._next_request_at = 0.0  # in the loop's time
        self._transactions = Transactions()
        self._unfit = Unfit(traffic)
        self._is_new = False  # no request has been sent on this connection
        self._has_timed_out = False  # on this connection
        self._wrong_length = b""  # an answer that fits the current request in all but its length
        self._answered_wrongly: set[RegisterSpan] = set()  # the requests that have got only such an answer
        self._unanswered: defaultdict[int, Unanswered] = defaultdict(  # by unit; it outlasts a connection
            lambda: Unanswered(row.timeout / 1000 + PATIENCE_S)
        )
        self._second_master = SecondMaster()
        self._pause_within_unit, self._pause_between_units = Pause(), Pause()
        self._answered_at, self._answered_unit = -math.inf, 0  # of the last RTU request, if it was answered
        self._last_request = b""

    def has_second_master(self) -> bool:
        return self._second_master.is_present(asyncio.get_running_loop().time())

    async def connect(self) -> None:
        """Raises InputError."""
        self._channel.close()
        await asyncio.sleep(0)  # a serial port is released in the next turn of the loop
        channel = Channel()
        await channel.open(self._row)
        self._channel, self._is_new = channel, True
        self._next_request_at = asyncio.get_running_loop().time() + self._row.connect_pause / 1000
        self._has_timed_out = False
        self._transactions.note_connection()

    def close(self) -> None:
        self._channel.close()

    async def read(self, span: RegisterSpan, timeout_s: float) -> list[int]:
        """Return the registers or bits. Raises RefusedError, UnansweredError, or InputError if it cannot connect."""
        try:
            answer = await self._ask(span, timeout_s)
        except _ClosedError:  # many devices close an idle connection, and some each one after its answer
            await self.connect()
            try:
                answer = await self._ask(span, timeout_s)
            except _ClosedError:
                text = NOT_MODBUS if self._speaks_other_protocol() else "the device closes the connection"
                raise UnansweredError(text) from None
        return entries_of(span, answer)

    async def _ask(self, span: RegisterSpan, timeout_s: float) -> bytes:
        if self._is_new and not self._row.address.is_serial:
            with contextlib.suppress(UnansweredError):  # some devices ignore requests just after a connection opens
                return await self._ask_in_step(span, timeout_s)
        return await self._ask_in_step(span, timeout_s)

    async def _ask_in_step(self, span: RegisterSpan, timeout_s: float) -> bytes:
        """Send a request, but over RTU only once no late answer can pass for its own.

        Until then it sends markers: requests with an answer of another shape, which proves that the earlier ones are
        over. If the unit ignores markers, it waits instead.
        """
        if not self._is_rtu:
            return await self._send(span, timeout_s)
        unanswered = self._unanswered[span.unit_id]
        while wait_s := unanswered.ambiguous_for_s(span, asyncio.get_running_loop().time()):
            if unanswered.ignores_markers:
                await asyncio.sleep(wait_s)
            else:
                await self._send_marker(span, timeout_s)
        answer = await self._exchange(span, timeout_s)
        if unanswered.failed_markers >= len(markers_for(span)) and not unanswered.ignores_markers:
            await self._try_markers(span)
        return answer

    async def _send_marker(self, span: RegisterSpan, timeout_s: float) -> None:
        unanswered, markers = self._unanswered[span.unit_id], markers_for(span)
        try:
            await self._exchange(markers[unanswered.marker_index], timeout_s)
        except UnansweredError:
            unanswered.failed_markers += 1
            unanswered.marker_index = (unanswered.marker_index + 1) % len(markers)
            raise
        unanswered.failed_markers = 0
        unanswered.markable.add(span)

    async def _try_markers(self, answered: RegisterSpan) -> None:
        """Find out whether a unit that has just answered was off or slow before, or ignores markers."""
        unanswered, timeout_s = self._unanswered[answered.unit_id], self._row.timeout / 1000
        if answered in unanswered.markable:
            return
        late_at = unanswered.late_at
        for _ in markers_for(answered):
            with contextlib.suppress(UnansweredError):
                await self._send_marker(answered, timeout_s)
                return
        with contextlib.suppress(UnansweredError):
            await self._exchange(answered, timeout_s)  # it is not off again
            if unanswered.is_settled() and unanswered.late_at == late_at:  # it has skipped the markers
                unanswered.stop_markers(_UNMARKED_TIMEOUTS * timeout_s)

    async def _exchange(self, span: RegisterSpan, timeout_s: float) -> bytes:
        """Send an RTU request after the pause that the line needs, and learn from the outcome.

        Repeating a request at once needs no marker, since either answer has the right registers.
        """
        loop = asyncio.get_running_loop()
        pause = self._pause_within_unit if span.unit_id == self._answered_unit else self._pause_between_units
        ready_at = self._answered_at + self._pause_s + pause.seconds
        self._next_request_at, self._answered_at = max(self._next_request_at, ready_at), -math.inf
        follows_closely = loop.time() < ready_at + _CLOSELY_S
        try:
            answer = await self._send_until_intact(span, timeout_s)
        except UnansweredError as error:
            if self._unanswered[span.unit_id].is_slow(loop.time()):  # its late answer would pass for the trial's
                raise
            if not (error.timed_out and follows_closely and pause.note_loss(span)):
                raise
            answer = await self._send_until_intact(span, timeout_s)
            pause.note_answered_trial(span)
        else:
            if follows_closely:
                pause.note_answer(span)
        self._answered_at, self._answered_unit = loop.time(), span.unit_id
        self._traffic.pause_ms = round(1000 * max(self._pause_within_unit.seconds, self._pause_between_units.seconds))
        return answer

    async def _send_until_intact(self, span: RegisterSpan, timeout_s: float) -> bytes:
        for _ in range(1 + DAMAGED_RETRIES):
            try:
                return await self._send(span, timeout_s)
            except _DamagedError:
                self._traffic.damaged_frames += 1
                self._next_request_at += self._pause_within_unit.seconds
        raise UnansweredError("the answers are damaged: check the baud rate, the parity and the wiring")

    async def _send(self, span: RegisterSpan, timeout_s: float) -> bytes:
        loop = asyncio.get_running_loop()
        await asyncio.sleep(self._next_request_at - loop.time())
        if self._channel.is_closed:
            raise _ClosedError
        self._skip_earlier_bytes()
        body = struct.pack(">BBHH", span.unit_id, FUNCTIONS[span.table], span.start, span.length)
        request = self._framer.intern_encode(body, self._transactions.begin(span))
        if self._is_rtu:
            self._unanswered[span.unit_id].add(span, loop.time())
        self._is_new, self._last_request, self._wrong_length = False, request, b""
        self._unfit.begin_request()
        self._traffic.requests += 1
        self._channel.send(request)
        try:
            async with asyncio.timeout(timeout_s):
                answer = await (self._rtu_answer(span, request) if self._is_rtu else self._tcp_answer(span))
        except (TimeoutError, _ClosedError) as error:
            self._skip_earlier_bytes()
            if self._wrong_length:  # nothing better has come, so the device does answer like that
                self._answered_wrongly.add(span)
                self._unanswered[span.unit_id].settle(self._wrong_length)
                return self._wrong_length
            if isinstance(error, _ClosedError):
                raise
            raise self._timeout_of(span) from None
        finally:
            self._next_request_at = loop.time() + self._pause_s
        if has_wrong_length(span, answer):  # as it had the last time
            return without_padding(span, answer)
        self._answered_wrongly.discard(span)
        if self._wrong_length and self._is_rtu:
            self._second_master.note_unasked_answer(loop.time())
        return answer

    def _timeout_of(self, span: RegisterSpan) -> UnansweredError:
        self._has_timed_out = True
        self._transactions.note_timeout()
        text = self._unfit.note_timeout()
        if self._speaks_other_protocol():
            return UnansweredError(NOT_MODBUS)
        is_slow = self._unanswered[span.unit_id].is_slow(asyncio.get_running_loop().time())
        self._traffic.slow_timeouts += is_slow
        return UnansweredError(TOO_SLOW if is_slow else text, timed_out=True)

    def _speaks_other_protocol(self) -> bool:
        has_got_other_bytes = len(self._unfit.first_stray) >= _OTHER_PROTOCOL_BYTES
        return has_got_other_bytes and not self._is_rtu and not self._transactions.has_answered

    def _skip_earlier_bytes(self) -> None:
        """Account for all that has arrived so far, since none of it can answer a later request."""
        received = self._channel.received
        if not self._is_rtu:
            self._skip_tcp_bytes(len(received))
            return
        while frame := take_frame(received, self._last_request, b""):
            self._match_frame(frame)
        self._unfit.note_stray(bytes(received))
        received.clear()

    def _holds_back(self, span: RegisterSpan, answer: bytes) -> bool:
        """Keep an answer of the wrong length aside, since it may be another request's, and the right one may follow."""
        if not has_wrong_length(span, answer) or span in self._answered_wrongly:
            return False
        self._wrong_length = answer
        return True

    async def _rtu_answer(self, span: RegisterSpan, request: bytes) -> bytes:
        received, expected = self._channel.received, shape_of(span)
        header = bytes([span.unit_id, *expected])
        while True:
            while frame := take_frame(received, request, header):
                if self._match_frame(frame, span):
                    return frame.body
            if self._channel.is_closed:
                raise _ClosedError
            if has_whole_answer(received, header):
                if await self._stays_silent(_WHOLE_ANSWER_GAP_S):
                    self._unanswered[span.unit_id].settle(header[1:] + bytes(expected.data_bytes))
                    raise _DamagedError
            elif not may_be_answer(received):
                await self._channel.wait()
            elif await self._stays_silent(_FRAGMENT_GAP_S):
                raise _DamagedError  # the request stays open, since this may have been noise before its answer

    async def _stays_silent(self, seconds: float) -> bool:
        before = bytes(self._channel.received)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._channel.wait()
        return self._channel.received == before

    def _match_frame(self, frame: Frame, awaited: RegisterSpan | None = None) -> bool:
        """Return whether a frame answers the awaited request. Otherwise note it as late, or as another master's."""
        self._unfit.note_stray(frame.stray)
        now, unanswered = asyncio.get_running_loop().time(), self._unanswered.get(frame.unit_id)
        if unanswered is None:  # the answer of a unit that this input does not read cannot be mistaken
            self._unfit.note_foreign(f"an answer from the unit {frame.unit_id}")
            return False
        if awaited is not None and frame.unit_id != awaited.unit_id:
            awaited = None
        if awaited is not None and frame.body[0] & ~EXCEPTION_FLAG != FUNCTIONS[awaited.table]:
            awaited = None
        if unanswered.expects(frame.body):
            shape = unanswered.settle(frame.body)
            if awaited is not None and shape in (None, shape_of(awaited)):
                return True
            unanswered.late_at = now
        elif awaited is None:
            self._unfit.note_foreign(f"an unasked answer from the unit {frame.unit_id}")
            self._second_master.note_unasked_answer(now)
            unanswered.resume_markers()  # a wait in their place may have been too short
        elif self._holds_back(awaited, frame.body):
            self._unfit.note_foreign(_OF_ANOTHER_LENGTH)
        else:
            unanswered.settle(frame.body)
            return True
        return False

    async def _tcp_answer(self, span: RegisterSpan) -> bytes:
        while True:
            frame = self._fitting_tcp_frame(span)
            if frame is not None and frame.end <= len(self._channel.received):
                break
            if self._channel.is_closed:
                raise _ClosedError
            await self._channel.wait()
        if frame.transaction == 0 and self._has_timed_out:  # only a new connection tells which request this answers
            self._channel.close()
            raise _ClosedError
        self._skip_tcp_bytes(frame.start)
        del self._channel.received[: frame.end - frame.start]
        self._transactions.note_answer(frame)
        return frame.body

    def _fitting_tcp_frame(self, span: RegisterSpan) -> TcpFrame | None:
        """Return the request's answer once its header has arrived. It may follow a frame that was cut off."""
        received, at = bytes(self._channel.received), 0
        while frame := next_frame(received, at):
            at = frame.start + 1
            if self._transactions.mismatch(frame):
                continue
            if frame.end > len(received) or not self._holds_back(span, frame.body):
                return frame
        return None

    def _skip_tcp_bytes(self, count: int) -> None:
        skipped, at = bytes(self._channel.received[:count]), 0
        del self._channel.received[:count]
        while frame := next_frame(skipped, at):
            self._unfit.note_stray(skipped[at : frame.start])
            if self._transactions.is_late(frame):
                self._unanswered[frame.unit_id].late_at = asyncio.get_running_loop().time()
            else:
                self._unfit.note_foreign(self._transactions.mismatch(frame) or _OF_ANOTHER_LENGTH)
            at = frame.end
        self._unfit.note_stray(skipped[at:])
