"""Trust in a client's times begins with its next connection."""

from tests.support.core.core_rig import broker, connect


def test_only_a_newly_trusted_gateway_is_reconnected():
    b = broker(trusted_time_users=["old"])
    clients = [
        connect(b, user, username=user, user_property=[("uplink-origin", user)]) for user in ("old", "new", "other")
    ]
    clients.append(connect(b, "device", username="new"))
    b.limits.trusted_time_users = ["old", "new"]
    b.router.reload(b.limits, b.now)
    b.pump()
    assert [client.link.closed for client in clients] == [False, True, False, False]
    assert [client.link.client.stamping.trusted for client in clients] == [True, False, False, False]


def test_uplink_that_replaces_its_own_connection_is_not_two_clients():
    b = broker()
    clients = [connect(b, "line", user_property=[("uplink-origin", "line")]) for _ in range(7)]
    assert clients[-1].link.client.client_record.recent_takeovers(b.now) == 0
