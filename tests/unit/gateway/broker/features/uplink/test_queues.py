"""An uplink's backlog follows a rename or a move."""

import pytest

from gateway.broker.features.stream_port import StreamPort
from gateway.broker.features.uplink.port import UplinkPort
from gateway.broker.features.uplink.state import uplinks_of
from gateway.common.base.uplink_config import OUT, Rule
from gateway.mqtt.packets import PUBREL, Ack, Publish
from tests.support.core.core_rig import backlog_of, connect, fill
from tests.support.uplink.uplink_rig import configure, dial, gateway, uplink
from tests.unit.gateway.broker.core.known_state import assert_fields, assert_items
from tests.unit.gateway.broker.features.uplink.connected_uplink import ConnectedUplink


def test_rename_takes_the_queue_and_the_dead_letters_through_a_crash():
    up = ConnectedUplink(max_payload=1)
    up.send(11)
    up.port.rename("up", "wan", up.b.now)
    up.b.pump()
    assert uplinks_of(up.core).progress["$uplink/wan"] is up.progress
    assert "$uplink/up" not in up.core.sessions
    up.b.crash()
    configure(up.b, uplink(Rule(OUT, "t/#"), name="wan"))
    row = up.b.router.port(UplinkPort).row("wan", up.b.now)
    assert (row["queue_messages"], row["dead_letters"]) == (10, 1)


def test_orphan_moves_with_its_inflight_and_refused_messages():
    up = ConnectedUplink()
    up.peer.puback(up.send(3)[0], 0x80)
    configure(up.b, uplink(Rule(OUT, "t/#"), name="wan"))
    up.port.rename("up", "wan", up.b.now)  # the name is taken
    orphan = up.port.orphans(up.b.now)["up"]
    assert (orphan["orphaned_messages"], orphan["orphaned_history"]) == (3, 0)
    assert up.port.move("wan", "wan", up.b.now) == "wan is not an orphaned queue"
    assert up.port.move("up", "up", up.b.now) == "no uplink up"
    assert up.port.move("up", "wan", up.b.now) == ""
    up.b.advance(2000)
    peer = dial(up.b, "wan")
    peer.accept()
    assert [packet.payload for packet in peer.publishes()] == [b"0", b"1", b"2"]
    assert up.port.orphans(up.b.now) == {}


@pytest.mark.parametrize("plain", [0, 1])
def test_orphan_includes_the_backlog_of_its_replay(plain):
    up = ConnectedUplink()
    up.b.router.port(StreamPort).open("uplink/up", ["node"], 0, 0, up.b.now)
    fill(up.b, "node", 2)
    up.send(plain)
    configure(up.b)
    assert_items(up.port.orphans(up.b.now)["up"], orphaned_messages=2 + plain, orphaned_history=2)


def test_rename_disconnects_the_reader_of_the_dead_letters():
    up = ConnectedUplink(dead_topic="dead")
    reader = connect(up.b, "$dead/up")
    up.port.rename("up", "wan", up.b.now)
    reader.expect_closed(0x98)


def test_uplink_that_never_connected_can_be_moved_to_a_known_one():
    b = gateway(uplink(Rule(OUT, "t")))
    fill(b, "t", 2)
    configure(b, uplink(Rule(OUT, "t"), name="wan"))
    refusals = [
        b.router.port(UplinkPort).move(old, new, b.now) for old, new in (("x", "wan"), ("up", "x"), ("up", "wan"))
    ]
    b.pump()
    assert (refusals, backlog_of(b, "$uplink/wan").count) == (["x is not an orphaned queue", "no uplink x", ""], 2)


def test_heir_releases_the_packet_ids_that_the_orphan_left_in_their_common_remote_session():
    up = ConnectedUplink(rules=[Rule(OUT, "t", qos=2)])
    fill(up.b, "t", 1, qos=2)
    packet_id = up.peer.expect(Publish).packet_id
    configure(up.b, uplink(Rule(OUT, "t", qos=2), name="wan"))
    up.login_fields = {"uplink": "wan"}
    up.connect()
    up.peer.link.close()
    assert up.port.move("up", "wan", up.b.now) == ""
    up.connect()
    assert_fields(up.peer.expect(Ack), type=PUBREL, packet_id=packet_id)
