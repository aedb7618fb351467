"""A queue finds its own records in a row of many queues, as a full decoding would, and decodes no others."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.broker.core.model.log_row import LogRow, target_of
from gateway.broker.core.model.message import Message, Segment
from gateway.broker.core.model.record_format import TargetSet, number, pack_message, pack_segment_records, pack_target

pytestmark = pytest.mark.both_builds

SIDS = range(1, 12)
RUNS = st.builds(pack_target, st.integers(1, 8), st.integers(0, 2), st.booleans(), st.none(), st.integers(1, 3))
IDENTIFIERS = st.none() | st.lists(st.integers(1, 999), min_size=1, max_size=2)
SINGLES = st.builds(pack_target, st.sampled_from(SIDS), st.integers(0, 2), st.booleans(), IDENTIFIERS)


def row_data(keys, set_indexes, messages=None):
    sets = [TargetSet(index, key, []) for index, key in enumerate(keys)]
    messages = messages or [pack_message(Message(b"t", b"%d" % at, 1, False)) for at in range(len(set_indexes))]
    records = [number(3) + sets[index].index + packed for index, packed in zip(set_indexes, messages, strict=True)]
    return pack_segment_records(sets, 1 << 35, records)


def described(entries, sid):
    owned = [(entry.message, target_of(entry.targets, sid)) for entry in entries]
    return [(one.offset, one.payload, own.qos, own.retain_as_published, own.identifiers) for one, own in owned if own]


@given(st.lists(RUNS | SINGLES, min_size=1, max_size=6), st.data())
def test_each_queue_gets_what_a_full_decoding_gives_it(targets, data):
    keys = [target + pack_target(50 + at, 1, False, None) for at, target in enumerate(targets)]
    stored = row_data(keys, data.draw(st.lists(st.integers(0, len(keys) - 1), max_size=12)))
    whole, shared = LogRow(Segment(1), stored).all(), LogRow(Segment(1), stored)
    for sid in (*SIDS, 50, 51):
        assert described(LogRow(Segment(1), stored).entries_of(sid), sid) == described(whole, sid)
        assert described(shared.entries_of(sid), sid) == described(whole, sid)
    assert not shared.damaged


@pytest.mark.parametrize("set_indexes", [[0, 1, 0], [0, 0, 0]])
def test_records_of_other_queues_are_not_decoded(set_indexes):
    """Only decoding would notice the unknown ingest flags of their messages."""
    foreign = bytes([16 | 1]) + bytes(8) + b"\xff" + b"\x01t\x00\x00"
    own = pack_message(Message(b"t", b"own", 1, False))
    keys = [pack_target(sid, 1, False, None) for sid in (1, 2)][: max(set_indexes) + 1]
    stored = row_data(keys, set_indexes, [own if index else foreign for index in set_indexes])
    row = LogRow(Segment(1), stored)
    for _ in range(2):
        assert [entry.message.payload for entry in row.entries_of(2)] == [b"own"] * sum(set_indexes)
    assert not row.damaged
    assert (row.entries_of(1), row.damaged) == ([], True)


def test_a_truncated_row_gives_the_records_before_the_cut():
    stored = row_data([pack_target(sid, 1, False, None) for sid in (1, 2)], [0, 1, 0])
    for end in range(len(stored)):
        row, whole = LogRow(Segment(1), stored[:end]), LogRow(Segment(1), stored[:end])
        assert described(row.entries_of(1), 1) == described(whole.intact(), 1)
        assert row.damaged == whole.damaged


def test_queues_share_a_large_broadcast_beside_a_command_for_one_of_them():
    keys = [pack_target(1, 1, False, None, 199), pack_target(7, 1, False, None)]
    messages = [pack_message(Message(b"t", payload, 1, False)) for payload in (bytes(200_000), b"go")]
    row = LogRow(Segment(1), row_data(keys, [0, 1], messages))
    recipes = [row.entries_of(sid)[0].message for sid in range(1, 201)]
    assert all(recipe is recipes[0] for recipe in recipes)
