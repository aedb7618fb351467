"""Session expiry, and the cleanup when a session ends."""

import pytest

from gateway.broker.core.model.broker_state import Core
from gateway.broker.core.session.lifecycle import expiry_of, keep_alive_refusal, server_keep_alive
from gateway.broker.features.builtin import FEATURES
from gateway.common.base.acl import Realm
from gateway.common.base.identity import MONITOR_PREFIX, PASSWORD, UNVERIFIED, VOUCHED, Users
from gateway.common.base.limits import NEVER, Limits
from gateway.mqtt.encode import encode
from gateway.mqtt.packets import Connect, Disconnect, Properties
from tests.conformance.client import Client
from tests.support.core.core_rig import broker, connect, core_of, fill, session_of
from tests.support.core.declared_collector import NEW, DeclaredCollectorRig
from tests.support.core.pressure_rig import collect, numbers, offline
from tests.support.core.timed_client import TimedClient
from tests.unit.gateway.broker.core.fields import changed
from tests.unit.gateway.broker.core.known_state import acl_of, assert_items, try_connect, with_fields


def asked(version: int, clean: bool, seconds: int | None) -> Connect:
    properties = None
    if seconds is not None:
        properties = Properties()
        properties.session_expiry_interval = seconds
    return Connect(version, "plc-7", clean, 0, properties=properties)


@pytest.mark.parametrize(
    ("connect", "most", "rule", "expected"),
    [
        (asked(5, False, 100), NEVER, [], (100, 0)),
        (asked(5, False, None), NEVER, [], (0, 0)),
        (asked(5, False, NEVER), 3600, [], (3600, 0)),
        (asked(4, True, None), NEVER, [], (0, 0)),
        (asked(4, False, None), NEVER, [], (7200, 0)),
        (asked(5, False, 0), NEVER, [("plc-*", 600)], (600, 600)),
        (asked(5, True, 0), NEVER, [("plc-*", 600)], (0, 0)),
        (asked(5, False, 900), NEVER, [("plc-*", 600)], (900, 600)),
        (asked(5, False, 0), NEVER, [("x*", 1), ("plc-?", 60), ("*", 600)], (60, 60)),
    ],
)
def test_granted_session_expiry_follows_the_request_and_the_limits(
    connect: Connect, most: int, rule: list[tuple[str, int]], expected: tuple[int, int]
) -> None:
    core = Core(Limits(), 0, 1, FEATURES)
    core.limits.session_expiry_s = 7200
    core.limits.max_session_expiry_s = most
    core.limits.min_session_expiry = rule
    assert expiry_of(core, connect) == expected


@pytest.mark.parametrize(("granted", "wanted", "left"), [(0, 0, 0), (0, 50, 50), (600, 0, 600), (600, 700, 700)])
def test_disconnect_changes_the_expiry_but_not_below_the_configured_minimum(
    granted: int, wanted: int, left: int
) -> None:
    b = broker(min_session_expiry=[("s", granted)] if granted else [])
    connect(b, "s", expiry=100).disconnect(expiry=wanted)
    if left == 0:
        assert "s" not in core_of(b).sessions
    else:
        assert session_of(b, "s").expires_at == b.now + left * 1000


def test_session_expires_at_its_deadline_even_across_a_crash() -> None:
    b = broker()
    client = connect(b, "s", expiry=10)
    client.subscribe("t", qos=1)
    client.drop()
    fill(b, "t", 2)
    b.advance(5_000)
    b.crash()
    b.advance(4_000)
    assert "s" in core_of(b).sessions
    b.advance(2_000)
    assert "s" not in core_of(b).sessions
    b.advance(2_000)
    assert not b.store.segments
    assert not b.store.subscriptions
    assert core_of(b).counters.drops(0) == {"session_end": 2}


def test_ending_a_non_persistent_session_counts_each_dropped_message_once() -> None:
    """Messages that already have a PUBREC, or that go to another group member, are not counted."""
    b = broker()
    client = connect(b, "s", clean=True, expiry=0, receive_maximum=2)
    client.subscribe("t", qos=2)
    fill(b, "t", 4, qos=2)
    first, _ = client.expect("PUBLISH"), client.expect("PUBLISH")
    client.ack("PUBREC", first.pid)
    client.drop()
    assert core_of(b).counters.drops(0) == {"session_end": 3}


