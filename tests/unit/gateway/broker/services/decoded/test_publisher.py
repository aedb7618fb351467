"""A crash may repeat decoded messages, but skips none."""

import itertools
from unittest.mock import AsyncMock, Mock, call

import pytest

from gateway.broker.features.bridge_port import BridgePort
from gateway.broker.features.stream_port import StreamPort
from gateway.broker.services.decoded.decoder import Decoder, Output, Result
from gateway.broker.services.decoded.postponed import Position
from gateway.broker.services.decoded.publisher import ACKNOWLEDGE_S, CHECKPOINT_MS, IDLE_S, Decoding
from gateway.broker.services.stream import Batch
from gateway.common.settings.table import Settings
from sparkplug._cache.stored_message import Record
from tests.support.core.ports import replace_ports


@pytest.fixture
def decoding(monkeypatch):
    """Has stored the position 1. Its stream is a mock with three messages, and each step takes a checkpoint."""
    records = [Record(offset, "spBv1.0/g/NDATA/e", b"", 5) for offset in (1, 2, 3)]
    stream = Mock(
        client_id="decoded",
        start=0,
        read_ahead=lambda _: [],
        read=AsyncMock(side_effect=lambda after: Batch(records[after:], after, 3, False)),
    )
    stream.dead_letter.return_value = [Mock()]
    results = {
        1: Result([Output("old", b"", True)]),
        2: Result([Output("live", b"", True), Output("late", b"", False)], unnamed="g/e"),
        3: Result([], "no name", "g/e", undefined=("x",)),
    }
    monkeypatch.setattr("gateway.broker.services.worker.Stream", lambda *_: stream)
    monkeypatch.setattr(Decoder, "decode", lambda _, message: results[message.offset])
    context = Mock(utc=int)
    context.turn.now.side_effect = itertools.count(0, CHECKPOINT_MS)
    context.turn.router.port(BridgePort).node.return_value = None
    replace_ports(context.turn.router, {StreamPort: Mock(end=lambda: 9, lost=lambda _: 0, row=lambda *_: None)})
    return Decoding(context, Settings(decoded_retain=True), Position(1, {}))


async def steps(decoding):
    for _ in range(4):
        await decoding.step()


async def test_only_new_messages_are_published_and_only_live_values_retained(decoding):
    await steps(decoding)
    assert decoding.stream.publish.mock_calls == [call("live", b"", True), call("late", b"", False)]
    assert [decoding.view()[key] for key in ("decoded", "published", "refused")] == [1, 2, 1]
    decoding.context.request_rebirth.assert_called_once_with("g/e")
    decoding.context.request_definitions.assert_called_once_with("g/e", {"x": 3})


@pytest.mark.parametrize("slow", ["output", "dead letter"])
async def test_messages_are_released_after_their_output_and_then_their_position_are_durable(decoding, slow):
    stream, router = decoding.stream, decoding.context.turn.router
    confirmation = stream.publish() if slow == "output" else stream.dead_letter()[0]
    for durable, is_stored, saves, released in ((False, True, 0, 1), (True, False, 1, 1), (True, True, 1, 3)):
        confirmation.durable, router.port(StreamPort).is_stored.return_value = durable, is_stored
        await steps(decoding)
        assert (decoding.context.keep.call_count, stream.release.call_args) == (saves, call(released))


@pytest.mark.parametrize(("has_room", "position"), [(True, 3), (False, 1)])
async def test_a_stop_stores_the_position_only_together_with_the_output(decoding, has_room, position):
    await decoding.step()
    decoding.start()
    decoding.stream.has_room.return_value = has_room
    assert (decoding.finish().published_to, decoding.stream.live.include_deferred.called) == (position, has_room)


async def test_a_message_that_was_dropped_since_it_was_read_is_not_published(decoding):
    decoding.stream.claim = lambda record: record.offset != 2
    await steps(decoding)
    assert (decoding.stream.publish.called, decoding.stream.read.call_args) == (False, call(1))


async def test_what_is_known_of_the_nodes_is_forgotten_once_after_a_drop_or_a_new_selection(decoding, monkeypatch):
    monkeypatch.setattr(Decoder, "forget", Mock())
    decoding.context.turn.router.port(StreamPort).lost = lambda _: 1
    await steps(decoding)
    for _ in range(2):
        decoding.configure(Settings(decoded_nodes=("g",)))
    assert Decoder.forget.call_count == 2


async def test_nothing_is_retained_once_retaining_is_off(decoding):
    decoding.configure(Settings(decoded_retain=False))
    await steps(decoding)
    assert decoding.stream.publish.mock_calls == [call("live", b"", False), call("late", b"", False)]


async def test_a_defect_makes_a_dead_letter_and_blocks_no_later_message(decoding, monkeypatch):
    monkeypatch.setattr(Decoder, "decode", Mock(side_effect=[Result([]), KeyError("defect"), Result([])]))
    await steps(decoding)
    assert (decoding.stream.dead_letter.call_args.args[0].offset, decoding.view()["decoded"]) == (2, 1)


async def test_a_full_store_is_shown_and_waited_for_while_checkpoints_go_on(decoding):
    stream, seen = decoding.stream, []

    async def wait(_):
        seen.append((decoding.view()["error"], stream.publish.call_count, stream.release.call_count))

    stream.wait, stream.has_room = wait, lambda: len(seen) == 2
    await decoding.step()
    assert seen == [("the store has no room", 0, 2), ("the store has no room", 0, 3)]
    assert (decoding.view()["error"], stream.publish.call_count) == (None, 2)


@pytest.mark.parametrize(
    ("kind", "offset", "retain", "is_spared"),
    [("NDATA", 2, False, True), ("NDATA", 2, True, False), ("NBIRTH", 2, False, False), ("NDATA", 3, False, False)],
    ids=["data", "retained", "birth", "refused"],
)
async def test_only_plain_data_is_spared_its_write_once_its_output_is_durable(
    decoding, kind, offset, retain, is_spared
):
    decoding.configure(Settings(decoded_retain=retain))
    stream, record = decoding.stream, Record(offset, f"spBv1.0/g/{kind}/e", b"", 5)
    stream.read = AsyncMock(return_value=None)
    stream.read_ahead = Mock(side_effect=[[(Mock(segment=None), record)], []])
    stream.live.acknowledge.return_value = True
    output = stream.publish.return_value
    output.durable = output.message.is_durable.return_value = False
    assert await decoding.step() == (ACKNOWLEDGE_S if is_spared else IDLE_S)
    assert not stream.live.acknowledge.called
    output.message.is_durable.return_value = True
    assert await decoding.step() == IDLE_S
    assert stream.live.acknowledge.called == is_spared


async def test_position_is_not_written_while_no_message_is(decoding):
    decoding.stream.live.has_written.return_value = False
    await steps(decoding)
    decoding.context.keep.assert_not_called()


async def test_backlog_is_read_without_a_pause(decoding):
    decoding.stream.read = AsyncMock(return_value=Batch([], 0, 3, True))
    assert await decoding.step() == 0


async def test_removed_session_is_opened_again(decoding):
    decoding.stream.open.reset_mock()
    decoding.context.turn.router.port(StreamPort).exists.side_effect = [True, False, True, True]
    await steps(decoding)
    decoding.stream.open.assert_called_once()
