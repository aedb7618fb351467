"""Only an input that is removed gives up its session at the PLC."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock, call

import pytest

from gateway.broker.net.control import ControlServer
from gateway.broker_access.control_stream import BrokerLostError
from gateway.connectors.inputs import runner
from gateway.connectors.inputs.broker_link import BrokerLink
from gateway.connectors.inputs.model import InputError, Sample
from gateway.connectors.inputs.polling import PolledDevice
from gateway.values.model import GOOD
from tests.unit.gateway.connectors.inputs.running import row_of
from tests.unit.gateway.connectors.inputs.virtual_time import START_S, elapsed_ms, in_virtual_time


@pytest.mark.parametrize("is_removed", [True, False, None])
async def test_the_signal_can_follow_the_end_of_the_connection(monkeypatch, tmp_path, is_removed):
    lost, closed = asyncio.Event(), []

    async def open_(*_):
        lost.set()
        raise BrokerLostError("the broker closed the connection")

    async def disconnect(_, for_good):
        closed.append(for_good)

    monkeypatch.setattr(BrokerLink, "open", open_)
    monkeypatch.setattr(PolledDevice, "disconnect", disconnect)
    monkeypatch.setattr(runner, "STOP_WAIT_S", 0 if is_removed is None else 60)
    one = runner.Runner(row_of("plc", "modbus://plc", ""), tmp_path, 0)
    task = asyncio.create_task(one.run(tmp_path / "control"))
    await lost.wait()
    if is_removed is not None:
        await asyncio.sleep(0.01)
        one.stop(is_removed)
    with pytest.raises(BrokerLostError):
        await task
    assert closed == [bool(is_removed)]


@pytest.fixture
def rig(monkeypatch, tmp_path):
    """The PLC answers once a second while it ``is_on``, and has one steady value."""

    async def run(sink, on_progress):
        made.attempts.append(elapsed_ms())
        await sink.publish([Sample("a", 1, 5, GOOD, "")])
        while made.is_on:
            on_progress(made.is_whole)
            await asyncio.sleep(1)
        raise InputError("off")

    async def start(seconds, **keys):
        made.task = asyncio.create_task(
            runner.Runner(row_of("plc", "opc.tcp://127.0.0.1", "", **keys), tmp_path, 0).run(None)
        )
        await asyncio.sleep(seconds)

    device = AsyncMock(
        run=run,
        failures={"b": "gone"},
        cover="cover",
        certificate_end=900,
        clock_offset=lambda: (-7000, True),
        meter=Mock(status=int),
        repeat=Mock(),
        now=lambda: 77,
    )
    link = AsyncMock(values=3, close=lambda: None, waiting_since=None, report=AsyncMock(return_value=False))
    made = SimpleNamespace(device=device, link=link, start=start, is_on=True, is_whole=False, attempts=[])
    monkeypatch.setattr(runner, "device_of", lambda *_: device)
    monkeypatch.setattr(runner, "BrokerLink", lambda *_: link)
    monkeypatch.setattr(ControlServer, "start", AsyncMock(side_effect=OSError))
    monkeypatch.setattr(runner, "utc_ms", lambda: 500_000)
    monkeypatch.setattr(runner, "boottime_ms", elapsed_ms)
    monkeypatch.setattr("gateway.connectors.inputs.repeats.boottime_ms", elapsed_ms)
    return made


@in_virtual_time
async def test_the_report_has_the_devices_figures_and_tells_of_a_long_wait_for_the_broker(rig):
    rig.link.waiting_since = START_S
    rig.link.report.side_effect = [False, True] + [False] * 20
    await rig.start(9.5)
    rig.link.report.assert_called_with(
        {
            "state": "connected",
            "error": None,
            "values": 3,
            "failed_tags": 1,
            "delivery": 9000,
            "cover": "cover",
            "certificate_expires_in_s": 400,
            "clock_ahead_s": 7,
            "is_clock_disputed": True,
            "failures": ["b: gone"],
        }
    )
    await asyncio.sleep(2)
    assert (rig.link.report.call_args.args[0]["state"], rig.device.repeat.call_count) == ("blocked", 1)


@in_virtual_time
async def test_the_first_answer_of_a_connection_tells_whether_the_outage_is_filled(rig):
    await rig.start(0.5)
    rig.is_whole = True
    await asyncio.sleep(2)
    assert "is_outage_filled" not in rig.link.report.call_args.args[0]
    rig.is_on = False
    await asyncio.sleep(1)
    rig.is_on = True
    await asyncio.sleep(3)
    assert rig.link.report.call_args.args[0]["is_outage_filled"]


@in_virtual_time
async def test_a_plc_that_has_worked_is_retried_quickly_and_marked_lost_from_the_second_failure(rig):
    rig.is_on = False
    await rig.start(4)
    rig.is_on = True
    await asyncio.sleep(4)
    rig.is_on = False
    await asyncio.sleep(2.25)
    assert rig.attempts == [0, 500, 1500, 3500, 7500, 9000, 9500, 10_000]
    assert (rig.device.mark_lost.call_count, rig.device.disconnect.mock_calls) == (6, [call(False)] * 8)
    assert rig.link.report.call_args.args[0]["error"] == "off"


@pytest.mark.parametrize(("is_caught_up", "times"), [(True, [5, 77]), (False, [5])])
@in_virtual_time
async def test_values_are_repeated_by_the_devices_clock_and_only_when_caught_up(rig, is_caught_up, times):
    rig.device.is_caught_up, rig.device.is_current = lambda: is_caught_up, lambda name: True
    await rig.start(3.5, repeat="2s")
    assert [sample.time for sent in rig.link.publish.mock_calls for sample in sent.args[0]] == times
