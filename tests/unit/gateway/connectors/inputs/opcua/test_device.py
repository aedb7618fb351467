"""Each value of a subscription is published before it is acknowledged, or is in a gap by the gateway's clock."""

import asyncio
import json
from unittest.mock import AsyncMock, call, create_autospec

import pytest
from asyncua import ua

from gateway.connectors.inputs.model import InputError, Sample
from gateway.connectors.inputs.opcua import clocks, dating, device, saved
from gateway.values.model import BAD, GOOD, UNCERTAIN
from tests.unit.gateway.connectors.inputs.opcua import memory_server
from tests.unit.gateway.connectors.inputs.opcua.memory_server import BEHIND_MS, Server, T, dated, server_now
from tests.unit.gateway.connectors.inputs.running import Running, row_of
from tests.unit.gateway.connectors.inputs.virtual_time import elapsed_ms, in_virtual_time


@pytest.fixture
def server(monkeypatch, tmp_path):
    made = Server()
    made.folder, made.behind_ms, made.is_confirmed = tmp_path, BEHIND_MS, True
    monkeypatch.setattr(device, "is_confirmed", lambda _: made.is_confirmed)
    (tmp_path / "inputs").mkdir()
    monkeypatch.setattr("os.fsync", lambda _: None)
    monkeypatch.setattr(device, "Connection", lambda *_: made)
    monkeypatch.setattr(device, "boottime_ms", elapsed_ms)
    for module in (device, dating, clocks):
        monkeypatch.setattr(module, "utc_ms", lambda: server_now() + made.behind_ms)
    return made


def input_of(server, names="ab", since=0, resumes=True, **keys):
    tags = "name,address\n" + "".join(f"{name},ns=1;s={name}\n" for name in names)
    row = row_of("plc", "opc.tcp://127.0.0.1", tags, interval="1s", buffer="10m", **keys)
    return device.open_device(row, server.folder, resumes, since)


async def start(server, **keys):
    run = await Running(input_of(server, **keys)).__aenter__()
    await asyncio.sleep(1)
    return run


async def following(server):
    """Return an input at second 2, which is complete up to second 1."""
    run = await start(server)
    await server.notify(1, a=1, b=2)
    run.samples.clear()
    return run


async def stop(run):
    run.task.cancel()
    await run.device.disconnect(False)
    await asyncio.sleep(10)


def gaps(run):
    return [(cause, first - T - BEHIND_MS, last - T - BEHIND_MS) for cause, first, last in run.lapses]


def state_of(server):
    return saved.load(server.folder / "inputs/plc.json")


@pytest.mark.parametrize(("queue", "seconds"), [(50, 50), (600, 90)])
@in_virtual_time
async def test_the_buffer_is_ordered_and_the_cover_is_what_the_server_grants(server, queue, seconds):
    server.queue = queue
    run = await start(server, sampling="250ms")
    assert server.subscriptions == [ua.CreateSubscriptionParameters(1000, 600, 2, 10_000, True)]
    item = server.items["a"]
    assert (item.SamplingInterval, item.QueueSize, item.DiscardOldest, server.session_ms) == (250, 2400, True, 600_000)
    assert run.device.cover == {"seconds": seconds, "queue": queue, "lifetime_s": 90}
    assert (run.device.clock_offset(), run.device.certificate_end, run.lapses) == ((BEHIND_MS, False), 77, [])
    await stop(run)
    assert (run.device.cover, server.close_session.called, server.close.called) == (None, False, True)


@in_virtual_time
async def test_a_keep_alive_is_not_acknowledged_and_uses_up_no_number(server):
    run = await following(server)
    await server.notify(2)
    server.message(2, a=dated(5, T + 2500))
    server.message(3, a=dated(6, T + 2600))
    await server.notify(4, a=7)
    assert server.acks == [[], [1], [], [2, 3, 4]]
    assert ([sample.value for sample in run.samples], run.lapses) == ([5, 6, 7], [])
    status = run.device.meter.status(elapsed_ms())
    assert (status["requests"], status["good"], len(run.answers)) == (4, 6, 3)


@pytest.mark.parametrize("kept", [{}, {2: None}])
@in_virtual_time
async def test_a_notification_that_cannot_be_had_again_is_a_gap(server, kept):
    run = await following(server)
    server.kept |= kept
    await server.notify(3, a=7)
    assert gaps(run) == [("input_gap", 0, 2000)]


