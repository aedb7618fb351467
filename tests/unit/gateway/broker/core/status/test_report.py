"""The core's status report."""

import pytest

from gateway.broker.core.log.gaps import add_row
from gateway.broker.core.log.priority_queues import unsubscribed_backlog_of
from gateway.broker.core.model.backlog import PRIORITY_SID_STEP, QOS0_QUEUE, Gap
from gateway.broker.core.model.broker_state import Drain
from gateway.broker.core.model.message import Segment
from gateway.broker.core.status import sys_topics
from gateway.broker.core.status.report import drain_row, oldest, session_row
from gateway.broker.features.resend_port import ResendPort
from gateway.common.base.limits import NEVER, ClientRule
from tests.support.core.core_rig import broker, connect, core_of, fill, pretend_usage, session_of
from tests.support.core.pressure_rig import offline, send, status
from tests.unit.gateway.broker.core.known_state import (
    START,
    assert_items,
    bare_core,
    jump,
    persistent_session,
    started,
    stored_segment,
    with_fields,
)


def test_status_reports_queues_inflight_messages_and_subscriptions() -> None:
    b = broker()
    client = connect(b, "s", receive_maximum=1)
    client.subscribe("t", qos=1)
    connect(b, "m", clean=True, expiry=0)
    fill(b, "t", 3)
    b.advance(1_500)
    status = b.router.status(b.now)
    assert status["sessions"] == {"total": 2, "connected": 2, "persistent": 1}
    queue = status["queue"]
    assert isinstance(queue, dict)
    assert queue["messages"] == 2
    (row,) = [row for row in b.router.sessions(b.now) if row["client_id"] == "s"]
    assert row["queue_bytes"] == queue["bytes"]
    assert queue["oldest_ms"] >= 1_500
    assert status["inflight"] == 1
    assert status["subscriptions"] == 1


def test_session_is_looked_up_by_client_id() -> None:
    b = broker()
    client = connect(b, "s", 5, receive_maximum=1, expiry=60, will=("w", b"", 0, False, {"will_delay_interval": 9}))
    client.subscribe("t", qos=1, identifier=7)
    fill(b, "t", 2)
    client.take()
    client.drop()
    b.advance(1_000)
    row = b.router.session("s", b.now)
    assert row is not None
    expected: dict[str, object] = {
        "connected": False,
        "peer": None,
        "version": "5.0",
        "persistent": True,
        "expiry_s": 60,
        "expires_in_ms": 59_000,
        "matched": 2,
        "acknowledged": 1,
        "inflight": 1,
        "queue_messages": 0,
        "will_pending": True,
        "drops": {},
    }
    for name, want in expected.items():
        assert row[name] == want, name
    assert row["subscriptions"] == [
        {
            "filter": "t",
            "qos": 1,
            "no_local": False,
            "retain_as_published": False,
            "identifier": 7,
        }
    ]
    assert b.router.session("nobody", b.now) is None


def test_shared_subscription_group_is_listed_with_the_sessions() -> None:
    b = broker()
    client = connect(b, "s")
    client.subscribe("$share/g/t", qos=1)
    client.drop()
    fill(b, "t", 2)
    row = b.router.session("$share/g/t", b.now)
    assert row is not None
    assert (row["kind"], row["queue_messages"], row["connected"], row["persistent"]) == ("group", 2, False, True)
    assert [r["kind"] for r in b.router.sessions(b.now)] == ["session", "group"]


@pytest.mark.parametrize("share", ["", "$share/g/"])
@pytest.mark.parametrize("priorities", [[], [("t", 9)]])
def test_queued_bytes_exclude_inflight_messages(share: str, priorities: list[tuple[str, int]]) -> None:
    b = broker(mqueue_priorities=priorities)
    b.router.reload(b.limits, b.now)
    client = connect(b, "s", receive_maximum=1)
    client.subscribe(share + "t", qos=1)
    giver = connect(b, "p", clean=True, expiry=0)
    for size in (5000, 300, 20):
        giver.put("t", bytes(size), 1)
    row = b.router.session(share + "t" if share else "s", b.now)
    assert row is not None
    assert (row["queue_messages"], row["inflight"]) == (2, 1)
    assert isinstance(row["queue_bytes"], int)
    assert 320 <= row["queue_bytes"] <= 420
    queue = b.router.status(b.now)["queue"]
    assert isinstance(queue, dict)
    assert queue["bytes"] == row["queue_bytes"]
    if priorities and not share:
        ranks = row["priorities"]
        assert isinstance(ranks, list)
        assert [(r["priority"], r["queue_bytes"]) for r in ranks] == [(9, row["queue_bytes"]), (0, 0)]
    assert len(client.take_all()) == 3
    row = b.router.session(share + "t" if share else "s", b.now)
    assert row is not None
    assert (row["queue_messages"], row["queue_bytes"], row["inflight"]) == (0, 0, 0)


