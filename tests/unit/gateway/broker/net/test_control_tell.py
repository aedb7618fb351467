"""A request whose answer is not awaited."""

import contextlib

import pytest

from gateway.broker.net.control import CommandError, ControlServer
from gateway.broker_access.control_stream import BrokerLostError, ControlStream


async def test_its_answer_is_not_taken_for_a_later_one_and_its_refusal_is_not_lost(tmp_path):
    def handle(request, peer):
        if not request:
            raise CommandError("refused")
        return request["number"]

    with (
        contextlib.closing(await ControlServer.start(tmp_path / "control", handle)),
        contextlib.closing(await ControlStream.open(tmp_path / "control")) as stream,
    ):
        await stream.tell({"number": 1})
        await stream.tell({"number": 2})
        assert await stream.ask({"number": 3}) == 3
        await stream.tell({})
        with pytest.raises(BrokerLostError, match="refused"):
            await stream.ask({"number": 4})