@in_virtual_time
async def test_a_stored_notification_whose_acknowledgement_was_lost_is_not_published_again(server):
    run = await following(server)
    server.message(1, a=dated(1, T))
    await server.notify(2)
    assert (run.samples, server.acks[-1]) == ([], [1])


@pytest.mark.parametrize(("kept_from", "end"), [(1500, 1500), (-5000, 2000), (9000, 2000)])
@in_virtual_time
async def test_an_overflow_is_a_gap_up_to_the_oldest_value_if_its_time_is_credible(server, kept_from, end):
    run = await following(server)
    await server.send(server.message(2, a=dated(5, T + kept_from, 0x480)))
    assert (gaps(run), run.latest()) == ([("input_gap", 0, end)], {"a": 5})


@in_virtual_time
async def test_a_full_queue_is_noticed_in_each_round(server):
    server.queue = 2
    run = await following(server)
    for number in (2, 4):
        await asyncio.sleep(3)
        await server.send(server.message(number, a=dated(number, server_now())), has_more=True)
        await server.notify(number + 1, a=9)
    assert gaps(run) == [("input_gap", 0, 5000), ("input_gap", 5000, 10_000)]


@in_virtual_time
async def test_progress_is_saved_each_minute_and_at_a_stop_but_not_while_more_waits(server):
    run = await following(server)
    for _ in range(13):
        await asyncio.sleep(4)
        await server.notify(2)
    assert state_of(server).complete_to == T + 61_000
    await server.send(server.message(2, a=dated(5, T)), has_more=True)
    await stop(run)
    assert (state_of(server).complete_to, state_of(server).clock_offset) == (T + 66_000, BEHIND_MS)


@pytest.mark.parametrize(
    ("change", "subscriptions", "cause"),
    [
        ({}, 1, None),
        ({"has_session": False}, 1, None),
        ({"has_session": False, "transfer_subscriptions": AsyncMock(return_value=[])}, 2, "input_gap"),
        ({"started": T + 5000}, 2, "server_restart"),
    ],
)
@in_virtual_time
async def test_a_downtime_is_a_gap_only_if_the_subscription_is_lost(server, change, subscriptions, cause):
    await stop(await following(server))
    vars(server).update(change)
    run = await start(server)
    assert (len(server.subscriptions), gaps(run)) == (subscriptions, [(cause, 0, 12_000)] if cause else [])
    await server.notify(1 if cause else 2)
    assert (run.answers, run.latest()) == ([cause is None], {"a": 1, "b": 2})


@in_virtual_time
async def test_the_first_progress_follows_the_values_of_all_tags(server):
    run = await start(server)
    await server.send(server.message(1, a=dated(1, T)), has_more=True)
    assert run.answers == []
    await server.notify(2)
    assert (run.answers, run.latest()) == ([False], {"a": 1, "b": 2})


@in_virtual_time
async def test_a_change_in_a_lost_notification_is_read(server):
    run = await following(server)
    server.values["b"] = dated(9, T + 1500)
    await server.notify(3, a=7)
    assert run.latest() == {"a": 7, "b": 9}


@pytest.mark.parametrize(
    ("node", "running", "stopped", "why"),
    [
        (ua.ObjectIds.Server_ServerStatus_State, 0, 3, "its state is Suspended"),
        (ua.ObjectIds.Server_ServiceLevel, 255, 0, "its ServiceLevel is 0"),
    ],
)
@in_virtual_time
async def test_a_server_that_does_not_run_is_lost_until_it_does(server, node, running, stopped, why):
    server.values[node] = dated(running, T)
    run = await following(server)
    server.values[node] = dated(stopped, T)
    await asyncio.sleep(2)
    await server.notify(2)
    for _ in range(2):
        with pytest.raises(InputError, match=f"does not run: {why}"):
            await run.task
        await stop(run)
        await run.__aenter__()
    server.values[node] = dated(running, T)
    await server.notify(2)
    assert (run.answers, run.latest()) == ([False, False], {"a": 1, "b": 2})


@in_virtual_time
async def test_a_service_level_that_is_always_0_means_nothing(server):
    server.values[ua.ObjectIds.Server_ServiceLevel] = dated(0, T)
    assert (await following(server)).answers == [False]


@pytest.mark.parametrize(("queue", "retransmits"), [(1, True), (50, False)])
@in_virtual_time
async def test_a_resumed_subscription_that_could_hide_a_loss_has_a_gap(server, queue, retransmits):
    server.queue = queue
    run = await start(server)
    message = server.message(1, a=dated(1, T))
    if not retransmits:
        server.kept.clear()
    await server.send(message)
    await stop(run)
    assert gaps(await start(server)) == [("input_gap", 0, 12_000)]


