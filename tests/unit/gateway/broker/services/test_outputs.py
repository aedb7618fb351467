"""What the broker does for the process of an output."""

import asyncio
import dataclasses
from types import SimpleNamespace
from unittest.mock import Mock, call

import pytest

from gateway.broker.features.outcome_port import OutcomePort
from gateway.broker.features.resend_port import ResendPort
from gateway.broker.features.state_port import StatePort
from gateway.broker.net.control import CommandError
from gateway.broker.services.base import SAVE_MS
from gateway.broker.services.outputs import service
from gateway.broker.services.outputs.record import OutputRecord, unpack_record
from gateway.broker.services.outputs.repair import RETRY_MS
from gateway.broker.services.outputs.service import Outputs
from gateway.broker.services.supervisor import HUNG_MS, SILENT_MS, START_MS
from gateway.common.settings.groups import output
from gateway.common.status.outputs import output_text, table_file
from tests.support.core.ports import router_with

LOSS = {"name": "db", "lost_from": [40, 5], "is_certain": True, "expected": {}}


def test_an_output_waits_for_new_ties_until_their_commit_has_succeeded(monkeypatch):
    outcomes = SimpleNamespace(last_tie_row=lambda: 7)
    commits = []

    async def await_commit(context):
        commits.append("saved" if commits else "timed out")
        return commits[-1] == "saved"

    async def ask_three_times():
        outputs = Outputs.__new__(Outputs)
        outputs.context = SimpleNamespace(turn=SimpleNamespace(router=router_with({OutcomePort: outcomes})))
        outputs.reporter = lambda request: SimpleNamespace(row=SimpleNamespace(name="history"))
        outputs._repairs = {"history": Mock()}
        monkeypatch.setattr(service, "await_commit", await_commit)
        for _ in range(2):
            await outputs.command("output", {"name": "history"})
        return outputs.command("output", {"name": "history"})

    assert asyncio.run(ask_three_times()) is True
    assert commits == ["timed out", "saved"]


@pytest.fixture
async def outputs(monkeypatch, tmp_path):
    """Supervise the output "db", whose process and broker are mocks."""
    monkeypatch.setattr(service, "ChildProcess", Mock(side_effect=new_process))
    keys = {"name": "db", "type": "influxdb", "url": "http://127.0.0.1", "topics": ["line/#"], "database": "a"}
    settings = SimpleNamespace(data_dir=tmp_path, control_socket=None, output=[output.Outputs().row(keys, "output")])
    context = Mock(held=False)
    context.take_rows.return_value = {}
    context.recorder.lost_rows.waiting_since.return_value = 0
    context.recorder.lost_rows.former_filters.return_value = []
    context.turn.router.port(ResendPort).next_offset.return_value = 100
    context.turn.router.port(ResendPort).progress_of.return_value.configure_mock(unsettled_from=90, count=0)
    context.service.return_value.job_of.return_value = None
    context.turn.now = context.utc = Mock(return_value=0)
    outputs = Outputs(context, settings)
    await check(outputs)
    yield outputs
    outputs.stop()
    await outputs.finish()
    context.log.defect.assert_not_called()


def new_process(*_):
    return Mock(error="", stop=lambda _: asyncio.sleep(0))


def report(outputs, state, error=None):
    outputs.command("output", {"name": "db", "writing": {"state": state, "error": error, "values": 1}})


async def reload(outputs, rows):
    outputs.settings.output = rows
    await check(outputs)


async def check(outputs, after_ms=0):
    """Advance the clock, and wait for a check of the processes."""
    checked = asyncio.Event()
    outputs.on_checked = lambda: (Outputs.on_checked(outputs), checked.set())
    outputs.context.turn.now.return_value += after_ms
    outputs.configure(outputs.settings)
    await checked.wait()


async def test_ties_that_are_made_during_a_commit_wait_for_the_next(outputs):
    recorder, last_tie_row = outputs.context.recorder, outputs.context.turn.router.port(OutcomePort).last_tie_row
    last_tie_row.return_value, recorder.is_saved.return_value = 7, False
    first = outputs.command("output", {"name": "db"})
    await asyncio.sleep(0)
    assert not first.done()
    last_tie_row.return_value, recorder.is_saved.return_value = 8, True
    await first
    second = outputs.command("output", {"name": "db"})
    assert second is not True
    await second
    assert recorder.commit.call_count == 2