def test_session_takeover_moves_inflight_messages_to_the_new_connection() -> None:
    b = broker()
    old = connect(b, "s", receive_maximum=5)
    old.subscribe("t", qos=1)
    fill(b, "t", 2)
    pids = [old.expect("PUBLISH").pid for _ in range(2)]
    new = connect(b, "s", receive_maximum=1)
    old.expect_closed(0x8E)
    assert new.connack.session_present
    assert new.take(dup=True).pid == pids[0]
    assert new.take(dup=True).pid == pids[1]
    assert session_of(b, "s").inflight.used == 0


def test_assigned_client_ids_are_unique_and_returned_in_connack() -> None:
    b = broker()
    names = {connect(b, "", clean=True).connack.props["assigned_client_identifier"] for _ in range(20)}
    assert len(names) == 20


def test_duplicate_client_id_alarm_names_both_addresses() -> None:
    b = broker()
    for _ in range(60):
        connect(b, "twin")
    alarms = [line for line in b.router.take_alarms() if "twin" in line]
    assert alarms == [
        "two clients have the client id twin: 127.0.0.1:5 and 127.0.0.1:6 have disconnected each other 5 times; "
        "give one of them another id",
        "two clients have the client id twin: 127.0.0.1:50 and 127.0.0.1:51 have disconnected each other 50 "
        "times; give one of them another id",
    ]
    assert "twin: 127.0.0.1:6 takes over from 127.0.0.1:5" in b.router.take_log()


def test_earlier_connect_does_not_take_over_a_later_one() -> None:
    """Passwords are checked concurrently, and the check of a cached password finishes sooner."""
    b = broker()
    b.doubting = True
    links = [Client(b.open(), 5) for _ in range(3)]
    for link in links:
        link.send_connect("plc", clean=False)
    late, newest, early = b.doubted[1], b.doubted[2], b.doubted[0]
    for client in (late, newest, early):
        b.router.on_authenticated(client, True, b.now)
        b.pump()
    assert session_of(b, "plc").connection is newest
    links[2].expect("CONNACK", reason=0)
    assert [client.closing or client.closed for client in b.doubted] == [True, True, False]
    assert b.router.take_log() == ["plc: 127.0.0.1:3 takes over from 127.0.0.1:2"]


@pytest.mark.parametrize(
    ("own", "forced", "imposed"), [(60, 0, 0), (61, 0, 60), (0, 0, 60), (90, 20, 20), (10, 90, 60)]
)
def test_keep_alive_above_the_limit_is_lowered_or_else_refused(own, forced, imposed):
    core = Core(changed(Limits(), max_keep_alive_s=60, server_keep_alive_s=forced), 0, 1, FEATURES)
    packets = [Connect(version, "c", True, own) for version in (4, 5)]
    assert [server_keep_alive(core, packet) for packet in packets] == [0, imposed]
    assert [keep_alive_refusal(core, packet) == "" for packet in packets] == [own in (10, 60), True]


def test_disconnect_cannot_raise_the_expiry_above_the_limit():
    b = broker(max_session_expiry_s=50)
    connect(b, "s", expiry=10).disconnect(expiry=900)
    assert session_of(b, "s").expires_at == b.now + 50_000


def test_clean_start_is_confirmed_once_all_priority_queues_are_gone_from_the_disk():
    b = broker(mqueue_priorities=[("high", 9)])
    offline(b, "s", "#")
    fill(b, "high", 2)
    fill(b, "low", 1)
    b.hold()
    assert TimedClient(b, "s", persistent=False, clean=True).connack is None
    b.release()
    assert (b.store.sessions, b.store.cursors, b.store.segments) == ({}, {}, {})
    assert (core_of(b).counters.dropped(0), core_of(b).outcomes.cleaned) == (3, {"s": 3})


@pytest.mark.parametrize("remedy", ["login", "reload"])
def test_wrong_password_of_a_known_user_is_listed_until_it_may_be_fixed(remedy):
    b = broker()
    b.limits.users.passwords, b.doubting = {"anna"}, True
    for user in ("anna", "stranger"):
        TimedClient(b, user, user=user)
        b.router.on_authenticated(changed(b.doubted.pop(), auth_method=UNVERIFIED), False, b.now)
    assert [row["user"] for row in b.router.refused_logins(b.now)] == ["anna"]
    b.doubting = False
    if remedy == "login":
        connect(b, "anna", username="anna")
    else:
        b.router.reload(b.limits, b.now)
    assert b.router.refused_logins(b.now) == []


