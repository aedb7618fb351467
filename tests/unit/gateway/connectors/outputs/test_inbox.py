"""When a batch ends."""

import asyncio
from unittest.mock import Mock

import pytest

from gateway.common.base.output_notes import BACKLOG, resent_note
from gateway.connectors.outputs import inbox
from gateway.connectors.outputs.inbox import Inbox
from gateway.connectors.outputs.messages import Message
from gateway.mqtt.packets import Publish
from tests.unit.gateway.connectors.inputs.virtual_time import in_virtual_time


@pytest.mark.parametrize(
    ("note", "pause_s", "points_max", "count"),
    [(b"", 0.04, 99, 1), (BACKLOG, 0.04, 99, 8), (BACKLOG, 0.04, 3, 3), (BACKLOG, 0.06, 99, 1)],
)
@in_virtual_time
async def test_only_a_flowing_backlog_is_waited_for(note, pause_s, points_max, count):
    async def receive():
        await asyncio.sleep(pause_s)
        return Publish(b"values,topic=t value=1 1\n", b"t", 0, 0, 1, 1, False, False, note)

    inbox = Inbox(Mock(receive=receive, receive_arrived=lambda: None))
    assert [len(await inbox.take(points_max, 5, True)) for _ in range(2)] == [count] * 2


@in_virtual_time
async def test_batches_and_the_resent_messages_that_are_read_ahead_are_limited_in_bytes(monkeypatch):
    monkeypatch.setattr("gateway.connectors.outputs.messages.BATCH_BYTES", 50)
    monkeypatch.setattr(inbox, "BYTES_MAX", 100)
    copy = Publish(b"values,topic=t value=1 1\n", b"t", 0, 0, 1, 1, False, False, resent_note(1, 1))
    messages = Inbox(Mock(receive_arrived=Mock(side_effect=[copy] * 10)))
    for _ in range(2):
        assert await messages.take(99, 5, False) == []
        assert [len(messages.take_resent(99)) for _ in range(4)] == [2, 2, 1, 0]


def test_a_message_that_was_reduced_twice_is_whole_again_after_a_loss():
    whole = Message(1, [b"a", b"b", b"cc"], 9)
    rest = whole.reduced_to([b"b", b"cc"], 1).reduced_to([b"cc"], 1)
    assert (rest.size, rest.after(1), rest.after(2)) == (2, rest, whole)
