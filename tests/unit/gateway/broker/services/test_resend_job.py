"""A resend on a broker in memory: what it reports must cover every message that it has not queued."""

import json
from types import SimpleNamespace
from unittest.mock import AsyncMock, MagicMock, Mock, create_autospec

import pytest

from gateway.broker.core.model.arrival_clock import ArrivalClock
from gateway.broker.core.model.message import PROVISIONAL, UNSYNCHRONISED, Message
from gateway.broker.core.outbound.permissions import apply_all
from gateway.broker.features.resend_port import ResendPort
from gateway.broker.features.stream_port import StreamPort
from gateway.broker.history.revisions.keeper import RevisionKeeper
from gateway.broker.history.revisions.revisions import Revisions
from gateway.broker.history.stored_message import StoredMessage
from gateway.broker.services.base import Context
from gateway.broker.services.resend import job as module
from gateway.broker.services.resend.copies import as_historical
from gateway.broker.services.resend.job import MARGIN_MS, PERIODS_MAX, ROW_KEY, ResendJob, periods_within
from gateway.broker.services.resend.waiting import SLICE
from gateway.common.base.output_notes import LogPosition
from gateway.common.settings.groups.source import SourceRules
from gateway.common.settings.table import Settings
from gateway.common.status.history import CRASH, DAMAGE
from gateway.common.util.log import Log
from tests.support.core.core_rig import connect, core_of, session_of
from tests.support.core.ports import replace_ports
from tests.support.core.report_rig import ReportRig

HOUR = 3_600_000


async def resend(site, since=0, start=1, each_step=None, keeper=None, **choices):
    b = site.b
    turn = SimpleNamespace(router=b.router, now=lambda: b.now, touch=each_step or (lambda: b.advance(1000)))
    job = ResendJob(
        SimpleNamespace(turn=turn, history=None, recorder=None, revisions=keeper, note_resent=lambda *_: None),
        1,
        ["historian"],
        since,
        site.utc + 9 * HOUR,
        start,
    )
    job.state.update(choices)
    await job.run()
    return job.state


def received(site):
    historian = connect(site.b, "historian")
    numbers = [int(one.payload[:4]) for one in historian.take_all()]
    historian.disconnect()
    return numbers


def covered(state, utc_ms):
    return any(one["from"] <= utc_ms <= one["to"] for one in state["not_stored"])


@pytest.mark.parametrize(("reread", "resent"), [(["sensor"], [0]), (["sensor", "saw"], [0, 2]), (["*"], [0, 1, 2])])
async def test_resend_that_rereads_a_source_resends_no_other(reread, resent):
    site, revisions = ReportRig(log_keep_bytes=10**6), Revisions()
    rows = [SourceRules().row({"name": name, "topic": f"line/{name}/#"}, "") for name in ("sensor", "saw")]
    revisions.note(Settings(source=rows), LogPosition(1, 0), lambda _: LogPosition(1, 0))
    site.collector().disconnect()
    plc = connect(site.b, "plc", clean=True, expiry=0)
    for number, name in enumerate(("sensor", "oven", "saw")):
        plc.publish(f"line/{name}/t", b"%04d" % number, 1)
    site.wait(1000)
    assert received(site) == [0, 1, 2]
    await resend(site, keeper=Mock(spec=RevisionKeeper, revisions=revisions), reread=reread)
    assert received(site) == resent


async def test_stopped_resend_continues_with_all_the_rest_after_a_step_back_of_the_clock():
    site = ReportRig(log_keep_bytes=10**6)
    site.synchronised = True
    site.collector().disconnect()
    for number in range(10):
        site.b.utc_offset_ms -= HOUR * (number == 8)
        site.wait(1000)
        site.put(payload=b"%04d" % number + bytes(1000))
    received(site)
    session_of(site.b, "historian").limits.full_bytes = 5000
    state = await resend(site)
    first = received(site)
    assert (first, state["error"]) == ([0, 1, 2, 3], "the destination's queue is nearly at its limit")
    session_of(site.b, "historian").limits.full_bytes = 0
    await resend(site, state["stopped_at"])
    assert set(first + received(site)) == set(range(10))


