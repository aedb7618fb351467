"""A turn of the event loop has a budget. Floods share it, lose nothing, and let everybody else go first."""

import pytest

from gateway.broker.core.session.takeover import WAIT_MS
from gateway.broker.net.turn_budget import SLICE_WORK, TURN_BYTES
from gateway.common.base.identity import PASSWORD
from gateway.common.base.limits import Limits
from tests.support.mqtt import wire_format as mqtt
from tests.unit.gateway.broker.net.slow_loop import SlowLoop, buffer_of
from tests.unit.gateway.broker.net.stepped_loop import PING, PONG

pytestmark = pytest.mark.both_builds


def flooded(loop, count=30, messages=600, qos=0, **keys):
    devices = [loop.device(f"d{n}", **keys) for n in range(count)]
    for n, (connection, _) in enumerate(devices):
        connection.data_received(buffer_of(f"d{n}", messages, qos=qos))
    return devices


def test_floods_get_equal_shares_of_bounded_turns_and_keep_their_order():
    loop = SlowLoop()
    devices = flooded(loop)
    while len(loop.seen) < 9000:
        assert len(loop.step()) <= 12 * SLICE_WORK // 3
    shares = [len(loop.numbers_of(f"d{n}")) for n in range(1, 30)]  # the first had the turn's start to itself
    assert max(shares) - min(shares) <= SLICE_WORK // 2
    loop.finish()
    assert all(loop.numbers_of(f"d{n}") == list(range(600)) for n in range(30))
    assert all(transport.is_reading() for _, transport in devices)


def test_a_fast_processor_ends_a_turn_by_its_bytes():
    loop = SlowLoop()
    loop.ms_per_reading = 0
    connection, transport = loop.device("d")
    connection.data_received(buffer_of("d", 3 * TURN_BYTES // 100))
    assert len(loop.step()) < 2.1 * TURN_BYTES // 100
    loop.finish()
    assert transport.is_reading() and len(loop.seen) == 3 * TURN_BYTES // 100


def test_small_sender_and_ping_are_served_in_the_next_turn():
    loop = SlowLoop()
    sensor, to_sensor = loop.device("sensor")
    flooded(loop)
    for number in range(20):
        loop.step()
        sensor.data_received(buffer_of("sensor", 1, number) + PING)
        assert "sensor" in dict(loop.step())
    assert b"".join(to_sensor.writes) == PONG * 20
    assert len(loop.seen) < 30 * 600


def test_an_input_sends_its_buffer_before_floods():
    loop = SlowLoop()
    loop.admit = False
    plc, _ = loop.open()
    plc.data_received(mqtt.connect("input:press", 4, username="input:press"))
    (client,) = loop.router.take_auth()
    client.auth_method = PASSWORD
    loop.router.on_authenticated(client, True, loop.now)
    loop.admit = True
    flooded(loop)
    plc.data_received(buffer_of("press", 600))
    while len(loop.numbers_of("press")) < 600:
        loop.step()
    assert len(loop.seen) < 2000


def test_acknowledgements_go_before_floods():
    loop = SlowLoop(max_inflight=5000)
    collector, _ = loop.device("collector", clean=False)
    collector.data_received(mqtt.subscribe([("plant/old", 1)], 1))
    loop.finish()
    loop.device("old")[0].data_received(buffer_of("old", 900, qos=1))
    loop.finish()
    assert loop.router.session("collector", loop.now)["inflight"] == 900
    flooded(loop)
    collector.data_received(b"".join(mqtt.ack(4, n + 1) for n in range(900)) * 3)
    while loop.router.session("collector", loop.now)["inflight"]:
        loop.step()
    assert len(loop.seen) < 900 + 2000


@pytest.mark.parametrize("qos", [0, 1])
def test_a_long_pause_of_the_disk_discards_nothing_and_leaves_room_for_small_senders(qos):
    loop = SlowLoop(pending_bytes_max=300_000, upgrade_qos=qos == 0)
    loop.leave_collector()
    sensor, _ = loop.device("sensor")
    devices = flooded(loop, qos=qos, keepalive=4)
    loop.commits = False
    for number in range(30):
        loop.finish()
        sensor.data_received(buffer_of("sensor", 1, number, qos))
        loop.tick(1)
    loop.finish()
    assert len(loop.numbers_of("sensor")) == 30 and len(loop.seen) < 3000
    assert not any(transport.closed or transport.ended for _, transport in devices)
    loop.commits = True
    loop.turn.touch()
    loop.finish()
    assert loop.drops() == {}
    assert loop.router.status(loop.now)["queue"]["messages"] == 30 * 600 + 30


def test_a_flood_that_waits_gets_neither_a_ping_response_nor_a_keep_alive_timeout():
    loop = SlowLoop()
    _, transport = flooded(loop, keepalive=8)[-1]
    loop.tick(20)
    loop.finish()
    loop.tick(11)
    assert not transport.writes and not transport.closed
    loop.tick(2)
    assert transport.closed


@pytest.mark.parametrize("last_words", [b"", mqtt.disconnect(4)])
@pytest.mark.parametrize("commits", [True, False])
def test_a_lost_connection_is_handled_to_its_end_before_its_will(last_words, commits):
    loop = SlowLoop(pending_bytes_max=30_000, upgrade_qos=True)
    loop.leave_collector()
    connection, _ = loop.device("d", will=mqtt.Will("plant/d", b"2000"))
    loop.commits = commits
    connection.data_received(buffer_of("d", 2000) + last_words)
    connection.connection_lost(None)
    loop.finish()
    loop.commits = True
    loop.turn.touch()
    loop.finish()
    assert loop.numbers_of("d") == list(range(2000 if last_words else 2001))
    assert loop.drops() == {} and len(loop.router.clients()) == 1


def test_a_returning_client_waits_until_its_previous_connection_is_read():
    loop = SlowLoop()
    previous, _ = flooded(loop)[-1]
    again, transport = loop.open()
    again.data_received(mqtt.connect("d29", 4) + buffer_of("d29", 1, 600))
    previous.connection_lost(None)
    while not transport.writes:
        loop.step()
    assert len(loop.seen) < 30 * 600 // 2
    loop.finish()
    assert loop.numbers_of("d29") == list(range(601)) and loop.drops() == {}


def stuck_takeover():
    loop = SlowLoop(pending_bytes_max=30_000, upgrade_qos=True)
    loop.leave_collector()
    previous, to_previous = loop.device("d", keepalive=0)
    loop.commits = False
    previous.data_received(buffer_of("d", 2000))
    again, to_again = loop.open()
    again.data_received(mqtt.connect("d", 4))
    loop.finish()
    return loop, to_previous, to_again


def test_a_takeover_waits_only_so_long_and_then_counts_what_is_left():
    loop, to_previous, to_again = stuck_takeover()
    loop.tick(WAIT_MS // 1000 - 1)
    assert not to_again.writes
    loop.tick(2)
    assert to_again.writes == [b"\x20\x02\0\0"] and to_previous.ended
    loop.finish()
    assert len(loop.seen) + loop.drops()["backpressure"] == 2000


def test_a_reload_makes_a_waiting_client_log_in_again():
    loop, _, to_again = stuck_takeover()
    loop.router.reload(Limits(), loop.now)
    loop.tick(1)
    assert to_again.writes == [b"\x20\x02\0\x03"]
