"""A message with too many points is sent in parts."""

import pytest

from gateway.broker.core.model.backlog import with_content
from gateway.broker.features.conversion.point_limit import first_part
from gateway.common.base.line_protocol import MEASUREMENT
from tests.support.core.core_rig import broker, connect, fill, session_of


def test_parts_end_between_points_and_each_has_the_whole_room():
    b = broker()
    connect(b, "s").subscribe("t", qos=1)
    fill(b, "t", 1)
    session = session_of(b, "s")
    (delivery,) = session.inflight.by_id.values()
    room = session.inflight.room_for_points(session.connection.window)
    point = MEASUREMENT.encode() + b',metric=a\\ b text="one\\"\ntwo" 5\n'
    rest = with_content(delivery, point * (2 * room + 3), b"")
    for count in (room, room, 3):
        part = first_part(session, session.connection, delivery, rest)
        assert (len(part.message.payload), part.packet_id, session.inflight.points) == (
            len(point) * count,
            delivery.packet_id,
            count,
        )
        rest = session.inflight.take_unsent(delivery)
    assert rest is None


@pytest.mark.parametrize(("qos", "ends_within_text"), [(2, False), (1, True)])
def test_qos_2_and_a_text_that_looks_like_points_are_not_split(qos, ends_within_text):
    b = broker()
    connect(b, "s").subscribe("t", qos=qos)
    fill(b, "t", 1, qos)
    session = session_of(b, "s")
    (delivery,) = session.inflight.by_id.values()
    body = (MEASUREMENT.encode() + b",metric=a value=1 5\n") * (
        session.inflight.room_for_points(session.connection.window) + 1
    )
    if ends_within_text:
        body = MEASUREMENT.encode() + b',metric=a text="%s" 5\n' % body
    part = first_part(session, session.connection, delivery, with_content(delivery, body, b""))
    assert (len(part.message.payload), session.inflight.take_unsent(delivery)) == (len(body), None)
