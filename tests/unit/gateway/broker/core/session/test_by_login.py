"""A collector that is known by its login, and one whose client id is changed."""

import pytest

from gateway.broker.core.session.by_login import collector_of
from gateway.broker.features.source_port import SourcePort
from gateway.common.base.acl import READ, Acl, Realm, Rule
from gateway.common.base.identity import UNVERIFIED, Users
from gateway.mqtt.packets import Connect
from tests.support.core.core_rig import connect, core_of
from tests.support.core.declared_collector import NEW, DeclaredCollectorRig
from tests.support.core.memory import UTC_OFFSET_MS
from tests.support.core.timed_client import TimedClient
from tests.unit.gateway.broker.core.fields import changed
from tests.unit.gateway.broker.core.known_state import assert_items

FACTRY = NEW._replace(by_login=True, generates_id=True)


def collect(rig, client_id, **options):
    client = rig.connect(client_id, **options)
    rig.subscribe(client, "line/#")
    rig.drain(client, 4)
    return client


def with_backlog(collector=FACTRY, client_id="uuid-1"):
    rig = DeclaredCollectorRig(collector, ("historian", "other"))
    rig.publish(qos=1)
    collect(rig, client_id).disconnect()
    rig.publish(qos=1, count=200)
    return rig


def replacements(rig):
    return [(one.former_id, one.client_id, one.backlog) for one in rig.b.router.port(SourcePort).take_replacements()]


@pytest.mark.parametrize("version", [4, 5])
@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("pattern", ["historian", "*-1*"])
def test_reinstalled_collector_gets_its_backlog_and_is_reported_once(version, restarts, pattern):
    rig = with_backlog(FACTRY._replace(client_id=pattern))
    assert replacements(rig) == []
    if restarts:
        rig.b.crash()
    client = collect(rig, "uuid-2", version=version)
    assert rig.received() == rig.sent
    assert replacements(rig) == [("uuid-1", "uuid-2", 200)]
    client.disconnect()
    collect(rig, "uuid-2", version=version)
    assert replacements(rig) == []


def test_second_client_is_refused_but_the_first_may_replace_its_own_connection():
    rig = with_backlog()
    rig.connect("uuid-1")
    assert rig.connect("laptop").connack["code"] != 0
    assert "'uuid-1' is connected" in rig.b.router.refused_logins(rig.b.now)[0]["why"]
    collect(rig, "uuid-1")
    assert rig.received() == rig.sent


@pytest.mark.parametrize("options", [{"persistent": False, "clean": True}, {"user": "other"}, {"user": None}])
def test_tool_or_other_user_leaves_the_queue_alone(options):
    rig = with_backlog()
    collect(rig, "laptop", **options)
    assert rig.row()["queue_messages"] == 200


def test_first_factry_client_gets_the_queue_even_with_a_clean_session():
    rig = DeclaredCollectorRig(FACTRY)
    rig.publish(qos=1, count=3)
    collect(rig, "uuid-1", persistent=False, clean=True)
    assert rig.received() == rig.sent


@pytest.mark.parametrize("change", [{"client_id": "uuid-2"}, {"client_id": "*-2*"}, {"by_login": True}])
def test_stranded_backlog_is_delivered_after_the_declaration_is_corrected(change):
    before = NEW._replace(client_id="*-1*")
    rig = with_backlog(before)
    collect(rig, "uuid-2")
    assert rig.received() != rig.sent
    rig.declare(before._replace(**change))
    rig.b.advance(8000)
    rig.b.crash()
    collect(rig, "uuid-2")
    assert rig.received() == rig.sent
    assert len([session for session in rig.b.router.all_sessions() if session.user == "historian"]) == 1


def test_first_replacement_is_reported_with_the_arrival_of_its_backlog():
    rig = DeclaredCollectorRig(FACTRY)
    rig.connect("uuid-1").drop()
    rig.publish(qos=1)
    arrived = rig.b.now + UTC_OFFSET_MS
    rig.b.advance(4000)
    for client_id in ("uuid-2", "uuid-3"):
        rig.connect(client_id).drop()
    assert [(one.client_id, one.since) for one in rig.b.router.port(SourcePort).take_replacements()] == [
        ("uuid-2", arrived)
    ]


@pytest.mark.parametrize("login", [{"auth_method": UNVERIFIED}, {"realm": 7}])
def test_stated_or_foreign_name_is_not_the_collectors_login(login):
    rig = DeclaredCollectorRig(FACTRY, realms={7: Realm(Users(), None)})
    assert (
        collector_of(core_of(rig.b), changed(rig.b.open().client, **login), Connect(5, "x", False, 0, "historian"))
        is None
    )


@pytest.mark.parametrize(
    ("change", "client_id", "expiry", "gets_queue"),
    [({}, "uuid", 60, True), ({}, "uuid", 0, False), ({}, "", 60, False), ({"keep_queue": False}, "uuid", 60, False)],
)
def test_clean_start_gets_the_queue_only_if_it_is_kept_and_the_client_will_return(
    change, client_id, expiry, gets_queue
):
    rig = DeclaredCollectorRig(NEW._replace(by_login=True, **change))
    rig.publish(qos=1)
    connect(rig.b, client_id, clean=True, expiry=expiry, username="historian")
    assert_items(rig.row(), connected=gets_queue, queue_messages=1)


def test_new_client_of_a_session_that_was_used_before_the_login_counted_is_reported():
    rig = DeclaredCollectorRig()
    rig.connect().disconnect()
    rig.declare(FACTRY)
    rig.connect("uuid")
    assert replacements(rig) == [("historian", "uuid", 0)]


def test_programs_that_share_a_collectors_login_neither_get_its_queue_nor_are_refused():
    rig = DeclaredCollectorRig(None)
    dashboard = rig.connect("dashboard")
    rig.declare(NEW._replace(by_login=True))
    collect(rig, "historian").disconnect()
    rig.publish(qos=1, count=20)
    rig.b.advance(8000)
    newcomer = rig.connect("newcomer")
    assert not dashboard.link.closed and not newcomer.link.closed
    assert rig.row()["queue_messages"] == 20


@pytest.mark.parametrize("user", [None, "whoever"])
def test_without_any_logins_the_client_id_alone_gets_a_collectors_queue(user):
    rig = DeclaredCollectorRig(None)
    rig.b.limits.users.passwords, rig.b.limits.declared = None, [NEW]
    rig.b.router.reload(rig.b.limits, rig.b.now)
    for _ in range(2):
        rig.publish(qos=0, count=20)
        client = TimedClient(rig.b, "historian", 4, user=user, persistent=False)
        rig.subscribe(client, "line/#", qos=0)
        rig.drain(client, 4)
        client.disconnect()
    assert rig.received() == rig.sent


def test_first_rules_apply_to_a_client_that_has_got_a_queue_without_a_login():
    rig = DeclaredCollectorRig(None)
    limits = rig.b.limits
    limits.users.passwords, limits.declared = None, [NEW]
    rig.b.router.reload(limits, rig.b.now)
    TimedClient(rig.b, "historian", 4, user=None, persistent=False)
    limits.users.passwords, limits.acl = {"admin"}, Acl([Rule(True, READ, "line/#")], [], {})
    rig.b.router.reload(limits, rig.b.now)
    assert not core_of(rig.b).sessions["historian"].permissions.may_write("line/a")
