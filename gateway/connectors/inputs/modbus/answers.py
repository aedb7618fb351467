"""Turn the answer to a read request into its bits or registers, or into an error."""

import struct
from typing import Final

from gateway.common.settings.plc.modbus_tags import BITS, RegisterSpan
from gateway.connectors.inputs.modbus.unanswered import EXCEPTION_FLAG, FUNCTIONS, shape_of
from gateway.connectors.inputs.model import BUSY

_EXCEPTIONS: Final = {
    1: "the device lacks this table",
    2: "illegal address",
    3: "illegal length",
    4: "device failure",
    5: BUSY,
    6: BUSY,
    10: "the gateway has no path to this unit id",
    11: "this unit id does not answer the gateway",
}
_OF_ANY_REQUEST: Final = (1, 5, 6)  # a smaller request would get these exceptions too
_DEVICE_FAILURE: Final = 4
_OF_A_GATEWAY: Final = (10, 11)


class RefusedError(Exception):
    """The unit has answered, but without values."""

    def __init__(self, text: str, smaller_may_work: bool, may_pass: bool = False) -> None:
        super().__init__(text)
        self.smaller_may_work = smaller_may_work
        self.may_pass = may_pass  # the same request may work later


class UnansweredError(Exception):
    """The unit has not answered. It may be off, or ignore just this request."""

    def __init__(self, text: str, timed_out: bool = False) -> None:
        super().__init__(text)
        self.timed_out = timed_out


def entries_of(span: RegisterSpan, answer: bytes) -> list[int]:
    """Return the bits or registers of an answer: a function code, a byte count or exception code, and the data."""
    function, data = FUNCTIONS[span.table], answer[2:]
    if answer[0] == function | EXCEPTION_FLAG and len(answer) > 1:
        code = answer[1]
        text = f"{_EXCEPTIONS.get(code, 'refused')} (exception {code})"
        if code in _OF_A_GATEWAY:
            raise UnansweredError(text)
        raise RefusedError(text, smaller_may_work=code not in _OF_ANY_REQUEST, may_pass=code == _DEVICE_FAILURE)
    if answer[0] != function or has_wrong_length(span, answer):
        raise RefusedError("the answer has the wrong length", smaller_may_work=True, may_pass=True)
    if span.table in BITS:
        return [data[at // 8] >> at % 8 & 1 for at in range(span.length)]
    return list(struct.unpack(f">{span.length}H", data))


def has_wrong_length(span: RegisterSpan, answer: bytes) -> bool:
    return not answer[0] & EXCEPTION_FLAG and len(answer) - 2 != shape_of(span).data_bytes


def without_padding(span: RegisterSpan, answer: bytes) -> bytes:
    """Remove the byte with which some devices fill bits up to a whole register."""
    data_bytes = shape_of(span).data_bytes
    is_padded = span.table in BITS and data_bytes % 2 and len(answer) - 2 == data_bytes + 1
    return answer[:-1] if is_padded else answer
