"""What an input's reports become in the status and in the completeness report."""

import asyncio
import pickle
import signal
from unittest.mock import AsyncMock, Mock, call

import pytest

from gateway.broker.features.arrival_port import ArrivalPort
from gateway.broker.net.control import CommandError
from gateway.broker.services.inputs import service as module
from gateway.broker.services.inputs.service import Inputs
from gateway.common.settings.table import Settings
from gateway.common.status.inputs import FOLDER, NOTES_SUFFIX, shortfall_of
from gateway.common.status.report import (
    CONNECTION,
    FAILING_TAGS,
    INPUT_OFFLINE,
    INPUT_SHORTFALL,
    MISSED_POLLS,
    SERVER_RESTART,
)
from tests.unit.gateway.connectors.inputs.running import row_of

UTC = 1_767_225_600_000  # a Thursday's midnight
TOPIC = "inputs/plc"


class Supervised:
    """The service with mocks for its broker and its processes."""

    def __init__(self, folder):
        self.now, self.settings = 1000, Settings(data_dir=folder)
        self.recorder = Mock(lapses=list)
        self.context = Mock(recorder=self.recorder, utc=lambda: UTC + self.now, turn=Mock(now=lambda: self.now))
        self.context.turn.router.port(ArrivalPort).clock_wait_ms.return_value = 0
        self.inputs = Inputs(self.context, self.settings)

    async def declare(self, scheme="modbus", **keys):
        self.settings.input = [row_of("plc", f"{scheme}://127.0.0.1", "", **keys)]
        await self.check()
        return self.inputs.children["plc"].process

    async def check(self):
        self.inputs.configure(self.settings)
        for _ in range(10):
            await asyncio.sleep(0)

    def report(self, state="connected", **fields):
        self.now += 2000
        return self.inputs.command(
            "input", {"name": "plc", "progress": {"state": state, "error": None, "failed_tags": 0} | fields}
        )


@pytest.fixture
async def rig(monkeypatch, tmp_path):
    monkeypatch.setattr(
        module, "ChildProcess", lambda name, command, log, job: Mock(error="", stop=AsyncMock(), job=pickle.loads(job))
    )
    monkeypatch.setattr(module, "missing_library", lambda row: "")
    monkeypatch.setattr(module, "shared_reader", lambda address: None)  # see test_shared_process.py
    monkeypatch.setattr(module, "boottime_ms", lambda: 70)
    rig = Supervised(tmp_path)
    yield rig
    rig.inputs.stop()
    await rig.inputs.finish()
    rig.context.log.defect.assert_not_called()


@pytest.mark.parametrize(
    ("scheme", "state", "causes"),
    [
        ("modbus", "disconnected", []),
        ("modbus", "blocked", []),
        ("modbus", "starting", []),
        ("opc.tcp", "disconnected", [INPUT_OFFLINE]),
    ],
)
async def test_an_outage_counts_from_the_last_good_report_also_across_new_settings(rig, scheme, state, causes):
    await rig.declare(scheme)
    rig.recorder.set_inputs.assert_called_with({}, [])
    rig.report()
    rig.report()
    rig.report(state, failed_tags=1)
    expected = ({(TOPIC, cause): UTC + 5000 for cause in causes}, [TOPIC] * (scheme == "opc.tcp"))
    rig.recorder.set_inputs.assert_called_with(*expected)
    await rig.declare(scheme, interval="2s")
    rig.recorder.set_inputs.assert_called_with(*expected)
    rig.recorder.presences.plc_is_down.assert_called_with(TOPIC, 5000)
    assert [(row["down_since"], row["down_s"]) for row in rig.inputs.status()] == [(UTC + 5000, 2)]
    assert rig.recorder.polled_topics == [TOPIC] * (scheme == "modbus")


async def test_an_outage_begins_with_the_poll_that_got_no_answer(rig):
    await rig.declare()
    for _ in range(10):
        rig.report()
    rig.report("disconnected", waited_ms=15_000)
    rig.recorder.presences.plc_is_down.assert_called_with(TOPIC, rig.now - 15_000)


async def test_a_server_that_has_kept_its_values_fills_the_outage(rig):
    await rig.declare("opc.tcp")
    rig.report(is_outage_filled=True)
    rig.recorder.presences.plc_answers.assert_called_once_with(TOPIC, rig.now, True)
    assert "is_outage_filled" not in rig.inputs.status()[0]


async def test_a_gap_of_a_connected_server_is_followed_by_all_its_values(rig):
    await rig.declare("opc.tcp")
    for state in ("disconnected", "connected"):
        rig.report(state)
        rig.inputs.command("input", {"name": "plc", "missed": ["input_gap", UTC - 9, UTC], "waits": False})
    rig.recorder.presences.plc_restates.assert_called_once_with(TOPIC, UTC)


async def test_one_failing_tag_is_an_interruption(rig):
    await rig.declare()
    rig.report(failed_tags=1)
    rig.recorder.set_inputs.assert_called_with({(TOPIC, FAILING_TAGS): UTC + 3000}, [])


async def test_a_process_is_told_since_when_its_own_input_has_been_offline(rig):
    rig.recorder.lapses = lambda: [("other", INPUT_OFFLINE, 1), (TOPIC, CONNECTION, 2), (TOPIC, INPUT_OFFLINE, 3)]
    assert (await rig.declare("opc.tcp")).job.since == 3
    assert (TOPIC, INPUT_OFFLINE) in rig.recorder.set_inputs.call_args.args[0]


@pytest.mark.parametrize(("scheme", "wait_ms", "until"), [("modbus", 500, 570), ("modbus", 0, 0), ("opc.tcp", 500, 0)])
async def test_only_a_polled_input_waits_for_the_gateways_clock(rig, scheme, wait_ms, until):
    rig.context.turn.router.port(ArrivalPort).clock_wait_ms.return_value = wait_ms
    assert (await rig.declare(scheme)).job.clock_unset_until == until
    assert rig.recorder.undated_topics == [TOPIC] * bool(until)


