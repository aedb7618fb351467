"""Sessions follow the declarations of their collectors."""

import pytest

from gateway.broker.core.client.declared import RETURN_MS
from gateway.broker.features.engine_port import EnginePort
from gateway.common.base.identity import PASSWORD, UNVERIFIED
from tests.support.core.core_rig import connect, core_of, session_of
from tests.support.core.declared_collector import NEW, OLD, DeclaredCollectorRig
from tests.support.core.pressure_rig import offline
from tests.unit.gateway.broker.core.known_state import acl_of, assert_fields, try_connect


@pytest.mark.parametrize("users", [(), ("historian",)])
@pytest.mark.parametrize("count", [0, 1])
def test_unused_session_of_a_removed_collector_ends_only_if_it_is_empty(users, count):
    rig = DeclaredCollectorRig(users=users)
    rig.publish(qos=1, count=count)
    rig.declare(None, ())
    assert len(core_of(rig.b).sessions) == count


@pytest.mark.parametrize(
    ("user", "queued", "moves"), [("historian", 0, True), ("historian", 1, False), ("other", 0, False)]
)
def test_queue_takes_a_new_client_id_unless_that_would_destroy_another(user, queued, moves):
    users = ("historian", "other")
    rig = DeclaredCollectorRig(users=users)
    offline(rig.b, "new", "own", username=user)
    rig.publish("own", 1, queued)
    rig.publish(qos=1, count=3)
    rig.declare(NEW._replace(client_id="new"), users)
    rig.b.crash()
    assert rig.row("new")["queue_messages"] == (3 if moves else queued)


def test_session_that_becomes_a_collectors_no_longer_expires():
    rig = DeclaredCollectorRig(None)
    connect(rig.b, "historian", expiry=2, username="historian").drop()
    rig.declare(NEW)
    rig.publish(qos=1)
    rig.b.advance(3000)
    rig.b.crash()
    assert rig.row()["queue_messages"] == 1


def test_connected_client_without_a_session_makes_way_for_the_queue():
    rig = DeclaredCollectorRig(None)
    client = rig.connect(persistent=False)
    rig.declare(NEW)
    rig.publish(qos=1)
    assert (client.link.closed, rig.row()["queue_messages"]) == (True, 1)


def test_topics_that_are_no_longer_declared_are_not_queued():
    rig = DeclaredCollectorRig()
    rig.connect().drop()
    rig.declare(NEW._replace(filters=("oven/#",)))
    rig.publish("line/a", 1)
    rig.publish("oven/a", 1, 2)
    assert rig.row()["queue_messages"] == 2


def test_connected_collector_makes_way_when_its_client_id_changes():
    rig = DeclaredCollectorRig()
    client = rig.connect()
    rig.publish(qos=1, count=2)
    rig.declare(NEW._replace(client_id="new"))
    assert (client.link.closed, list(core_of(rig.b).sessions), rig.row("new")["queue_messages"]) == (True, ["new"], 2)


def test_collector_cannot_have_a_client_id_of_the_gateway():
    rig = DeclaredCollectorRig()
    rig.declare(NEW._replace(client_id="$uplink/up"))
    assert list(core_of(rig.b).sessions) == ["historian"]


def test_queue_in_an_engine_does_not_follow_a_new_client_id():
    rig = DeclaredCollectorRig()
    session = session_of(rig.b, "historian")
    rig.b.router.port(EnginePort).configure(True, ["#"], rig.b.now)
    rig.declare(NEW._replace(client_id="new"))
    assert session.client_id == "historian"


@pytest.mark.parametrize("change", [{"user": "other"}, {"client_id": "other"}])
def test_unused_session_without_a_user_follows_a_corrected_declaration(change):
    rig, corrected = DeclaredCollectorRig(users=()), NEW._replace(**change)
    rig.declare(corrected, ())
    assert [(one.client_id, one.user) for one in rig.b.router.all_sessions()] == [(corrected.client_id, corrected.user)]


def test_output_takes_its_client_id_from_a_client_and_keeps_its_topics_at_a_clean_start():
    rig = DeclaredCollectorRig(None)
    stranger = connect(rig.b, "historian")
    stranger.subscribe("office/#", qos=1)
    rig.declare(NEW._replace(is_output=True))
    stranger.expect_closed(0x98)
    session = session_of(rig.b, "historian")
    assert_fields(session, user="historian", auth_method=PASSWORD)
    rig.connect(clean=True)
    assert list(session.subscriptions) == ["line/#"]


@pytest.mark.parametrize(("collector", "queued"), [(OLD, ["line/#"]), (NEW, ["line/#", "spBv1.0/#"])])
def test_collector_that_may_be_the_primary_host_queues_sparkplug_only_in_a_kept_queue(collector, queued):
    rig = DeclaredCollectorRig(
        collector._replace(filters=("line/#", "spBv1.0/#")), acl=acl_of("#"), host_topics=["spBv1.0/STATE/h"]
    )
    assert list(session_of(rig.b, "historian").subscriptions) == queued


def test_free_queue_disconnects_no_client_that_would_not_get_it():
    rig = DeclaredCollectorRig(NEW._replace(by_login=True), ("historian", "other"))
    rig.connect().disconnect()
    links = [
        rig.b.open(),
        rig.connect("tool", persistent=False, clean=True).link,
        rig.connect("plc", user="other", persistent=False).link,
        try_connect(rig.b, "namesake", {"auth_method": UNVERIFIED}, username="historian").link,
    ]
    rig.b.advance(RETURN_MS + 2000)
    assert [link.closed for link in links] == [False] * 4


def test_client_drains_its_own_queue_before_it_gets_its_collectors():
    rig = DeclaredCollectorRig()
    offline(rig.b, "uuid", "own", username="historian")
    rig.publish("own", 1)
    rig.declare(NEW._replace(by_login=True, generates_id=True))
    client = rig.connect("uuid")
    rig.b.advance(RETURN_MS + 2000)
    assert (client.link.closed, client.take()) == (False, [b"1"])
    rig.b.advance(1000)
    assert client.link.closed


def test_session_of_a_client_that_only_stated_the_name_does_not_become_the_collectors():
    rig = DeclaredCollectorRig(None)
    try_connect(rig.b, "namesake", {"auth_method": UNVERIFIED}, username="historian").drop()
    rig.declare(NEW._replace(by_login=True))
    assert sorted(core_of(rig.b).sessions) == ["historian", "namesake"]
