"""Tell an output which rows a resent message has had before the question about its topic's devices was answered.

They follow its points, so the output deletes them once it has stored those. The answer is remembered, so
any later resend or repair finishes a correction that was interrupted.
"""

import re
from typing import Final

from mypy_extensions import i64

from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.session import Connection
from gateway.broker.features.conversion.plain_values import former_lines
from gateway.broker.features.conversion.state import conversion_of
from gateway.common.base.carried_decisions import ends_in
from gateway.common.base.line_protocol import MEASUREMENT, METRIC_TAG, POINT_PATTERN, SUPERSEDED_TAG, key_of, unescaped
from gateway.common.base.value_options import Options
from gateway.values.conversion import Conversion

_POINT: Final = re.compile((MEASUREMENT + POINT_PATTERN).encode(), re.DOTALL)
_NAME: Final = re.compile(METRIC_TAG + r"((?:[^ ,\\]|\\.)*)")
_START: Final = (MEASUREMENT + SUPERSEDED_TAG).encode()


def _name_of(point: bytes) -> str:
    found = _NAME.search(point.decode())
    return "" if found is None else unescaped(found[1])


def superseded_lines(
    core: Core, connection: Connection, message: Message, own: Options, present: Conversion, now: i64
) -> bytes:
    """``own`` are the output's options. In the layout "fields", no database can delete a single value."""
    look_up, stamp = conversion_of(core).past.before_answer, connection.stamping.stamp
    original = message.provenance
    if look_up is None or original is None or not original.offset or stamp.as_fields:
        return b""
    fields, outdated = look_up(stamp.receiver, message.topic.decode(), original.offset)
    if ends_in(message.props):  # the gateway's own rows have fixed names, so it withdraws them
        points = _POINT.findall(present.output)
        return b"".join([_START + point for point in points if _name_of(point) in outdated])
    former: dict[bytes, bytes] = {}
    for field in fields:
        if field != present.options.device_field:
            lines = former_lines(core, connection, message, own, present, field, now)
            former.update({key_of(point): point for point in _POINT.findall(lines)})
    if not former:
        return b""
    written = {key_of(point) for point in _POINT.findall(present.output)}
    return b"".join([_START + point for key, point in former.items() if key not in written])
