"""``forebay status`` shows each figure of a broker's answer in its place and unit."""

import pytest

from gateway.cli.monitor import status
from gateway.common.status.broker import Status
from tests.support.records import whole
from tests.unit.gateway.manage.doctor.problem_rig import STORE
from tests.unit.gateway.web.reports import report


def rows(**changes):
    answer = report()["status"] | {"health": {"verdict": "ok"}} | changes
    return dict(status._rows(whole(Status, answer | {"store": STORE | answer["store"]})))


def test_figures_of_a_busy_gateway():
    expected = {
        "broker": "forebay 9.8.7 (compiled), up 2 h 0 min",
        "clients": "5 (3 connected, 2 persistent)",
        "queued": "76 messages (6 in flight, 6.9 KiB waiting), oldest 1 min",
        "delayed": "2 messages, 30 B, the next in 4.0 s",
        "disk": "244.1 KiB of 976.6 KiB (25 %), 8.6 MiB left",
        "commits": "30, p50 1.0 ms, p99 4.0 ms",
        "disk wear": "mmcblk0 sd: 75.2 KiB written, 4.9 KiB a day, "
        "75 % of its life left (endurance), 3.5 years at this rate",
        "destination cloud": "offline, 12 messages queued, refused: not authorised",
        "engine nats": "up, 24 messages queued; holds 33 messages, 3.2 KiB, synced: always",
        "  historian": "17 messages behind",
        "clock": "synchronised",
        "dropped": "expired 25, queue_full 3",
    }
    shown = rows()
    assert {name: shown[name] for name in expected} == expected


@pytest.mark.parametrize(
    ("sessions", "eta_s", "text"),
    [
        (0, None, "none"),
        (1, 5400, "1 queue, 44 messages/s, done in 1 h 30 min"),
        (1, 0, "1 queue, 44 messages/s, done in 0.0 s"),
        (2, None, "2 queues, 44 messages/s, no estimate"),
    ],
)
def test_end_of_a_drain(sessions, eta_s, text):
    assert rows(drain={"sessions": sessions, "messages_s": 44, "eta_s": eta_s})["draining"] == text


def test_end_of_safe_mode_and_doubt_about_the_drops():
    shown = rows(safe_mode={"crashes": 3, "last_good": True, "ends_in_s": 600}, exact=False)
    assert (
        shown["SAFE MODE"]
        == "after 3 crashes, with the last good settings, delivery to other brokers paused; ends in 10 min"
    )
    assert "may be incomplete" in shown["dropped"]


def test_progress_of_a_replay():
    replay = {"uplink": "cloud", "primary_host": "scada", "state": "catching_up", "error": None}
    replay |= {"nodes_live": 2, "nodes_alive": 3, "backlog": 40, "seconds_left": 300, "dead_letters": 6}
    text = "catching up, 2 of 3 nodes live, about 40 messages of history queued, 5 min left, 6 refused messages"
    assert text in rows(replays=[replay]).values()


def test_row_of_a_fleet_summary():
    health = {"verdict": "failing", "reasons": [{"text": text} for text in "abcde"]}
    summary = status._summary(report()["status"] | {"health": health})
    cells = [cell(summary) for cell in status._COLUMNS.values()]
    assert cells == ["9.8.7", "2 h 0 min", "3", "76", "1 min", "25 %", "28", "failing: a; b; c; and 2 more"]


def test_figures_of_the_decoded_topics_and_the_mappings():
    row = {"state": "waiting", "error": "full", "queued": 1, "dead_letters": 2, "dropped": 3}
    shown = rows(decoded=row | {"prefix": "uns", "published": 4}, mapping=row | {"nodes_online": 5, "mapped": 6})
    assert shown["decoded topics"] == "waiting below uns/, 4 published, 1 queued, 2 refused messages, full"
    assert shown["mappings"] == "waiting, 5 nodes online, 6 mapped, 1 queued, 2 refused messages, 3 dropped, full"


def test_figures_of_a_log_with_topics():
    engine = report()["status"]["engine"] | {"name": "kafka", "log": {"messages": 7, "topics": 2, "servers": 3}}
    assert "7 unread messages in 2 topics on 3 servers" in rows(engine=engine)["engine kafka"]


def test_many_plcs_share_a_row():
    plcs = [{"name": f"plc{n}", "state": "offline" if n == 7 else "connected"} for n in range(200)]
    shown = rows(inputs=plcs)
    assert shown["PLCs"].startswith("plc7 (offline); plc0, plc1, plc2, plc3 and 195 more (connected)")
    assert "source plc7" not in shown
