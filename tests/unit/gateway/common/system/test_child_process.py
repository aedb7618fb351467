"""Restarting a child process, with a stand-in for it and for the clock."""

import asyncio
import signal
from types import SimpleNamespace
from unittest import mock

import pytest

from gateway.common.system import child_process
from tests.support.process.waiting import until


async def test_pause_doubles_until_a_run_lasts_and_each_end_has_its_own_cause(monkeypatch):
    runs_s, now_s, pauses_s, causes = [1] * 7 + [59, 60, 1], 1000, [], []
    child = child_process.ChildProcess("web", [], mock.Mock(), b"hello")

    async def wait():
        nonlocal now_s
        assert not child.error, "a process that runs has no error"
        if not runs_s:
            raise asyncio.CancelledError
        if not causes:
            child.kill("it hangs")
        now_s += runs_s.pop(0)
        return -signal.SIGKILL

    async def sleep(seconds):
        nonlocal now_s
        now_s += seconds
        pauses_s.append(seconds)
        causes.append(child.error)

    async def start_process(_command, _descriptors):
        return child_process.Started(mock.Mock(), stdin, wait())

    stdin = mock.Mock(is_closing=lambda: False)
    monkeypatch.setattr(child_process, "start_process", start_process)
    monkeypatch.setattr(
        child_process,
        "asyncio",
        SimpleNamespace(
            sleep=sleep,
            shield=lambda status: status,
            get_running_loop=lambda: SimpleNamespace(time=lambda: now_s),
        ),
    )
    with pytest.raises(asyncio.CancelledError):
        await child._keep()
    assert pauses_s == [1, 2, 4, 8, 16, 32, 60, 60, 1, 2]
    assert causes[0] == "was killed, because it hangs"
    assert "lack of memory" in causes[1]
    assert stdin.write.call_args_list == [mock.call(b"hello")] * 11


async def test_child_that_ignores_the_signal_is_killed(monkeypatch, tmp_path):
    monkeypatch.setattr(child_process, "STOP_S", 0.05)
    deaf = ["sh", "-c", f"trap '' INT; touch {tmp_path}/ready; exec cat"]
    child = child_process.ChildProcess("web", deaf, mock.Mock())
    child.start()
    await until((tmp_path / "ready").exists, "no process")
    await child.stop(signal.SIGINT)
    assert child._started.status.result() == -signal.SIGKILL
    assert not child.error
