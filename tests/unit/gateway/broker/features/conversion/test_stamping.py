"""A delivery with its arrival time or as values, and its fallbacks."""

import pytest

from gateway.broker.core.model.message import Message
from gateway.broker.features.import_port import ImportPort, Recipient
from gateway.common.base.limits import Collector
from gateway.common.base.stamp import NO_STAMP, PAYLOAD, PROPERTY, Stamp, line_values, with_values
from gateway.common.base.value_options import DEFAULTS
from tests.support.core.core_rig import broker, connect, core_of
from tests.unit.gateway.broker.core.known_state import started


def delivered(stamp, body, max_packet=None, **properties):
    b = broker(declared=[Collector("db", "db", (), stamp=stamp)])
    client = connect(b, "db", maximum_packet_size=max_packet)
    client.subscribe("t", qos=1, as_published=True, identifier=7)
    connect(b, "plc").put("t", body, retain=True, **properties)
    return client.take(retain=True), core_of(b).counters


@pytest.mark.parametrize(
    "stamp", [Stamp(PAYLOAD), Stamp(PROPERTY), with_values(NO_STAMP, DEFAULTS), line_values(DEFAULTS, "db", False)]
)
def test_changed_message_keeps_its_options(stamp):
    got, counters = delivered(stamp, b"1", message_expiry_interval=50)
    assert (got.props["subscription_identifier"], got.props["message_expiry_interval"]) == ([7], 50)
    assert (counters.timestamps_omitted, counters.values_unconverted) == (0, 0)


@pytest.mark.parametrize(
    ("stamp", "counts"),
    [(Stamp(PAYLOAD), (1, 0)), (Stamp(PROPERTY), (1, 0)), (with_values(NO_STAMP, DEFAULTS), (0, 1))],
)
def test_message_without_room_for_its_time_is_counted_and_loses_the_publishers_claim(stamp, counts):
    body = b'{"a": "%s"}' % (b"x" * 150)
    got, counters = delivered(stamp, body, 200, user_property=[("forebay-received", "5")])
    assert (got.payload, got.props.get("user_property")) == (body, None)
    assert (counters.timestamps_omitted, counters.values_unconverted) == counts


def test_publishers_claim_of_a_clock_is_removed_without_room_for_the_true_one():
    got, _ = delivered(Stamp(PROPERTY), bytes(150), 200, user_property=[("forebay-clock", "synchronised")])
    assert got.props.get("user_property") is None


def test_imported_message_gets_no_invented_time():
    b = started(declared=[Collector("db", "db", (), stamp=Stamp(PAYLOAD))])
    port = b.router.port(ImportPort).at(b.now)
    port.enqueue(Message(b"t", b"1", 1, False), [Recipient(port.create("db", 60, 60, 0), 1, False, None, 0)])
    b.pump()
    b.crash()
    assert connect(b, "db").take().payload == b"1"