@pytest.mark.parametrize(("text", "first"), [("{}", -51_000), ("{", -601_000), ('{"handles": "1"}', -601_000)])
@in_virtual_time
async def test_without_saved_progress_the_gap_begins_at_the_last_work_or_a_buffer_ago(server, text, first):
    (server.folder / "inputs/plc.json").write_text(text)
    assert gaps(await start(server, since=T + BEHIND_MS - 50_000)) == [("input_gap", first, 0)]


@pytest.mark.parametrize("keys", [{"user": "ann", "password": "word"}, {"security": "none"}])
@in_virtual_time
async def test_another_login_keeps_the_progress_but_not_the_subscription(server, keys):
    await stop(await following(server))
    assert (gaps(await start(server, **keys)), len(server.subscriptions)) == ([("input_gap", 0, 12_000)], 2)


@in_virtual_time
async def test_silence_ends_the_connection_after_the_keep_alive_and_the_timeout(server):
    run = await following(server)
    with pytest.raises(InputError, match="no answer"):
        await run.task
    assert (elapsed_ms(), run.device.meter.traffic.timeouts) == (9000, 1)


@in_virtual_time
async def test_a_working_subscription_outlasts_many_connections(server):
    run = await following(server)
    for _ in range(device.STALLS_MAX + 1):
        await stop(run)
        await run.__aenter__()
        await server.notify(2)
    assert (len(server.subscriptions), server.close_session.called, run.lapses) == (1, False, [])


@pytest.mark.parametrize("is_announced", [False, True])
@in_virtual_time
async def test_an_ended_subscription_is_not_resumed(server, is_announced):
    run = await following(server)
    message = server.message(2)
    if is_announced:
        message.NotificationData.append(ua.StatusChangeNotification())
    else:
        server.publish = AsyncMock(side_effect=ua.uaerrors.BadNoSubscription)
    await server.send(message)
    assert isinstance(run.task.exception(), InputError)
    await stop(run)
    assert state_of(server).subscription == 0


@in_virtual_time
async def test_a_stray_subscription_is_deleted_unread(server):
    run = await following(server)
    await server.send(server.message(2, a=dated(5, T)), subscription=9)
    assert (run.samples, server.acks[-1], server.delete_subscriptions.mock_calls) == ([], [], [call([9])])


@in_virtual_time
async def test_a_refused_tag_turns_bad_once_and_is_tried_again(server):
    run = await start(server, names="c")
    await server.notify(1)
    assert (run.samples, run.device.failures) == (
        [Sample("c", None, T + BEHIND_MS, BAD, "")],
        {"c": "BadNodeIdUnknown"},
    )
    server.values["c"] = dated(3, T)
    await asyncio.sleep(3)
    await server.notify(1)
    await server.notify(1, c=4)
    assert (run.latest(), run.device.failures) == ({"c": 4}, {})


@pytest.mark.parametrize(
    ("status", "fails", "deleted"),
    [("BadSensorFailure", False, []), ("BadNoCommunication", True, []), ("BadObjectDeleted", True, ["a"])],
)
@in_virtual_time
async def test_a_bad_status_is_of_the_machine_the_tag_or_the_item(server, status, fails, deleted):
    run = await following(server)
    await server.send(server.message(2, a=dated(5, T, getattr(ua.StatusCodes, status))))
    assert (run.latest(), "a" in run.device.failures, server.deleted) == ({"a": None}, fails, deleted)


@in_virtual_time
async def test_the_item_of_a_removed_tag_is_deleted(server):
    await stop(await following(server))
    run = await start(server, names="b")
    await server.notify(2, a=5)
    assert (run.latest(), server.deleted, list(state_of(server).items)) == ({"b": 2}, ["a"], ["1000 600 ns=1;s=b"])


@in_virtual_time
async def test_a_new_destination_gets_each_value_once(server):
    run = await following(server)
    run.device.repeat()
    await server.notify(2, a=5)
    await server.notify(3)
    assert [sample[:2] for sample in run.samples] == [("a", 5), ("b", 2)]