@pytest.mark.parametrize(("limit", "live", "copies"), [(10, [12, 13], 7), (1, [12], 0), (1, [], 1)])
async def test_copies_displace_nothing_under_the_message_limit_of_a_device(limit, live, copies):
    site = ReportRig(log_keep_bytes=10**6)
    site.collector().disconnect()
    for number in range(12):
        site.put(payload=b"%04d" % number)
    received(site)
    core_of(site.b).limits.device_limit = limit
    apply_all(core_of(site.b))
    for number in live:
        site.put(payload=b"%04d" % number)
    state = await resend(site)
    assert received(site) == [*live, *range(copies)]
    assert state["error"] == "the destination's queue is nearly at its limit"


async def test_long_run_of_skipped_writes_is_not_taken_for_a_restart():
    site = ReportRig(log_keep_bytes=10**6)
    site.collector().disconnect()
    site.put()
    site.wait(60_000)
    log, at = core_of(site.b).log, site.utc
    log.skip_to(log.next_offset + 50_000)  # as by deferred writes, before keep_bytes was set
    assert not covered(await resend(site, start=log.next_offset), at)
    assert covered(await resend(site), at)


async def test_messages_that_compaction_removes_during_the_resend_are_reported():
    site = ReportRig(log_keep_bytes=10**7, store_bytes_max=1_200_000)
    site.collector().disconnect()
    site.collector("away", "slow/#").disconnect()
    plc, times = connect(site.b, "plc", clean=True, expiry=0), []
    for number in range(100):
        plc.publish("line/t", b"%04d" % number + bytes(10_000), 1)
        plc.publish("slow/t", b"1", 1)
        times.append(site.utc)
        site.wait(11_000)
    received(site)
    state = await resend(site)
    lacking = set(range(100)) - set(received(site))
    assert lacking
    assert [number for number in lacking if not covered(state, times[number])] == []


async def test_waiting_resend_gives_up_the_kept_messages_before_queued_ones_are_evicted():
    site = ReportRig(log_keep_bytes=10**7, store_bytes_max=2_000_000, push_back_ms=0)
    site.collector().disconnect()
    site.collector("away", "slow/#").disconnect()
    site.put(payload=b"0000" + bytes(10_000), count=110)
    received(site)
    session_of(site.b, "historian").limits.full_bytes = 1
    plc = connect(site.b, "plc", clean=True, expiry=0)

    def live_traffic():
        for _ in range(2):
            plc.publish("slow/t", bytes(10_000), 1)
        site.b.advance(150)

    state = await resend(site, each_step=live_traffic)
    assert (state["error"], core_of(site.b).counters.drops(0)) == ("the disk limit is nearly reached", {})


async def test_resumed_resend_sends_nothing_from_beyond_its_end():
    site = ReportRig(log_keep_bytes=10**6)
    site.collector().disconnect()
    site.put(payload=b"0000")
    end = core_of(site.b).log.next_offset
    for number in range(1, 10):
        site.put(payload=b"%04d" % number)
    received(site)
    turn = SimpleNamespace(router=site.b.router, now=lambda: site.b.now, touch=lambda: site.b.advance(1000))
    job = ResendJob(
        SimpleNamespace(turn=turn, history=None, recorder=None, revisions=None, note_resent=lambda *_: None),
        1,
        ["historian"],
        0,
        site.utc + HOUR,
        1,
    )
    job.resume(job.state, 0, end)
    await job.run()
    assert received(site) == [0]


