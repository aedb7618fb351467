"""A unit that is down holds up the others as little as possible."""

import asyncio
from unittest.mock import AsyncMock, Mock

from gateway.common.settings.plc.modbus_tags import HOLDING, RegisterSpan
from gateway.connectors.inputs.delivery import Traffic
from gateway.connectors.inputs.modbus.answers import UnansweredError
from gateway.connectors.inputs.modbus.unit import Unit
from tests.unit.gateway.connectors.inputs.running import row_of
from tests.unit.gateway.connectors.inputs.virtual_time import in_virtual_time


@in_virtual_time
async def test_probes_follow_a_rest_try_each_address_and_sometimes_wait_in_full():
    link = Mock(read=AsyncMock(side_effect=UnansweredError("no answer")))
    spans = {RegisterSpan(unit_id=1, table=HOLDING, start=start, length=1): () for start in (0, 100)}
    unit = Unit(row_of("plc", "modbus://127.0.0.1", "", timeout="2s"), link, Traffic(), spans)
    await unit.poll(others_work=True)
    link.read.reset_mock()
    for _ in range(8):
        await asyncio.sleep(6)
        await unit.poll(others_work=True)
    await unit.poll(others_work=False)
    assert [(read.args[0].start, read.args[1]) for read in link.read.mock_calls] == [
        (100, 0.3),
        (0, 0.3),
        (100, 0.3),
        (0, 2),
        (100, 2),
    ]
