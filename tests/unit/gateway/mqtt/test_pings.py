"""PINGREQs are found by the packet boundaries, however the stream is cut."""

import pytest

from gateway.mqtt.pings import PingFinder, ping_hold_ms
from tests.support.mqtt import wire_format as mqtt

PING = b"\xc0\0"


@pytest.mark.parametrize("read_bytes", [1, 2, 3, 127, 100_000])
def test_pings_are_found_between_packets_but_not_in_payloads(read_bytes):
    stream = b"".join(mqtt.publish("t", PING * count) + PING for count in (0, 1, 70, 9000))
    finder = PingFinder()
    assert sum(finder.count(stream[at : at + read_bytes]) for at in range(0, len(stream), read_bytes)) == 4


def test_a_length_without_an_end_and_a_ping_with_a_body_are_no_pings():
    assert PingFinder().count(b"\xc0\x02" + PING + b"\x30" + b"\xff" * 20 + PING) == 0


def test_the_hold_is_a_fifth_of_the_keep_alive_and_at_least_a_second():
    assert [ping_hold_ms(keep_alive_s) for keep_alive_s in (1, 10, 60, 0)] == [1000, 2000, 12_000, 12_000]