def job_for(site, since=0, until=None, each_step=None):
    b = site.b
    turn = SimpleNamespace(router=b.router, now=lambda: b.now, touch=each_step or (lambda: b.advance(1000)))
    return ResendJob(
        SimpleNamespace(turn=turn, history=None, recorder=None, revisions=None, note_resent=lambda *_: None),
        1,
        ["historian"],
        since,
        until or site.utc + HOUR,
        1,
    )


def with_log(topic_filter="#"):
    site = ReportRig(log_keep_bytes=10**6)
    site.collector("historian", topic_filter).disconnect()
    return site


async def test_resend_continues_from_each_saved_position_without_a_gap_or_a_duplicate():
    site, saved, count = with_log(), set(), 2 * SLICE + 5
    for number in range(count):
        site.put(payload=b"%04d" % number)
    received(site)

    def commit():
        site.b.advance(2000)
        saved.add(site.b.store.bridge[ROW_KEY])

    await job_for(site, each_step=commit).run()
    assert received(site) == list(range(count))
    assert len(saved) >= 3
    for state, position, end in map(json.loads, saved):
        job = job_for(site)
        job.resume(state, position, end)
        await job.run()
        assert received(site) == list(range(state["messages"], count))
        assert job.state["messages"] == count
    site.wait(2000)
    assert ROW_KEY not in site.b.store.bridge


@pytest.mark.parametrize(("since", "until", "expected"), [(0, 0, [1]), (1, 500, []), (-500, -1, [])])
async def test_period_includes_both_of_its_ends(since, until, expected):
    site = with_log()
    arrived = site.utc
    connect(site.b, "plc", clean=True, expiry=0).put("line/t", b"0001")
    received(site)
    await job_for(site, arrived + since, arrived + until).run()
    assert received(site) == expected


@pytest.mark.parametrize(
    ("topic", "expiry_s", "counts"),
    [
        ("line/t", None, {"messages": 1}),
        ("line/t", 600, {"messages": 1}),
        ("line/t", 5, {"expired": 1}),
        ("spBv1.0/g/NCMD/e", None, {"commands": 1}),
        ("spBv1.0/g/DCMD/e/d", None, {"commands": 1}),
        ("spBv1.0/STATE/scada", None, {}),
        ("STATE/scada", None, {}),
    ],
)
async def test_commands_states_and_expired_messages_are_not_resent(topic, expiry_s, counts):
    site = with_log()
    connect(site.b, "plc", clean=True, expiry=0).put(topic, b"0001", message_expiry_interval=expiry_s)
    assert received(site) == [1]
    site.wait(6000)
    state = await resend(site)
    assert {name: state[name] for name in ("messages", "expired", "commands") if state[name]} == counts
    assert len(received(site)) == state["messages"]


async def test_message_that_is_still_queued_is_not_copied():
    site = with_log()
    site.put(payload=b"0001")
    state = await resend(site)
    assert (state["pending"], state["messages"], received(site)) == (1, 0, [1])


@pytest.mark.parametrize(
    ("ranges", "expected"),
    [
        ([(1, 9)], []),
        ([(1, 10)], [(10, 10)]),
        ([(90, 99)], [(90, 90)]),
        ([(91, 99)], []),
        ([(50, 0)], [(50, 90)]),
        ([(40, 50), (20, 30)], [(20, 30), (40, 50)]),
        ([(20, 30), (30, 40)], [(20, 40)]),
        ([(20, 60), (30, 40)], [(20, 60)]),
    ],
)
def test_missing_ranges_are_clipped_to_the_period_and_merged(ranges, expected):
    found = periods_within([(begin + MARGIN_MS, end) for begin, end in ranges], 10, 90)
    assert [(period["from"], period["to"]) for period in found] == expected


def test_beyond_the_limit_the_last_missing_period_covers_the_rest():
    found = periods_within([(hour * HOUR, hour * HOUR) for hour in range(1, 2 * PERIODS_MAX + 1)], 0, 1000 * HOUR)
    assert (len(found), found[-1]["to"]) == (PERIODS_MAX, 2 * PERIODS_MAX * HOUR)