def test_sys_topics_are_sent_only_when_they_change() -> None:
    b = broker()
    client = connect(b, "s", 4, clean=True)
    client.subscribe("$SYS/broker/clients/connected")
    assert client.take().payload.isdigit()
    b.advance(11_000)
    client.drain()
    b.advance(21_000)
    client.expect_nothing()
    connect(b, "x")
    b.advance(11_000)
    assert client.take().payload == b"2"


def test_client_id_is_escaped_to_one_level_in_sys_drop_topics() -> None:
    b = broker()
    connect(b, "a/b+#").subscribe("t", qos=0)
    connect(b, "a/b+#").drop()
    fill(b, "t", 1, qos=0)
    b.advance(11_000)
    kept = core_of(b).retained.get("$SYS/broker/sessions/a%2Fb%2B%23/dropped/qos0_offline")
    assert kept is not None
    assert kept.payload == b"1"


def test_session_summary_lists_the_longest_queues_first() -> None:
    b = broker()
    for name, count in (("b", 2), ("c", 5), ("a", 0)):
        connect(b, name, receive_maximum=1).subscribe(name, qos=1)
        fill(b, name, count)
    connect(b, "memory", clean=True, expiry=0)
    connect(b, "member").subscribe("$share/g/x", qos=1)
    rows = b.router.longest(100, b.now)
    names = [row["client_id"] for row in rows]
    assert names[:2] == ["c", "b"]
    assert names[-1] == "memory"
    assert "$share/g/x" in names
    assert (rows[0]["queue_messages"], rows[0]["subscriptions"], rows[0]["priorities"]) == (4, 1, [])
    assert [row["client_id"] for row in b.router.longest(1, b.now)] == ["c"]
    assert b.router.longest(0, b.now) == []


def test_client_named_like_a_shared_group_is_listed_separately() -> None:
    b = broker()
    connect(b, "member").subscribe("$share/g/x", qos=1)
    connect(b, "$share/g/x")
    kinds = sorted(str(row["kind"]) for row in b.router.longest(9, b.now) if row["client_id"] == "$share/g/x")
    assert kinds == ["group", "session"]


def test_per_session_sys_topics_are_length_limited_and_cleared_on_removal():
    b = broker()
    for name in ("panel", "/" * 30_000):
        offline(b, name, "t")
    connect(b, "p").publish("t", b"1", 0)
    b.advance(11_000)
    monitor = connect(b, "monitor")
    monitor.subscribe("$SYS/broker/sessions/#", qos=0)
    assert [got.topic for got in monitor.take_all()] == ["$SYS/broker/sessions/panel/dropped/qos0_offline"]
    b.router.remove_session("panel", b.now)
    b.advance(11_000)
    monitor.subscribe("$SYS/broker/sessions/#", qos=0)
    assert [got.payload for got in monitor.take_all()] == [b""]


def test_every_sent_packet_is_counted():
    b = broker()
    reader = connect(b, "reader")
    reader.subscribe("t", qos=2)
    reader.ping()
    connect(b, "writer").put("t", b"1", 2)
    reader.take()
    # two CONNACKs, SUBACK, PINGRESP, PUBREC, PUBCOMP, PUBLISH, PUBREL
    assert status(b)["counters"]["packets_sent"] == 8


def sys_values(b):
    retained = core_of(b).retained.match(sys_topics.SYS + "#")
    return {topic.removeprefix(sys_topics.SYS): message.payload.decode() for topic, message in retained}


def test_sys_topics_of_many_sessions_are_counted_in_steps():
    b = broker()
    count = 3 * sys_topics.STEP_WORK // sys_topics.TOPIC_WORK
    for number in range(count):
        client = connect(b, f"panel{number}")
        client.subscribe("t", qos=1)
        client.disconnect()
    connect(b, "p").publish("t", b"1", 0)

    def run_round():
        b.now += 11_000
        found, is_unfinished = [], True
        while is_unfinished:
            is_unfinished = b.router.on_tick(b.now) <= b.now + 1
            b.pump()
            found.append(sum(name.startswith("sessions/") for name in sys_values(b)))
        return found

    first, *_, last = run_round()
    assert (0 < first < count, last, sys_values(b)["clients/total"]) == (True, count, str(count + 1))
    for number in range(count):
        b.router.remove_session(f"panel{number}", b.now)
    first, *_, last = run_round()
    assert (0 < first < count, last, sys_values(b)["clients/total"]) == (True, 0, "1")


