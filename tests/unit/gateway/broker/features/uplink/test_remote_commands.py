"""The age of a command that arrives over an uplink."""

import pytest

from gateway.broker.features.uplink.remote_commands import AHEAD_MS, is_fresh
from gateway.common.base.uplink_config import IN, Rule
from gateway.mqtt.encode import make_publish
from gateway.mqtt.packets import PINGREQ, Pingresp
from tests.support.core.core_rig import pretend_usage
from tests.support.core.memory import UTC_OFFSET_MS
from tests.support.core.pressure_rig import offline
from tests.support.sparkplug.spb_bytes import payload
from tests.unit.gateway.broker.features.uplink.connected_uplink import ConnectedUplink


@pytest.mark.parametrize(("connected_ms", "oldest_ms"), [(5000, 5000), (90_000, 30_000)])
def test_timestamp_must_lie_within_the_connection_and_the_expiry(connected_ms, oldest_ms):
    up = ConnectedUplink()
    up.connect()
    now = up.b.now + connected_ms
    for age, expected in ((oldest_ms + 1, False), (oldest_ms, True), (-AHEAD_MS, True), (-AHEAD_MS - 1, False)):
        packet = make_publish("t", payload(time=UTC_OFFSET_MS + now - age), 0)
        assert is_fresh(up.core, up.connection, up.remote, packet, now) == expected


def test_only_a_quiet_round_trip_ends_the_backlog_and_it_counts_from_its_start():
    up = ConnectedUplink(rules=[Rule(IN, "spBv1.0/#")])
    up.connect()
    up.peer.grant()
    start = up.b.now
    for wait_ms, has_traffic, fresh_at in (
        (1500, True, 0),
        (1000, False, start + 2000),
        (10_000, True, start + 12_000),
    ):
        up.b.advance(wait_ms)
        assert [packet.type for packet in up.peer.packets()] == [PINGREQ]
        if has_traffic:
            up.peer.publish("spBv1.0/STATE/h", b"1")
        up.peer.send(Pingresp())
        assert up.remote.fresh_at == fresh_at


@pytest.mark.parametrize(("qos", "is_full"), [(1, False), (2, False), (1, True)])
def test_silence_proves_nothing_while_the_remote_waits_for_an_acknowledgement(qos, is_full):
    up = ConnectedUplink(rules=[Rule(IN, "#", qos=2)])
    offline(up.b, "s", "t")
    up.connect()
    up.peer.grant()
    up.b.hold()
    if is_full:
        up.b.limits.store_bytes_max = 1 << 20
        pretend_usage(up.b, 1 << 20)
    up.peer.publish("t", b"1", qos, 7)
    up.b.advance(2000)
    up.peer.nothing()


def test_answer_to_an_earlier_ping_proves_nothing():
    up = ConnectedUplink(rules=[Rule(IN, "#")])
    up.connect()
    up.port.ping("up", up.b.now)
    up.b.advance(1000)
    for fresh_at in (0, up.b.now):
        up.peer.send(Pingresp())
        assert up.remote.fresh_at == fresh_at
