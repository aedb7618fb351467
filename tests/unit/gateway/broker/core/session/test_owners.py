"""A reassigned session keeps its queue, but nothing that only its former owner was allowed."""

import pytest

from gateway.broker.core.session.owners import realm_for
from gateway.common.base.acl import DEFAULT_REALM, READ, UNKNOWN_REALM, Acl, Realm, Rule
from gateway.common.base.identity import Users
from tests.support.core.core_rig import backlog_of, broker, connect, core_of, fill, session_of
from tests.unit.gateway.broker.core.fields import changed
from tests.unit.gateway.broker.core.known_state import try_connect
from tests.unit.gateway.broker.features.uplink.connected_uplink import ConnectedUplink


@pytest.mark.parametrize(
    ("name", "user", "expiry", "reason"),
    [("other", "", 1000, "no session"), ("s", "nobody", 1000, "no user"), ("s", "", 0, "ends with its connection")],
)
def test_a_refusal_leaves_the_client_connected(name, user, expiry, reason):
    b = broker()
    client = connect(b, "s", expiry=expiry)
    assert reason in b.router.reassign(name, user, b.now)
    client.ping()


def test_the_will_is_published_for_the_old_owner_and_the_new_one_is_stored_at_once():
    b = broker(acl=Acl([], [Rule(True, READ, "a", "ann")], {}))
    b.limits.users.passwords = {"ann"}
    watcher = connect(b, "w")
    watcher.subscribe("will", qos=1)
    client = connect(b, "s", will=("will", b"gone", 1, False, {"will_delay_interval": 500}))
    client.subscribe("a", "b", qos=1)
    fill(b, "a", 2)
    assert b.router.reassign("s", "ann", b.now) == ""
    b.pump()
    assert client.link.closed
    watcher.take(payload=b"gone")
    assert list(session_of(b, "s").subscriptions) == ["a"]
    b.crash()
    assert (session_of(b, "s").user, backlog_of(b, "s").count) == ("ann", 2)


def test_reassigned_session_moves_to_a_listener_that_knows_its_user():
    b = broker(realms={7: Realm(changed(Users(), passwords={"both", "there"}), None)})
    b.limits.users.passwords = {"both", "here"}
    assert [realm_for(core_of(b), *asked) for asked in (("both", 7), ("both", 0), ("here", 7), ("there", 0))] == [
        7,
        0,
        0,
        7,
    ]


def test_session_of_the_gateway_cannot_be_reassigned():
    b = ConnectedUplink().b
    assert b.router.reassign("$uplink/up", "", b.now) == "the session $uplink/up belongs to the gateway itself"


def test_session_of_an_unknown_listener_is_reassigned_to_the_default_one():
    b = broker()
    try_connect(b, "s", {"realm": UNKNOWN_REALM})
    assert (b.router.reassign("s", "", b.now), session_of(b, "s").realm) == ("", DEFAULT_REALM)
