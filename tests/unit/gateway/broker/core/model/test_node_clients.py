"""Several clients under one Sparkplug node id."""

from gateway.broker.core.model.node_clients import NodeClients
from gateway.broker.core.model.session import Connection
from tests.unit.gateway.broker.core.known_state import assert_fields, with_fields


def test_returning_client_shows_several_machines_until_a_clean_end():
    clients = NodeClients()
    for client_id, is_clean, several in (
        ("a", False, False),
        ("a", False, False),
        ("b", False, False),
        ("a", True, True),
        ("a", False, True),
        ("a", True, False),
    ):
        clients.side_seqs.add(5)
        clients.side_connection(Connection(None, "", 100, 0))
        clients.record_birth(client_id, is_clean)
        assert_fields(clients, has_several_machines=several, side_seqs=set(), side_connections={})
    assert_fields(clients, current="a", former=["b"], rival="b")
    clients.forget("b")
    assert_fields(clients, current="a", former=[], rival="")
    clients.forget("a")
    assert clients.current == ""


def test_only_the_latest_clients_and_open_connections_are_remembered():
    clients = NodeClients()
    for client_id in "0123456789":
        clients.record_birth(client_id, False)
    for closed in (False, True, False):
        clients.side_connection(with_fields(Connection(None, "", 100, 0), closed=closed))
    assert (clients.former, [one.closed for one in clients.side_connections]) == (list("12345678"), [False, False])