def test_sys_topics_have_the_same_meaning_as_in_mosquitto() -> None:
    b = broker()
    connect(b, "brief", expiry=1).disconnect()
    connect(b, "p").put("t", b"1", 1, retain=True)
    b.advance(3000)
    b.advance(11_000)
    values = sys_values(b)
    assert (values["clients/total"], values["clients/maximum"], values["clients/expired"]) == ("1", "2", "1")
    assert values["store/messages/count"] == values["messages/stored"] != "0"
    assert int(values["messages/sent"]) > 0


@pytest.mark.parametrize(("filter", "name"), [("t", "s"), ("$share/g/t", "$share/g/t")])
def test_unreadable_messages_count_as_queued(filter, name):
    b = started()
    offline(b, "s", filter)
    for _ in range(2):
        fill(b, "t", 1)
        jump(b, 2000)
    queue, gap = b.router.port(ResendPort).target(name, "t").backlog, Gap(0, 9, set(), 5)
    for row_id in (8, 9):
        add_row(core_of(b), queue, gap, row_id, Segment(row_id))
    assert_items(b.router.session(name, b.now), queue_messages=7, oldest_ms=4000)
    assert status(b)["queue"] == {"messages": 7, "bytes": 4, "oldest_ms": 4000}
    assert status(b)["store"]["unreadable_messages"] == 5
    offline(b, "!idle", "other")
    assert b.router.longest(1, b.now)[0]["client_id"] == name


def test_row_has_the_limits_and_priorities_of_a_session():
    b = started(mqueue_priorities=[("high", 9)], client_types=[ClientRule("app", "", True, 0, 700, 80, 500)])
    client = connect(b, "app", username="ann", receive_maximum=1, expiry=NEVER)
    client.subscribe("high", qos=1)
    client.publish("other", b"1", 2)
    fill(b, "high", 3)
    for number, count in ((9, 3), (9 + QOS0_QUEUE, 4)):
        core_of(b).counters.drop(session_of(b, "app").sid + number * PRIORITY_SID_STEP, "expired", count)
    row = b.router.session("app", START + 2000)
    assert_items(
        row,
        user="ann",
        peer="127.0.0.1:1",
        path="application",
        expiry_s="never",
        expires_in_ms=None,
        oldest_ms=2000,
        awaiting_rel=1,
        drain_rate=500,
        max_bytes=700,
        max_age_s=80,
        published=1,
        published_s=0.5,
        drops={"expired": 7},
    )
    assert row["priorities"][0] == {"priority": 9, "queue_messages": 2, "queue_bytes": 10, "dropped": 7}
    assert list(b.router.sessions(b.now, without={"app"})) == []


def test_drain_ends_with_its_slowest_queue():
    core = bare_core()
    for name, rate in (("fast", 50.0), ("slow", 10.0)):
        session = persistent_session(core, name)
        session.backlog.count = 95
        core.periodic.drains[session] = with_fields(Drain(START, 0, 100), rate=rate, shrinks=rate)
    assert drain_row(core) == {"sessions": 2, "messages_s": 60, "eta_s": 10}
    core.periodic.drains[session].shrinks = -1.0
    assert drain_row(core)["eta_s"] is None


def test_message_that_was_set_aside_keeps_its_age():
    core = bare_core()
    session = persistent_session(core)
    core.collectors[session] = True
    stored_segment(core, 1, with_fields(unsubscribed_backlog_of(core, session, 0), waiting_since=START - 5000))
    assert oldest(core, START + 2000) == session_row(core, session, START + 2000)["oldest_ms"] == 7000


@pytest.mark.parametrize(("used", "names"), [(49_999, []), (50_000, ["s"])])
def test_queues_at_risk_are_named_once_the_store_is_half_full(used, names):
    b = broker(store_bytes_max=100_000)
    offline(b, "s", "t")
    send(b, "t", [0], 40_000)
    pretend_usage(b, used)
    assert b.router.store_details(b.now)["evict_from"] == names