@pytest.mark.parametrize(
    "payload",
    [b'{"historical":false}', b'{"metrics":[{"historical":false},{"historical":false}]}', b'{"a":1}', b"[1]", b"\xff"],
)
def test_decoded_values_become_historical_and_nothing_else_changes(payload):
    assert as_historical(payload) == payload.replace(b"false", b"true")


@pytest.mark.parametrize(("has_ended", "after_ms"), [(False, 5000), (True, 0)])
async def test_a_stopped_resend_of_a_past_period_must_repeat_all_of_it_for_the_late_values(has_ended, after_ms):
    site = with_log()
    job = job_for(site, site.utc, each_step=lambda: site.b.advance(11_000))
    site.wait(5000)
    site.put(payload=b"0001", count=2)
    received(site)
    session_of(site.b, "historian").limits.full_bytes = 1
    job.state["id"] = job.state["to"] + 60_000 * has_ended  # when it was asked for
    await job.run()
    assert job.state["stopped_at"] == job.state["from"] + after_ms


async def test_a_repair_selects_by_offset_and_counts_its_copies_by_source():
    site = with_log()
    site.put(payload=b"0000")
    first_offset = core_of(site.b).log.next_offset
    for topic in ("a", "b", "a"):
        site.put(topic, b"0001")
    received(site)
    turn = SimpleNamespace(router=site.b.router, now=lambda: site.b.now, touch=lambda: site.b.advance(1000))
    job = ResendJob(Context(turn, Mock(spec=Log)), 1, ["historian"], 5, 9, 1)
    job.state["first_offset"] = first_offset
    await job.run()
    assert job.copies == {("historian", "a"): 2, ("historian", "b"): 1}


def test_unreadable_periods_outlast_a_second_restart():
    site = with_log()
    job, unread = job_for(site), [{"from": 5, "to": 9}]
    job.resume(job.state | {"not_stored": unread}, 3, 7)
    job.save()
    site.wait(2000)
    state, *offsets = json.loads(site.b.store.bridge[ROW_KEY])
    assert (state["not_stored"], offsets) == (unread, [3, 7])


@pytest.fixture
def reading(monkeypatch):
    """A history without messages, which lacks the second hour and, after a crash, the fourth."""
    holes = [
        SimpleNamespace(first=HOUR, last=2 * HOUR, cause=DAMAGE),
        SimpleNamespace(first=3 * HOUR, last=4 * HOUR, cause=CRASH),
    ]
    reading = MagicMock(warnings=[], missing=lambda: holes, last_active=lambda: 5 * HOUR)
    monkeypatch.setattr(module, "Reading", lambda *_, **__: reading)
    monkeypatch.setattr(module, "require_other_folder", create_autospec(module.require_other_folder))
    monkeypatch.setattr("gateway.broker.services.resend.history_source.in_thread", AsyncMock(return_value=[]))
    return reading


async def resend_on_a_mock(since, **state):
    context = Mock(turn=Mock(now=int))
    port = Mock(next_offset=int, filters=list, kept_since=lambda _: 7)
    replace_ports(context.turn.router, {ResendPort: port, StreamPort: Mock(committed=int, last_commit=int)})
    port.coverage.lacks.return_value = [SimpleNamespace(first=6 * HOUR, last=7 * HOUR)]
    context.history.manifest.store_id, context.history.unwritten_since.return_value = "ours", 8 * HOUR
    job = ResendJob(context, 1, ["db"], since, 9 * HOUR, 1)
    job.state |= state
    await job.run()
    context.log.defect.assert_not_called()
    return job.state


async def test_unreadable_deleted_and_unwritten_history_are_all_reported(reading):
    state = await resend_on_a_mock(1)
    assert state["not_stored"] == [{"from": hour * HOUR - MARGIN_MS, "to": (hour + 1) * HOUR} for hour in (1, 3, 6, 8)]
    assert state["kept_since"] == 7