@pytest.mark.parametrize("is_saved", [True, False])
async def test_a_lost_table_is_a_gap_that_is_committed_before_the_answer(outputs, is_saved):
    recorder, [row] = outputs.context.recorder, outputs.settings.output
    recorder.is_saved.return_value = is_saved
    answer = outputs.command("output", LOSS | {"back_at": 7})
    await asyncio.sleep(0)
    await check(outputs, SAVE_MS)
    assert await answer == is_saved
    opened, restored = call.lost_rows.open(row.client_id, 0, 0), call.lost_rows.restored(row.client_id, 7)
    recorder.assert_has_calls([opened, restored, call.commit()])


async def test_an_outage_counts_from_the_last_good_report_also_across_a_change_of_settings(outputs):
    for state in ("connected", "connected", "failing"):
        report(outputs, state)
        await check(outputs, 10_000)
    await reload(outputs, [dataclasses.replace(outputs.settings.output[0], timeout=5000)])
    assert outputs.status()[0]["down_s"] == 20
    report(outputs, "connected")
    assert outputs.status()[0]["down_since"] is None


@pytest.mark.parametrize(
    ("state", "silent_ms", "shown", "kills"),
    [
        ("connected", SILENT_MS, "connected", 0),
        ("connected", SILENT_MS + 1, "failing", 0),
        ("connected", HUNG_MS + 1, "failing", 1),
        ("starting", START_MS, "starting", 0),
        ("starting", START_MS + 1, "starting", 1),
    ],
)
async def test_a_silent_process_is_shown_as_failing_and_later_restarted(outputs, state, silent_ms, shown, kills):
    await check(outputs, 5000)
    report(outputs, state)
    for step_ms in (silent_ms - 1, 1, 0):
        await check(outputs, step_ms)
    assert (outputs.status()[0]["state"], outputs.children["db"].process.kill.call_count) == (shown, kills)


async def test_a_reload_without_a_change_keeps_the_process(outputs):
    report(outputs, "connected")
    await reload(outputs, [dataclasses.replace(outputs.settings.output[0])])
    assert (service.ChildProcess.call_count, outputs.status()[0]["state"]) == (1, "connected")


async def test_safe_mode_runs_no_output_and_says_so(outputs):
    outputs.context.held = True
    await reload(outputs, outputs.settings.output)
    [status] = outputs.status()
    assert (status["state"], status["pid"]) == ("failing", None)
    assert "safe mode" in status["error"]


def resend(**result):
    state = {"id": 1, "done": True, "messages": 10, "not_stored": [], "expired": 0, "error": ""}
    return Mock(state=state | result, next_offset=lambda: 60)


async def pass_time(outputs, checks):
    for _ in range(checks):
        report(outputs, "connected")
        await check(outputs, RETRY_MS)


async def test_an_interrupted_repair_continues_and_ends_when_its_copies_are_stored(outputs):
    start, close = outputs.context.service().start_repair, outputs.context.recorder.lost_rows.close
    start.side_effect = [None, resend(error="replaced"), resend(not_stored=[{"from": 6, "to": 7}])]
    await outputs.command("output", LOSS)
    await pass_time(outputs, 8)
    assert [started.args[1] for started in start.call_args_list] == [40, 40, 60]
    close.assert_not_called()
    outputs.context.turn.router.port(ResendPort).progress_of().unsettled_from = 100
    await pass_time(outputs, 2)
    close.assert_called_once_with("output:db", 20, [(6, 7)])
    assert "20 messages" in outputs.status()[0]["repaired"]


@pytest.mark.parametrize("obstacle", ["auto_resend", "no history", "failures"])
async def test_a_loss_that_is_not_resent_stays_a_gap(outputs, obstacle):
    await reload(outputs, [dataclasses.replace(outputs.settings.output[0], auto_resend=obstacle != "auto_resend")])
    start = outputs.context.service().start_repair
    start.side_effect = CommandError("off") if obstacle == "no history" else lambda *_: resend(error="no", messages=0)
    await check(outputs, 9)
    await outputs.command("output", LOSS)
    await pass_time(outputs, 12)
    outputs.context.recorder.lost_rows.close.assert_called_once_with("output:db", 0, [(5, 9)])
    assert (start.called, outputs.status()[0]["repaired"]) == (obstacle != "auto_resend", None)


async def test_a_pause_does_not_count_as_a_failure_when_it_ends(outputs):
    [row] = outputs.settings.output
    await reload(outputs, [dataclasses.replace(row, paused=True)])
    await check(outputs, 3_600_000)
    await reload(outputs, [row])
    assert [(status["state"], status["down_s"]) for status in outputs.status()] == [("starting", 0)]