def test_session_expiry_counts_from_the_last_disconnect():
    b = broker()
    for _ in range(2):
        connect(b, "s", expiry=10).drop()
        b.advance(9000)
    assert b.router.session("s", b.now) is not None
    b.advance(2000)
    assert (b.router.session("s", b.now), b.router.take_log()) == (None, ["session of s has expired"])


def test_client_that_cannot_take_a_connack_does_not_disconnect_the_present_one():
    b = broker()
    present, newcomer = connect(b, "s"), Client(b.open(), 5)
    newcomer.send_connect("s", expiry=10, maximum_packet_size=4)
    newcomer.expect_refused(0x95)
    present.ping()


def test_client_that_leaves_during_its_login_takes_nothing_over():
    b = broker()
    present, newcomer = connect(b, "s"), Client(b.open(), 5)
    b.doubting = True
    newcomer.send_connect("s")
    newcomer.drop()
    b.router.on_authenticated(b.doubted.pop(), True, b.now)
    present.ping()


@pytest.mark.parametrize(("length", "reason"), [(8, 0), (9, 0x85)])
def test_client_id_may_be_as_long_as_the_limit(length, reason):
    client = Client(broker(max_clientid_chars=8).open(), 5)
    client.send_connect("x" * length)
    client.expect("CONNACK", reason=reason)


def test_keep_alive_counts_from_the_connack_after_a_slow_commit():
    b = broker()
    client = Client(b.open(), 5)
    b.hold()
    client.send_connect("s", expiry=100, keep_alive=2)
    b.advance(2500)
    b.release()
    b.advance(2500)
    client.expect("CONNACK", reason=0)
    client.ping()


def test_mqtt_5_client_gets_an_id_also_without_a_clean_start():
    assert connect(broker(), "").connack.props["assigned_client_identifier"].startswith("auto-")


def test_session_that_moves_to_a_stricter_listener_loses_the_subscriptions_that_it_forbids():
    b = broker()
    b.limits.realms = {7: Realm(b.limits.users, acl_of("a"))}
    connect(b, "s", username="anna").subscribe("a", "b", qos=1)
    assert try_connect(b, "s", {"realm": 7}, username="anna").connack.session_present
    assert list(session_of(b, "s").subscriptions) == ["a"]


def test_namesake_of_another_password_file_does_not_claim_a_collectors_queue():
    rig = DeclaredCollectorRig(NEW._replace(client_id="h-*"), realms={7: Realm(Users(), None)})
    rig.publish(qos=1)
    try_connect(rig.b, "h-1", {"realm": 7}, username="historian")
    assert_items(rig.row("h-*"), connected=False, queue_messages=1)


@pytest.mark.parametrize(
    ("peer", "prefix", "counted"), [(VOUCHED, MONITOR_PREFIX, 0), (VOUCHED, "", 2), ("127.0.0.1:1", MONITOR_PREFIX, 2)]
)
def test_only_deliveries_to_the_topic_browser_do_not_count_as_sent(peer, prefix, counted):
    b = broker()
    client = try_connect(b, prefix + "1", {"peer": peer}, expiry=0)
    client.subscribe("t")
    fill(b, "t", 2, qos=0)
    assert (numbers(client), core_of(b).counters.sent_qos0) == ([0, 1], counted)


def test_log_marks_a_user_name_that_was_only_stated():
    b = broker(log_connections=True)
    for name, method in (("a", PASSWORD), ("b", UNVERIFIED)):
        try_connect(b, name, {"auth_method": method}, username="anna")
    assert [line.endswith("(not verified)") for line in b.router.take_log()] == [False, True]


def test_disconnect_with_only_a_reason_string_keeps_the_expiry():
    b = broker()
    connect(b, "s", expiry=60).send(encode(Disconnect(0, with_fields(Properties(), reason_string="bye")), 5))
    assert b.router.session("s", b.now)["expires_in_ms"] == 60_000


def test_disconnect_may_repeat_an_expiry_of_0():
    b = broker()
    offline(b, "w", "will")
    connect(b, "s", expiry=0, will=("will", b"1", 1, False)).disconnect(expiry=0)
    assert collect(b, "w") == []