@pytest.mark.parametrize(
    ("store_id", "warnings", "is_covered"),
    [("ours", [], True), ("", [], True), ("other", [], False), ("ours", ["damaged"], False)],
)
async def test_only_a_readable_folder_of_this_gateway_covers_the_time_after_its_holes(
    reading, store_id, warnings, is_covered
):
    reading.manifest.store_id, reading.warnings = store_id, warnings
    state = await resend_on_a_mock(0, folder="card")
    assert state.get("covered") == ({"from": 2 * HOUR, "to": 5 * HOUR} if is_covered else None)
    assert (state["error"], state["not_stored"]) == ("".join(warnings), [])


async def test_resend_stops_when_its_destination_is_removed(monkeypatch):
    monkeypatch.setattr("gateway.broker.services.resend.waiting.POLL_S", 0)
    site = with_log()
    site.put(payload=b"0001", count=2)
    received(site)
    session_of(site.b, "historian").limits.full_bytes = 1
    removed_at = site.b.now + 15_000

    def remove_later():
        site.b.advance(3000)
        if site.b.now >= removed_at:
            site.b.router.remove_session("historian", site.b.now)

    assert (await resend(site, each_step=remove_later))["error"] == "historian was removed"


async def test_resend_on_a_disk_that_takes_nothing_ends_and_must_repeat_its_whole_period(monkeypatch):
    monkeypatch.setattr("gateway.broker.services.resend.waiting.POLL_S", 0)
    site = with_log()
    site.b.hold()
    state = await resend(site, 5, each_step=lambda: site.b.advance(20_000))
    assert (state["done"], state["error"], state["stopped_at"]) == (True, "the disk does not take the messages", 5)


async def test_period_of_a_folder_is_reported_with_its_holes(reading):
    state = await resend_on_a_mock(1, folder="card")
    assert [period["to"] for period in state["not_stored"]] == [2 * HOUR, 4 * HOUR]


def stored_at(arrived, topic="t", addressed=(), awaited_by=(), **fields):
    message = Message(topic.encode(), b"1", 1, False)
    for name, value in {"offset": 1, "arrived_utc": arrived, **fields}.items():
        setattr(message, name, value)
    return StoredMessage(message, arrived, "", [], list(addressed), [], awaited_by)


@pytest.fixture
def port(reading, monkeypatch):
    """A mock of the core, whose ``resend`` reads the given messages. In the other folder, "db" has the id 5."""
    port = Mock(next_offset=int, filters=list, kept_since=lambda _: 0, sid_of=lambda _: 4, clock=ArrivalClock())
    port.is_pending.return_value = port.may_be_own.return_value = port.obstacle.return_value = False
    port.ignores_expiry.return_value = False
    port.coverage.lacks.return_value = []
    reading.clock, reading.log.sids, reading.percent = ArrivalClock(), {"db": 5}, 0
    monkeypatch.setattr(module, "Window", lambda *_: Mock(is_full=lambda _: False))
    context = Mock(turn=Mock(now=lambda: 1000), utc=lambda: 3 * HOUR)
    replace_ports(context.turn.router, {ResendPort: port, StreamPort: Mock(committed=int, last_commit=int)})
    context.history.unwritten_since.return_value = None
    context.recorder.lost_rows.former_filters.return_value = [("old/#", 50)]

    async def resend(*messages, **state):
        async def read(*_):
            for stored in messages:
                yield stored

        monkeypatch.setattr(module, "messages_of", read)
        job = ResendJob(context, 1, ["db"], 3, HOUR, 1)
        job.state |= state
        await job.run()
        context.log.defect.assert_not_called()
        return job.state

    port.resend = resend
    return port


