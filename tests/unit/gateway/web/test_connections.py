from unittest.mock import Mock

import pytest

from gateway.web import connections


def test_at_the_limit_the_oldest_stranger_of_the_busiest_address_goes_and_never_a_user(monkeypatch):
    monkeypatch.setattr(connections, "CONNECTIONS_MAX", 4)
    table = connections.Connections()
    opened = [table.admit(Mock(), f"10.0.0.{host}") for host in (1, 2, 2, 2)]
    opened[1].is_trusted = True
    opened.append(table.admit(Mock(), "10.0.0.3"))
    assert [one.sock.shutdown.called for one in opened] == [False, False, True, False, False]
    for one in opened:
        connections.trust(Mock(scope={"state": {"connection": one}}))
    assert table.admit(Mock(), "10.0.0.4") is None
    opened[0].forget()
    assert table.admit(Mock(), "10.0.0.4") is not None


@pytest.mark.parametrize(
    ("is_trusted", "is_answering", "periods", "action"),
    [
        (True, True, 0, []),
        (True, False, 2, ["transport.close"]),
        (False, True, 1, ["_wait"]),
        (False, True, 0, ["_connection.abort"]),
    ],
)
def test_only_the_request_of_a_user_may_outlast_the_deadlines(is_trusted, is_answering, periods, action):
    protocol = Mock()
    protocol._connection.is_trusted, protocol.cycle.response_complete = is_trusted, not is_answering
    protocol._connection.is_kept_waiting = False
    connections.Protocol._expire(protocol, periods)
    assert [name for name, _, _ in protocol.mock_calls] == action
