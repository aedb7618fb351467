"""A child process learns that the broker is gone."""

import asyncio
from unittest.mock import Mock

import pytest

from gateway.broker_access.control_stream import BrokerLostError, ControlStream


@pytest.mark.parametrize(
    ("answer", "reason"), [(b'{"ok": true, "res', "closed the connection"), (b'{"ok": false, "error": "why"}\n', "why")]
)
async def test_truncated_answer_or_a_refusal_counts_as_a_lost_broker(answer, reason):
    reader = asyncio.StreamReader()
    reader.feed_data(answer)
    reader.feed_eof()
    with pytest.raises(BrokerLostError, match=reason):
        await ControlStream(reader, Mock(spec=asyncio.StreamWriter, is_closing=lambda: False)).ask({"cmd": "status"})