@pytest.mark.parametrize(
    ("topic", "arrived", "is_repair", "copies"),
    [("old/a", 50, True, 1), ("old/a", 51, True, 0), ("other", 50, True, 0), ("old/a", 50, False, 0)],
)
async def test_only_a_repair_includes_a_former_filter_up_to_its_end(port, topic, arrived, is_repair, copies):
    port.target.return_value = None
    state = await port.resend(stored_at(arrived, topic), **({"first_offset": 1} if is_repair else {}))
    assert state["messages"] == copies


@pytest.mark.parametrize(
    ("expires_at", "outcome"), [(0, "messages"), (400, "expired"), (1400, "expired"), (1401, "messages")]
)
async def test_expiry_in_a_folder_is_converted_to_this_gateways_uptime(port, reading, expires_at, outcome):
    reading.clock.offset_ms, port.clock.offset_ms = 300, 700
    assert (await port.resend(stored_at(50, expires_at=expires_at), folder="card"))[outcome] == 1


async def test_expired_message_is_resent_to_a_destination_that_stores_rows(port):
    port.ignores_expiry.return_value = True
    assert (await port.resend(stored_at(50, expires_at=400)))["messages"] == 1


@pytest.mark.parametrize(
    ("sid", "is_copy", "counts"), [(5, False, (1, 0)), (5, True, (1, 0)), (4, False, (0, 1)), (4, True, (0, 0))]
)
async def test_folder_has_its_own_session_ids_and_nothing_of_it_is_pending_here(port, sid, is_copy, counts):
    port.is_pending.return_value = port.may_be_own.return_value = True
    state = await port.resend(stored_at(50, addressed=[sid], is_copy=is_copy), folder="card")
    assert (state["messages"], state["own"]) == counts


async def test_provisional_time_from_a_folder_is_not_left_to_this_gateways_clock(port):
    await port.resend(stored_at(50, clock_state=PROVISIONAL), folder="card")
    copy = port.queue.call_args.args[2]
    assert (copy.arrived_utc, copy.clock_state) == (50, UNSYNCHRONISED)


@pytest.mark.parametrize(("queues", "stopped_at"), [(["db", "$sparkplug/decoded"], None), (["db"], 3)])
async def test_work_that_a_folder_left_undone_goes_to_the_same_service_or_is_reported(port, queues, stopped_at):
    port.target = lambda queue, _: queue if queue in queues else None
    state = await port.resend(stored_at(50, awaited_by=["$sparkplug/decoded"]), folder="card")
    assert ([call.args[0] for call in port.queue.call_args_list], state["stopped_at"]) == (queues, stopped_at)


async def test_copy_is_not_queued_if_its_permission_ends_meanwhile(port):
    port.target.side_effect = ["db", None, None]
    await port.resend(stored_at(50))
    port.queue.assert_not_called()


async def test_stopped_resend_of_the_history_continues_from_the_earliest_time_left(port):
    port.has_queue.return_value = False
    assert (await port.resend(*map(stored_at, (50, 20, 30))))["stopped_at"] == 20


async def test_only_new_damage_becomes_a_hole_of_the_history_and_ends_now(port):
    port.coverage.holes = [SimpleNamespace(first=10, last=20)]

    def find_damage(*_):
        for first, last in ((10, 20), (2 * HOUR, 4 * HOUR)):
            module.Reading().damage.add_hole(first, last, DAMAGE)

    port.target = find_damage
    await port.resend(stored_at(50))
    port.coverage.add_hole.assert_called_once_with(2 * HOUR, 3 * HOUR, DAMAGE)


@pytest.mark.parametrize(
    ("addressed", "state", "repeats"), [([4], {}, True), ([], {}, False), ([5], {"folder": "card"}, False)]
)
async def test_only_a_copy_for_the_queue_of_its_original_keeps_the_ties_of_its_arrival(port, addressed, state, repeats):
    port.awaits_birth.return_value = False
    await port.resend(stored_at(50, addressed=addressed), **state)
    _target, _original, copy, *_ = port.queue.call_args.args
    assert copy.repeats_delivery == repeats