@pytest.mark.parametrize("waits", [False, True])
async def test_the_state_explains_the_wait_for_the_clock(outputs, waits):
    outputs.context.turn.router.port(StatePort).waits_for_clock.return_value = waits
    report(outputs, "connected")
    assert ("wait for the clock" in output_text(outputs.status()[0])) == waits


@pytest.mark.parametrize("change", [{"gateway_tag": False}, {"tags": ("site=north",)}])
async def test_the_earlier_points_are_not_expected_under_other_tags(outputs, change):
    await reload(outputs, [dataclasses.replace(outputs.settings.output[0], **change)])
    assert outputs.command("output", {"name": "db", "wants_last_run": True})["is_moved"]


def saved_records(outputs):
    return [
        saved.args[1] and unpack_record(saved.args[1])
        for saved in outputs.context.keep.mock_calls
        if saved.args[0] == "output db"
    ]


async def test_the_record_is_saved_when_an_outage_begins_or_ends(outputs):
    for state in ("starting", "connected", "failing", "starting", "failing", "connected"):
        report(outputs, state)
    assert [record.is_failing for record in saved_records(outputs)] == [True, False]


async def test_what_the_database_should_have_adds_up_and_is_saved_on_request_and_at_a_stop(outputs):
    outputs.command("output", {"name": "db", "expected": {"has_rows": True}, "assurance": {"warning": ""}})
    await outputs.command("output", {"name": "db", "expected": {"mark": 1}, "must_save": True})
    outputs.command("output", {"name": "db", "expected": {"mark": 2}})
    outputs.stop()
    await outputs.finish()
    assert [record.expected for record in saved_records(outputs)] == [
        {"has_rows": True, "mark": mark} for mark in (1, 2)
    ]
    assert outputs.status()[0]["assurance"] == {"warning": ""}


@pytest.mark.parametrize(
    ("crashed", "earlier", "expected"), [(True, 0, (900, True)), (True, 500, (500, False)), (False, 0, (0, False))]
)
async def test_the_first_crash_is_remembered_until_the_database_is_compared(outputs, crashed, earlier, expected):
    outputs.context.take_rows.return_value = {
        "output db": OutputRecord("elsewhere", crashed_at=earlier, is_failing=True).pack()
    }
    outputs.context.recorder.configure_mock(follows_crash=crashed, previous_end=900)
    restarted, answers = Outputs(outputs.context, outputs.settings), []
    await check(restarted)
    for is_compared in (False, True):
        restarted.command("output", {"name": "db", "expected": {}, "is_compared": is_compared})
        answers.append(restarted.command("output", {"name": "db", "wants_last_run": True}))
    restarted.stop()
    await restarted.finish()
    before, after = answers
    assert (before["crashed_at"], before["was_failing"]) == expected
    assert (after["crashed_at"], after["is_moved"]) == (0, False)


@pytest.mark.parametrize("is_removed", [True, False])
async def test_a_removal_deletes_what_is_known_of_the_table_but_safe_mode_does_not(outputs, tmp_path, is_removed):
    file = table_file(tmp_path, "db")
    file.parent.mkdir(exist_ok=True)
    file.touch()
    report(outputs, "failing")
    outputs.context.held = not is_removed
    await reload(outputs, [] if is_removed else outputs.settings.output)
    assert (saved_records(outputs)[-1] is None, file.exists()) == (is_removed, not is_removed)


@pytest.mark.parametrize(("is_certain", "since"), [(True, 5), (False, None)])
async def test_only_a_certain_loss_is_shown_as_a_repair(outputs, is_certain, since):
    await check(outputs, 9)
    await outputs.command("output", LOSS | {"is_certain": is_certain})
    assert outputs.status()[0]["repairing_since"] == since
    assert outputs.command("output", {"name": "db", "wants_position": True})["is_repairing"]


async def test_a_changed_output_does_not_show_the_state_of_its_old_process(outputs, monkeypatch):
    monkeypatch.setattr(service, "missing_library", lambda row: "not installed")
    report(outputs, "connected")
    outputs.settings.output = [dataclasses.replace(outputs.settings.output[0], timeout=5000)]
    outputs.configure(outputs.settings)
    assert outputs.status()[0]["state"] == "starting"
    await check(outputs)
    assert (outputs.status()[0]["error"], outputs.children["db"].process.start.called) == ("not installed", False)
