"""Keep the points that are inflight to Telegraf within its buffer, which drops the oldest when it overflows.

Each delivery of line protocol counts its points against the window (``Inflight.is_full``). One that has more than fit
is sent in parts, under the same packet id, each after the PUBACK of the one before. The message leaves its queue with
the last PUBACK, and a new connection starts again with the first part.

``send`` calls ``first_part`` for a new message, and again with the rest after each PUBACK. A part must end at the end
of a point. Other subscribers share the queued message, so the parts are copies.
"""

import re
from typing import Final

from mypy_extensions import i64

from gateway.broker.core.model.backlog import Delivery, with_content
from gateway.broker.core.model.session import Connection, Session
from gateway.common.base.line_protocol import MEASUREMENT

_NEXT_POINT: Final = f"\n{MEASUREMENT},".encode()
_POINT: Final = re.compile(rb'(?:[^ \\]++|\\.)*+ (?:[^"\n]++|"(?:[^"\\]++|\\.)*+")*+\n', re.DOTALL)


def first_part(session: Session, connection: Connection, delivery: Delivery, lines: Delivery) -> Delivery:
    """Return as much of ``lines``, the line protocol of an inflight delivery, as may be sent now; keep the rest."""
    payload = lines.message.payload
    points: i64 = payload.count(_NEXT_POINT) + 1 if payload else 0  # a text can only make this too high
    inflight = session.inflight
    inflight.set_points(delivery, 0)  # its previous part no longer takes room
    room = inflight.room_for_points(connection.window)
    if points > room and delivery.qos == 1:
        end = _end_of_points(payload, room)
        points = room
        if end < len(payload):
            inflight.keep_unsent(with_content(lines, payload[end:], lines.message.props))
            lines = with_content(lines, payload[:end], lines.message.props)
    inflight.set_points(delivery, points)
    return lines


def _end_of_points(payload: bytes, count: i64) -> int:
    """Return where so many points end. A text field can contain line breaks."""
    end: int = 0
    for _ in range(count):
        point = _POINT.match(payload, end)
        if point is None:
            return len(payload)
        end = point.end()
    return end
