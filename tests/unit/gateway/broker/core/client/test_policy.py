"""Which client type rule applies to a client, and how long it stays applied to the session."""

import pytest

from gateway.broker.core.client.policy import collector_stamp, has_trusted_user
from gateway.broker.core.model.session import Session
from gateway.broker.core.outbound.permissions import rule_of
from gateway.common.base.acl import Realm
from gateway.common.base.identity import CERTIFICATE, PASSWORD, UNRECORDED, UNVERIFIED, Users
from gateway.common.base.limits import ClientRule, Collector, Limits
from gateway.common.base.stamp import NO_STAMP, OFF, PAYLOAD, Stamp
from tests.support.core.core_rig import broker, connect, core_of, session_of
from tests.support.core.declared_collector import NEW, DeclaredCollectorRig
from tests.unit.gateway.broker.core.fields import changed
from tests.unit.gateway.broker.core.known_state import try_connect


@pytest.mark.parametrize(
    ("client_id", "username", "which"),
    [
        ("x-1", "bad", 0),
        ("x-1", "good", 1),
        ("x-1", None, 1),
        ("y", "historian", 2),
        ("y", "u", 3),
        ("z", "u", None),
        ("y", None, None),
    ],
)
def test_first_matching_client_rule_applies(client_id: str, username: str | None, which: int | None) -> None:
    limits = Limits()
    limits.client_types = [
        ClientRule("x-*", "bad", False),
        ClientRule("x-*", "", True),
        ClientRule("", "his*", True),
        ClientRule("y", "u", True),
    ]
    found = rule_of(limits, client_id, username)
    assert (None if found is None else limits.client_types.index(found)) == which


def test_only_stars_and_question_marks_are_wildcards_in_client_rules() -> None:
    limits = Limits()
    limits.client_types = [ClientRule("[a]?", "", True)]
    assert rule_of(limits, "[a]1", None)
    assert rule_of(limits, "a1", None) is None


def test_rule_by_user_name_applies_while_offline_and_after_a_crash() -> None:
    b = broker(client_types=[ClientRule("", "his*", True, max_bytes=500)], app_max_age_s=7)
    connect(b, "s", username="historian", password=b"x").drop()
    for _ in range(2):
        s = session_of(b, "s")
        assert (s.limits.max_bytes, s.limits.max_age_ms) == (500, 7000)
        assert core_of(b).periodic.with_retention == {s: True}
        b.crash()
    assert b.router.reassign("s", "", b.now) == ""
    connect(b, "s", username="other", password=b"x")
    s = session_of(b, "s")
    assert (s.limits.max_bytes, s.limits.max_age_ms) == (0, 0)
    assert not core_of(b).periodic.with_retention


def test_client_rule_overrides_the_default() -> None:
    b = broker(client_types=[ClientRule("s", "", True, max_bytes=0, drain_rate=9)], app_max_bytes=1, app_drain_rate=5)
    connect(b, "s")
    s = session_of(b, "s")
    assert (s.limits.max_bytes, s.limits.drain_rate) == (0, 9)


def test_reload_applies_changed_client_type_rules() -> None:
    b = broker(client_types=[ClientRule("s", "", True)], app_max_bytes=1)
    connect(b, "s").drop()
    connect(b, "device")
    b.limits.client_types = [ClientRule("device", "", True)]
    b.router.reload(b.limits, b.now)
    assert list(core_of(b).periodic.with_retention) == [session_of(b, "device")]


def test_client_rules_do_not_apply_to_non_persistent_sessions() -> None:
    b = broker(client_types=[ClientRule("*", "", True)], app_max_bytes=1, app_drain_rate=1)
    connect(b, "s", clean=True, expiry=0)
    s = session_of(b, "s")
    assert (s.limits.max_bytes, s.limits.drain_rate) == (0, 0)


@pytest.mark.parametrize(
    ("stamp", "waited_ms", "count"), [(NO_STAMP, 59_000, 0), (NO_STAMP, 60_000, 1), (Stamp(PAYLOAD), 60_000, 0)]
)
def test_only_late_messages_without_any_time_count_as_misdated(stamp, waited_ms, count):
    rig = DeclaredCollectorRig(NEW._replace(stamp=stamp))
    for body in (b"1", b"", b'{"timestamp": 5}'):
        connect(rig.b, "plc").put("line/a", body)
    rig.b.now += waited_ms
    client = rig.connect()
    rig.subscribe(client, "line/#")
    assert len(client.take()) == 3
    assert session_of(rig.b, "historian").policy.late_undated_messages() == count


@pytest.mark.parametrize(("realm", "trusted"), [(0, [True, True, False, False]), (7, [False, True, False, False])])
def test_times_are_trusted_only_from_a_verified_user_of_the_gateway(realm, trusted):
    limits, session = Limits(), Session(1, "s")
    limits.trusted_time_users, limits.realms = ["line"], {7: changed(Realm(Users(), None), foreign_users=True)}
    assert [
        has_trusted_user(limits, changed(session, user="line", realm=realm, auth_method=method))
        for method in (PASSWORD, CERTIFICATE, UNVERIFIED, UNRECORDED)
    ] == trusted


@pytest.mark.parametrize(
    ("name", "user", "place"),
    [("main", "db", PAYLOAD), ("spare", "db", PAYLOAD), ("main", "other", OFF), ("tool", "db", OFF)],
)
def test_payloads_are_changed_only_for_the_collector_and_its_failover(name, user, place):
    limits = changed(Limits(), declared=[Collector("main", "db", (), "spare", Stamp(PAYLOAD))])
    limits.users.passwords = {"db"}
    assert collector_stamp(limits, changed(Session(1, name), user=user)).place == place


@pytest.mark.parametrize("users", [(), ("historian",)])
def test_kept_queue_is_refused_to_a_client_that_only_states_its_user(users):
    b = DeclaredCollectorRig(users=users).b
    assert try_connect(b, "historian", {"auth_method": UNVERIFIED}, username="historian").connack.reason == 0x87


def test_times_are_trusted_on_a_listener_with_own_rules_but_the_gateways_users():
    b = broker(trusted_time_users=["line"])
    b.limits.realms = {7: Realm(b.limits.users, None)}
    assert try_connect(b, "c", {"realm": 7}, username="line").link.client.stamping.trusted
    assert [client.times_trusted for client in b.router.facts(b.now).clients] == [True]
