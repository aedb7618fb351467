"""Journaled commits give the same state when merged as when they are applied one by one."""

import pytest

from gateway.broker.store.db.pending import PendingCommits
from gateway.common.base.store_batch import Batch, Snapshot
from tests.support.core.memory import DictStore
from tests.unit.gateway.broker.store.segments import plain_row, segment

STORED = {
    "sessions": [(1, "press", 0, 60, 0), (2, "oven", 0, 60, 0)],
    "subscriptions": [(1, "a", 1, 0), (2, "a", 1, 0)],
    "cursors": {1: b"old", 2: b"old"},
    "counters": [(1, "matched", 1), (2, "matched", 1)],
    "retained": {"a": b"old"},
    "wills": {"press": b"old"},
    "bridge": {"node": b"old"},
    "delayed": {1: b"old"},
    "meta": {"key": "old"},
}
CHANGES = {
    "session": {"sessions": [(1, "press", 0, 90, 5)]},
    "session ends": {"gone": [1]},
    "subscribe": {"subscriptions": [(1, "a", 2, 7)]},
    "unsubscribe": {"unsubscribed": [(1, "a")]},
    "subscribe again": {"unsubscribed": [(1, "a")], "subscriptions": [(1, "a", 0, 0)]},
    "cursor": {"cursors": {1: b"new"}},
    "counter": {"counters": [(1, "matched", 2)]},
    "retain": {"retained": {"a": b"new"}},
    "retained cleared": {"retained": {"a": None}},
    "will": {"wills": {"press": b"new"}},
    "will ends": {"wills": {"press": None}},
    "empty node state": {"bridge": {"node": b""}},
    "node state ends": {"bridge": {"node": None}},
    "delayed": {"delayed": {1: b"new"}},
    "delayed ends": {"delayed": {1: None}},
    "meta": {"meta": {"key": "new"}},
}


def batch_of(number, fields):
    batch = Batch(number)
    for name, rows in fields.items():
        setattr(batch, name, rows.copy())
    return batch


def state_of(snapshot):
    tables = {name: getattr(snapshot, name) for name in STORED}
    return {name: rows if isinstance(rows, dict) else sorted(rows) for name, rows in tables.items()}


@pytest.mark.parametrize("first", CHANGES)
def test_each_change_takes_effect_alone_and_before_any_other(first):
    for second in [{}, *CHANGES.values()]:
        store, pending = DictStore(), PendingCommits()
        store.apply(batch_of(1, STORED))
        snapshot = store.snapshot()
        for number, fields in enumerate([CHANGES[first], second], 2):
            store.apply(batch_of(number, fields))
            pending.add(batch_of(number, fields), [])
        pending.overlay(snapshot)
        assert state_of(snapshot) == state_of(store.snapshot()), second


@pytest.mark.parametrize(
    ("table", "key"), [("retained", "a"), ("wills", "press"), ("bridge", "node"), ("delayed", 1), ("cursors", 1)]
)
def test_a_replaced_value_counts_once_against_the_disk(table, key):
    pending = PendingCommits()
    for number in range(10):
        pending.add(batch_of(number, {table: {key: bytes(1000)}}), [])
    assert 1000 <= pending.bytes < 1100


def test_row_that_never_reaches_sqlite_takes_and_frees_nothing():
    pending, row = PendingCommits(), plain_row(7, 7, b"", segment(7, [b"x"]).records)
    pending.add(batch_of(1, {"spans": [(1, 5)]}), [row])
    deleting = batch_of(2, {"dead_segments": [6, 7]})
    deleting.freed = row.stored_bytes() + 500
    pending.add(deleting, [])
    assert (pending.rows, pending.bytes, pending.freed, pending.spans) == ({}, 0, 500, [(1, 5)])


def test_span_stays_until_both_of_its_ends_are_deleted():
    pending, snapshot = PendingCommits(), Snapshot()
    snapshot.segments, snapshot.stored = [(id, id, b"") for id in (1, 3, 5)], [10, 30, 50]
    snapshot.spans = {1: (2, 0), 3: (4, 0), 5: (6, 0)}
    pending.add(batch_of(1, {"dead_segments": [1, 2, 3, 6]}), [])
    pending.overlay(snapshot)
    assert (list(snapshot.spans), list(snapshot.stored)) == ([3, 5], [30, 50])
