"""Merging, limiting and expiring records never hides a gap."""

import random

import pytest

from gateway.broker.core.model.outcomes import CONFIRMED, HOUR_MS, LOST, UNCERTAIN, UNCONFIRMED
from gateway.broker.machines import sources
from gateway.broker.report import archive as module
from gateway.broker.report.archive import Archive, row_of, stored_rows
from gateway.broker.report.query import Query, StoredReport
from gateway.broker.report.records import Records
from gateway.broker.report.state import Destination, State, pack, state_rows
from gateway.broker.report.summary import summarize
from gateway.common.util.times import parse_time
from tests.support.core.report_rig import YEAR_2026_MS, ReportRig

DAY_MS = 24 * HOUR_MS


def apply(archive, rows):
    rows |= archive.changes
    archive.changes = {}
    return {key: data for key, data in rows.items() if data is not None}


def report(rows, **query):
    destinations = [Destination(id, f"d{id}", 1, topics=["#"]) for id in (1, 2)]
    rows = rows | state_rows(State()) | {one.key: pack(one) for one in destinations}
    return summarize(StoredReport(rows, YEAR_2026_MS + 500 * DAY_MS, []), Query(**{"first": 0, **query}))


@pytest.mark.parametrize("most_bytes", [10**6, 2500, 600])
def test_every_loss_stays_inside_a_gap_of_its_source_within_any_limit(most_bytes):
    chance, archive, rows, losses, at = random.Random(most_bytes), Archive([], 1), {}, [], YEAR_2026_MS
    for _ in range(150):
        at += chance.choice([1000, HOUR_MS, 3 * DAY_MS])
        records, id, topic = Records(), chance.choice([1, 2]), f"line/{chance.randrange(3)}/{chance.randrange(9)}"
        records.add((id, topic, "evicted", LOST), at, at + 500, 3)
        records.add_totals((id, at // HOUR_MS, 1), [0, 0, 3, 0])
        losses.append((f"d{id}", topic, at))
        if chance.random() < 0.5:
            archive.append(records, 0)
        else:
            archive.fold(records, 0)
            archive.shrink(most_bytes)
            assert archive.size() <= most_bytes
        rows = apply(archive, rows)
    found = report(rows)
    assert sum(gap["messages"] for gap in found["gaps"]) == 450
    assert (
        (found["merged_before"] is None) == (most_bytes == 10**6) == (not any(gap["merged"] for gap in found["gaps"]))
    )
    for name, topic, at in losses:
        assert any(
            gap["destination"] in (name, None)
            and sources.concerns(gap["source"], topic)
            and gap["from"] <= at <= gap["to"]
            for gap in found["gaps"]
        )
    for name, topic, at in losses[::15]:
        assert report(rows, first=at, last=at, destination=name, source=topic)["verdict"] == "incomplete"


def test_the_number_of_rows_grows_slowly():
    archive, rows = Archive([], 1), {}
    for minute in range(3000):
        records = Records()
        records.add_totals((1, minute // 60, 1), [1, 0, 0, 0])
        archive.fold(records, 0)
        rows = apply(archive, rows)
    assert len(stored_rows(rows)) <= 6
    assert report(rows)["destinations"][0]["acknowledged"] == 3000


def test_a_closing_record_cancels_only_its_own_messages():
    records, archive = Records(), Archive([], 1)
    for kind, at, count in ((UNCONFIRMED, 0, 5), (CONFIRMED, 0, 9), (LOST, 0, 2), (UNCONFIRMED, HOUR_MS, 4)):
        records.add((1, "t", "evicted", kind), YEAR_2026_MS + at, YEAR_2026_MS + at, count)
    records.add((2, "t", "crash", UNCERTAIN), YEAR_2026_MS, YEAR_2026_MS)
    archive.fold(records, 0)
    assert [gap["messages"] for gap in report(apply(archive, {}))["gaps"]] == [2, None, 4]


def test_records_expire_after_400_days_and_that_time_becomes_unknown():
    site = ReportRig()
    collector = site.collector()
    at = site.put()
    collector.take()
    site.stamp()
    for days, verdict in ((399, "complete"), (2, "unknown")):
        site.b.now += days * DAY_MS
        site.stamp()
        assert site.report(at, last=at)["verdict"] == verdict
    assert site.report(at + DAY_MS)["verdict"] == "complete"


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("90m", 0),
        ("now", 5_400_000),
        ("0", 0),
        ("2026-01-01", YEAR_2026_MS),
        ("2026-01-01T01:00+01:00", YEAR_2026_MS),
        ("202601010001", YEAR_2026_MS + 60_000),
        ("20260101000001", YEAR_2026_MS + 1000),
        (str(YEAR_2026_MS), YEAR_2026_MS),
    ],
)
def test_times(text, expected):
    assert parse_time(text, 5_400_000) == expected


@pytest.mark.parametrize("text", ["", "7", "-1d", "yesterday", "1767225600", "2026-13-01"])
def test_invalid_times(text):
    with pytest.raises(ValueError, match="expected a duration"):
        parse_time(text, 0)


def test_row_with_a_damaged_key_is_left_out():
    archive, records = Archive([], 1), Records()
    records.add((1, "t", "evicted", LOST), 0, 1, 1)
    archive.fold(records, 0)
    [(key, data)] = archive.changes.items()
    assert stored_rows({key: data, key[:-1] + "q": data}) == archive.rows


def with_gaps(count):
    records = Records()
    for number in range(count):
        records.add((1, "t", "evicted", LOST), number * HOUR_MS, number * HOUR_MS, 1)
    return records


def test_too_many_gaps_cost_the_oldest_row_its_detail_and_new_ones_stay_apart(monkeypatch):
    monkeypatch.setattr(module, "INTERVALS_MAX", 5)
    archive = Archive([row_of(7, with_gaps(3), 10), row_of(8, with_gaps(3), 20)], 1)
    archive.shrink(10**6)
    archive.fold(with_gaps(3), 30)
    assert [(row.number, row.detail, row.written) for row in archive.rows] == [(7, 1, 10), (9, 0, 30)]


def test_an_expired_row_is_deleted_from_the_store_and_names_its_last_time():
    old = row_of(1, with_gaps(3), 10)
    archive = Archive([old, row_of(2, with_gaps(9), 11)], 1)
    assert (archive.expire(11), archive.changes) == (2 * HOUR_MS, {old.key: None})


def test_lesser_destinations_lose_detail_only_until_the_rows_fit(monkeypatch):
    monkeypatch.setattr(module, "INTERVALS_MAX", 5)
    archive = Archive([row_of(7, with_gaps(3), 10), row_of(8, with_gaps(3), 20)], 1)
    archive.shrink(10**6, lambda: [(frozenset(), 0), (frozenset({1}), 1)])
    assert [(row.intervals, row.detail) for row in archive.rows] == [(1, 0), (3, 0)]


def test_a_limit_that_nothing_fits_keeps_the_count_of_the_losses():
    archive = Archive([row_of(7, with_gaps(3), 10)], 1)
    archive.shrink(1)
    assert [gap["messages"] for gap in report(apply(archive, {}))["gaps"]] == [3]


def test_truncated_row_is_left_out():
    row = row_of(7, with_gaps(1), 10)
    assert stored_rows({row.key: row.pack()[:10]}) == []