@in_virtual_time
async def test_each_loss_turns_the_values_bad_and_only_steady_ones_are_repeated_after_it(server):
    run = await following(server)
    for number in (2, 3):
        run.samples.clear()
        await run.device.mark_lost(run)
        await asyncio.sleep(1)
        await server.notify(number, a=10 * number)
        await server.notify(number + 1)
        assert [(one.value, one.is_repeat) for one in run.samples] == [
            (None, False),
            (None, False),
            (10 * number, False),
            (2, True),
        ]


@in_virtual_time
async def test_a_probe_reads_in_a_short_session_and_leaves_nothing(server):
    probe = input_of(server, resumes=False, time_from="gateway")
    await probe.connect()
    assert [sample[:3] for sample in await probe.read()] == [("a", 1, T - 9 + BEHIND_MS), ("b", 2, T - 9 + BEHIND_MS)]
    await probe.disconnect(True)
    assert (server.session_ms, server.close_session.called, state_of(server)) == (30_000, True, saved.Saved())


def set_back(server, monkeypatch, ms):
    monkeypatch.setattr(memory_server, "T", memory_server.T - ms)
    server.behind_ms += ms


def rows(run):
    """Return each sample's value, its time from the test's start by the gateway's clock, and its quality."""
    return [(sample.value, sample.time - T - BEHIND_MS, sample.quality) for sample in run.samples]


@pytest.mark.parametrize("hides_its_time", [False, True])
@in_virtual_time
async def test_a_delayed_response_is_no_step_of_the_clock_but_a_step_is_seen(server, monkeypatch, hides_its_time):
    if hides_its_time:
        monkeypatch.setattr(device.Nodes, "server_time", create_autospec(device.Nodes.server_time, return_value=0))
    run = await following(server)
    delayed = server.message(2, a=dated(5, server_now()))
    await asyncio.sleep(6)
    await server.send(delayed)
    assert (rows(run), run.device.clock_offset()) == ([(5, 2000, GOOD)], (BEHIND_MS, False))
    set_back(server, monkeypatch, BEHIND_MS)
    await server.notify(3, a=6)
    assert (rows(run)[-1], run.device.clock_offset()) == ((6, 9000, GOOD), (2 * BEHIND_MS, False))


@in_virtual_time
async def test_history_and_bad_marks_are_corrected_like_live_values(server):
    run = await following(server)
    server.history = {"a": [dated(1, T - 9), dated(3, T + 1500)]}
    await server.notify(3, a=7)
    await run.device.mark_lost(run)
    assert rows(run) == [(3, 1500, GOOD), (7, 2000, GOOD), (2, 1000, GOOD), (None, 3000, BAD), (None, 3000, BAD)]


@in_virtual_time
async def test_a_value_keeps_its_time_over_a_restart_although_the_offset_has_changed(server, monkeypatch):
    run = await start(server)
    await server.notify(1, a=1, b=2)
    first = rows(run)
    for _ in range(6):
        await stop(run)
        set_back(server, monkeypatch, 5000 + BEHIND_MS)
        run = await start(server)
        await server.notify(2)
        assert rows(run) == first


@in_virtual_time
async def test_the_first_values_wait_a_moment_for_the_gateways_clock_to_be_confirmed(server):
    server.is_confirmed = False
    run = await start(server, names="a")
    await server.notify(1, a=1)
    server.is_confirmed = True
    await asyncio.sleep(1)
    assert rows(run) == [(1, 1000, GOOD)]


@in_virtual_time
async def test_a_steady_value_is_uncertain_only_while_the_clock_is_disputed(server):
    server.is_confirmed = False
    run = await start(server, names="a")
    await asyncio.sleep(5)
    await server.notify(1, a=1)
    assert run.device.clock_offset() == (BEHIND_MS, True)
    server.is_confirmed = True
    await server.notify(2)
    assert rows(run) == [(1, 6000 - BEHIND_MS, UNCERTAIN), (1, 7001, GOOD)]
    assert run.device.clock_offset() == (BEHIND_MS, False)


@pytest.mark.parametrize("text", ["", "7", "[1, 2, 3, 4]", '["KEY", [], {}, {}]', '["KEY", RECORD, [], {"a": 1}]'])
@in_virtual_time
async def test_a_damaged_file_of_the_clocks_is_ignored(server, text):
    await stop(await following(server))
    path = server.folder / "inputs/plc.clocks"
    key, record, *_ = json.loads(path.read_text())
    path.write_text(text.replace("KEY", key).replace("RECORD", json.dumps(record)))
    run = await start(server)
    await server.notify(2, a=5)
    assert rows(run)[0] == (5, 13_000, GOOD)
