"""When a failed input of a shared process starts again."""

import asyncio
from unittest.mock import create_autospec

from gateway.common.system.child_process import LASTED_S
from gateway.connectors.inputs import shared
from tests.unit.gateway.connectors.inputs.virtual_time import in_virtual_time


@in_virtual_time
async def test_an_input_that_has_run_for_long_starts_again_quickly(monkeypatch):
    lives_s = [0, 0, LASTED_S + 1, 0]

    async def run_once(member):
        await asyncio.sleep(lives_s.pop(0))
        if not lives_s:
            member.stop(False)
        return "failed"

    monkeypatch.setattr(shared._Member, "_run_once", run_once)
    monkeypatch.setattr(shared, "backoff", create_autospec(shared.backoff, return_value=1))
    await shared._Member(shared.StartOrder(1, None), create_autospec(shared.ControlStream, instance=True), 1).task
    assert [call.args[-1] for call in shared.backoff.mock_calls] == [0, 1, 0, 1]