async def test_a_new_destination_of_its_topic_is_told_once(rig):
    await rig.declare()
    for filters, is_new in ((["inputs/#", "other"], True), (["other"], False)):
        for filter in filters:
            rig.recorder.on_subscribed(filter)
        assert rig.report() == is_new


async def test_a_shortfall_is_recorded_once_and_not_for_an_outage(rig):
    await rig.declare()
    for state, lasted_s in (("connected", 1), ("connected", 3), ("disconnected", 5), ("connected", 7)):
        rig.report(state, delivery={"shortfall": {"cause": "timeouts", "lasted_s": lasted_s}})
    assert rig.recorder.source_missed.mock_calls == [
        call(TOPIC, INPUT_SHORTFALL, UTC + first, UTC + last)
        for first, last in ((2000, 3000), (3000, 5000), (7000, 9000))
    ]


async def test_a_machine_that_may_stop_shows_no_shortfall(rig):
    await rig.declare(working_hours="irregular")
    rig.report(delivery={"shortfall": {"cause": "cpu_stopped", "lasted_s": 9}})
    assert (shortfall_of(rig.inputs.status()[0]), rig.recorder.source_missed.called) == (None, False)


@pytest.mark.parametrize(
    ("cause", "first", "gaps"), [("input_gap", UTC - 9, 1), (SERVER_RESTART, UTC, 1), (MISSED_POLLS, UTC - 9, 0)]
)
async def test_a_gap_is_committed_and_a_restart_counts_only_in_working_hours(rig, cause, first, gaps):
    await rig.declare(working_hours="thu 00:00-01:00 UTC")
    rig.inputs.command("input", {"name": "plc", "missed": [cause, UTC - 9, UTC + 9]})
    await rig.declare()
    rig.recorder.source_missed.assert_called_once_with(TOPIC, cause, first, UTC + 9)
    assert rig.inputs.status()[0]["gaps"] == rig.recorder.commit.call_count == gaps


@pytest.mark.parametrize("end", ["died", "edited"])
@pytest.mark.parametrize("polls_wait", [True, False])
async def test_polls_that_end_with_their_process_are_a_gap(rig, end, polls_wait):
    await rig.declare()
    rig.report(unsent_since=UTC - 50_000)
    if not polls_wait:
        rig.report()
    if end == "died":
        rig.inputs.mark_down(rig.inputs.children["plc"], "its process was killed")
    await rig.declare(interval="2s")
    gap = (TOPIC, "input_gap", UTC - 50_000, UTC + rig.now)
    assert [one.args for one in rig.recorder.source_missed.mock_calls] == ([gap] if polls_wait else [])


@pytest.mark.parametrize("change", ["removed", "changed", "stopped"])
async def test_only_a_removed_input_loses_its_files(rig, tmp_path, change):
    process = await rig.declare()
    files = [tmp_path / FOLDER / f"plc{suffix}" for suffix in (".json", NOTES_SUFFIX)]
    (tmp_path / FOLDER).mkdir(exist_ok=True)
    for file in files:
        file.touch()
    if change == "stopped":
        rig.inputs.stop()
    else:
        rig.settings.input = [] if change == "removed" else [row_of("plc", "s7://127.0.0.1", "")]
    await rig.check()
    process.stop.assert_called_once_with(signal.SIGUSR1 if change == "removed" else signal.SIGTERM)
    assert [file.exists() for file in files] == [change != "removed"] * 2


async def test_a_process_that_has_ended_is_down_and_its_successor_gets_its_full_time(rig):
    process = await rig.declare()
    rig.now += 600_000
    process.error = "has crashed"
    for process.pid in (None, 7):
        await rig.check()
    assert (rig.inputs.status()[0]["error"], process.kill.called) == ("its process has crashed", False)
    assert rig.inputs.status()[0]["error_code"] == "own_process"
    rig.report()
    await rig.check()
    assert rig.inputs.status()[0]["state"] == "connected"


async def test_settings_that_change_back_while_the_process_ends_start_a_new_one(rig):
    process, ended = await rig.declare(), asyncio.Event()
    process.stop = lambda _: ended.wait()
    await rig.declare(interval="2s")
    await rig.declare()
    ended.set()
    await rig.check()
    assert (await rig.declare()) is not process


async def test_a_missing_library_is_shown_and_starts_no_process(rig, monkeypatch):
    monkeypatch.setattr(module, "missing_library", lambda row: "not installed")
    (await rig.declare()).start.assert_not_called()
    assert [(row["state"], row["error"]) for row in rig.inputs.status()] == [("disconnected", "not installed")]


async def test_a_changed_or_new_input_does_not_show_the_state_of_an_earlier_process(rig):
    await rig.declare()
    rig.report()
    rig.settings.input = [row_of(name, "modbus://127.0.0.1", "", interval="2s") for name in ("plc", "new")]
    rig.inputs.configure(rig.settings)
    assert [row["state"] for row in rig.inputs.status()] == ["starting"] * 2


@pytest.mark.parametrize(
    ("name", "missed"),
    [
        ("gone", ["input_gap", 1, 2]),
        ("plc", ["evicted", 1, 2]),
        ("plc", ["input_gap", 1.5, 2]),
        ("plc", ["input_gap", 1, 2.5]),
    ],
)
async def test_a_malformed_gap_is_not_recorded(rig, name, missed):
    await rig.declare()
    with pytest.raises(CommandError):
        rig.inputs.command("input", {"name": name, "missed": missed})
    rig.recorder.source_missed.assert_not_called()
