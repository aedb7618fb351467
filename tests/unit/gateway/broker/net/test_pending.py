"""Connections that have not sent CONNECT are counted by network."""

from unittest.mock import Mock

import pytest

from gateway.broker.net.pending import PendingConnections


@pytest.mark.parametrize(
    ("descriptor", "has_sent", "is_full"), [(3, False, True), (-1, False, False), (3, True, False)]
)
def test_only_open_and_silent_connections_count(descriptor, has_sent, is_full):
    waiting = PendingConnections()
    waiting.limit = 1
    waiting.add("2001:db8::1", Mock(fileno=lambda: descriptor), Mock(has_sent_connect=lambda: has_sent))
    assert [waiting.is_full("2001:db8::2") for _ in range(2)] == [is_full] * 2
    waiting.limit = 0
    assert not waiting.is_full("2001:db8::2")
