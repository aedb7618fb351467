"""The files give back what was written, a period reads little else, and damage is a hole that spares the rest."""

import errno
import json
import os
import random

import pytest

from gateway.broker.core.model.arrival_clock import ArrivalClock, Correction
from gateway.broker.core.model.history_coverage import UNWRITTEN_MS
from gateway.broker.core.model.message import PROVISIONAL
from gateway.broker.core.model.record_format import u64
from gateway.broker.history import frames, index
from gateway.broker.history.file_reader import FileReader
from gateway.broker.history.folder import FileLimits, Folder
from gateway.broker.history.manifest import Manifest
from gateway.broker.history.reader import Reading, Selection, newest
from gateway.broker.store.admin.log_reader import StoredLog
from gateway.broker.store.db.connection import DATABASE
from gateway.common.base.destinations import POSITION_KEYS
from gateway.common.status.history import CRASH, QUOTA, RESET, UNREADABLE
from tests.support.history_files import BIRTH, DATA_TOPIC, HOUR, MINUTE, T0, write_history
from tests.support.sparkplug import spb_bytes as spb
from tests.unit.gateway.broker.store.segments import segment, write_plain
from tests.unit.gateway.broker.store.small_log import small_log

SECTOR = 4096


def plant(minutes, clock_error_ms=0, trace_bytes=3000, strokes=20):
    chance = random.Random(1)
    for start in range(T0, T0 + minutes * MINUTE, MINUTE):
        times = range(start, start + 20_000, 20_000 // strokes)
        block = [(DATA_TOPIC, spb.data(1, chance.randrange(200), at), at) for at in times]
        at = start + 30_000
        block.append(("line/oven", json.dumps({"timestamp": at + clock_error_ms, "heat": 7}).encode(), at))
        yield [*block, ("line/trace", chance.randbytes(trace_bytes), at)]


def content(messages):
    return [(stored.message.topic.decode(), stored.message.payload, stored.arrived) for stored in messages]


def flat(blocks):
    return [message for block in blocks for message in block]


def files(folder):
    return sorted((folder / "history").glob("*.fbh"))


def lost_and_reported(folder, written):
    """Return the messages that are missing or nameless. Each must lie in a hole, and no other may be returned."""
    reading = Reading(folder, Selection())
    found = content(stored for stored in reading if stored.births or stored.message.topic.startswith(b"line"))
    assert found == sorted(set(found), key=written.index)
    lost = set(written).difference(found)
    assert all(any(hole.first <= at <= hole.last for hole in reading.missing()) for _, _, at in lost)
    return lost


@pytest.fixture
def read_sizes(monkeypatch):
    sizes, pread = [], os.pread
    monkeypatch.setattr(os, "pread", lambda *given: sizes.append(given[1]) or pread(*given))
    return sizes


@pytest.mark.parametrize("is_finished", [True, False])
def test_messages_return_unchanged_and_in_order(tmp_path, is_finished):
    blocks = [*plant(9), [("ü/large", bytes(frames.EXPANDED_BYTES_MAX + 1), T0), ("empty", b"", T0)]]
    write_history(tmp_path, blocks, FileLimits(8000, HOUR), is_finished)
    reading = Reading(tmp_path, Selection())
    assert (content(reading), reading.missing()) == (flat(blocks), [])
    assert content(newest(tmp_path, "line/oven".__eq__, 3, 10**6)) == [block[-2] for block in blocks[7:9]]


def test_one_file_alone_has_its_births(tmp_path):
    write_history(tmp_path, plant(9), FileLimits(8000, HOUR))
    for path in [*files(tmp_path)[:-1], tmp_path / "history/manifest"]:
        path.unlink()
    found = list(Reading(tmp_path, Selection(topics=DATA_TOPIC.__eq__)))
    assert {stored.births[0].birth.payload for stored in found} == {BIRTH.payload}
    assert len(found) < 9 * 20


@pytest.mark.parametrize("clock_error_ms", [0, -2 * HOUR, 2 * HOUR, -1000 * HOUR])
def test_an_hour_reads_little_more_than_its_bytes_whatever_a_devices_clock_says(tmp_path, read_sizes, clock_error_ms):
    size = write_history(tmp_path, plant(300, clock_error_ms, strokes=4), FileLimits(100_000, 24 * HOUR)).size()
    found = list(Reading(tmp_path, Selection(T0 + 2 * HOUR, T0 + 3 * HOUR - 1, by_own_time=True)))
    assert len(found) == 60 * 6 + 60 * (abs(clock_error_ms) == 2 * HOUR)
    assert sum(read_sizes) < 1.3 * size / 5


def test_one_topic_is_read_without_the_others(tmp_path, read_sizes):
    size = write_history(tmp_path, plant(5, trace_bytes=40_000)).size()
    assert len(list(Reading(tmp_path, Selection(topics=DATA_TOPIC.__eq__)))) == 100
    assert sum(read_sizes) < size / 20


@pytest.mark.parametrize("late", [(DATA_TOPIC, spb.data(1, 7, T0 + 5)), ("a", b'{"time":%d,"heat":7}' % (T0 + 5))])
def test_late_values_are_taken_by_their_own_time(tmp_path, late):
    write_history(tmp_path, [[(*late, T0 + HOUR), ("a", b"1", T0 + HOUR)]])
    assert content(Reading(tmp_path, Selection(T0, T0 + 9, by_own_time=True))) == [(*late, T0 + HOUR)]
    assert list(Reading(tmp_path, Selection(T0, T0 + 9))) == []


def test_a_period_selects_by_the_corrected_clock(tmp_path):
    clock = ArrivalClock()
    clock.corrections = [Correction(1, 2, 5 * HOUR, False, {}), Correction(1, 3, -HOUR, True, {})]
    blocks = [[("a", b"1", T0, PROVISIONAL)], [("a", b"2", T0 + 5 * HOUR, PROVISIONAL)]]
    write_history(tmp_path, blocks, clock=clock.pack())
    assert len(list(Reading(tmp_path, Selection(T0 + 4 * HOUR, T0 + 4 * HOUR)))) == 2
    assert list(Reading(tmp_path, Selection(T0, T0))) == []


@pytest.mark.parametrize("is_finished", [True, False])
def test_each_destroyed_sector_is_a_hole_and_spares_the_rest(tmp_path, is_finished):
    write_history(tmp_path, plant(14), is_finished=is_finished)
    (path,), written, chance = files(tmp_path), flat(plant(14)), random.Random(1)
    whole = path.read_bytes()
    for start in range(0, len(whole), SECTOR):
        sector = chance.choice([bytes(SECTOR), chance.randbytes(SECTOR), whole[SECTOR : 2 * SECTOR]])
        path.write_bytes((whole[:start] + sector + whole[start + SECTOR :])[: len(whole)])
        assert len(lost_and_reported(tmp_path, written)) <= 4 * 22


def test_each_failing_read_is_a_hole(tmp_path, monkeypatch):
    write_history(tmp_path, plant(3))
    pread, written, losses = os.pread, flat(plant(3)), 0
    for failing in range(30):
        calls = iter(range(10**6))

        def failing_read(*given, calls=calls, failing=failing):
            if next(calls) == failing:
                raise OSError(errno.EIO, "Input/output error")
            return pread(*given)

        monkeypatch.setattr(os, "pread", failing_read)
        losses += bool(lost_and_reported(tmp_path, written))
    assert losses


@pytest.mark.parametrize("kept_bytes", [None, 0, 5000])
def test_a_file_that_is_deleted_or_cut_off_is_a_hole(tmp_path, kept_bytes):
    write_history(tmp_path, plant(9), FileLimits(8000, HOUR))
    if kept_bytes is None:
        files(tmp_path)[1].unlink()
    else:
        os.truncate(files(tmp_path)[1], kept_bytes)
    assert 0 < len(lost_and_reported(tmp_path, flat(plant(9)))) <= 3 * 22


@pytest.mark.parametrize("rest", [b"", bytes(100)])
def test_the_next_start_finishes_a_file_without_its_torn_block(tmp_path, rest):
    write_history(tmp_path, plant(3), is_finished=False)
    (path,) = files(tmp_path)
    torn = path.read_bytes()[:-100] + rest
    path.write_bytes(torn)
    folder = Folder(tmp_path / "history")
    folder.load([], may_write=True)
    assert [(entry.first, entry.end) for entry in folder.finished] == [(1, 45)]
    assert path.read_bytes().startswith(torn)
    assert content(Reading(tmp_path, Selection())) == flat(plant(2))


def test_many_times_are_covered_by_few_spans_that_keep_the_longest_pause():
    times = [*range(0, 100 * HOUR, HOUR), T0]
    spans = index.spans_of(times)
    assert (len(spans), spans[-1]) == (index.SPANS_MAX, (T0, T0))
    assert all(index.touches(spans, time, time) for time in times)


def minutes(count):
    return [[("a", b"1", T0 + minute * MINUTE)] for minute in range(count)]


def holes_of(reading):
    return [(hole.first, hole.last, hole.cause) for hole in reading.missing()]


@pytest.mark.parametrize("blocks", [minutes(4), [flat(minutes(4))]])
def test_range_of_offsets_includes_only_its_first_end(tmp_path, blocks):
    write_history(tmp_path, blocks, FileLimits(1, HOUR))
    assert [stored.message.offset for stored in Reading(tmp_path, Selection(first=2, end=4))] == [2, 3]


@pytest.mark.parametrize("is_running", [False, True])
@pytest.mark.parametrize(
    ("saved_at", "first", "active"), [(1, T0, T0), (T0 + HOUR, T0 + HOUR - UNWRITTEN_MS, T0 + HOUR)]
)
def test_crashed_gateway_lacks_its_last_minute(tmp_path, is_running, saved_at, first, active):
    write_history(tmp_path, minutes(1), is_running=is_running, saved_at=saved_at)
    reading = Reading(tmp_path, Selection())
    list(reading)
    reading.note_crash()
    assert holes_of(reading) == ([(first, active + UNWRITTEN_MS, CRASH)] if is_running else [])


def test_file_that_is_trimmed_during_a_pass_is_not_called_damaged(tmp_path):
    folder = write_history(tmp_path, minutes(3), FileLimits(1, HOUR))
    reading = Reading(tmp_path, Selection())
    for _ in reading:
        folder.delete(2)
        folder.save(Manifest(files=folder.finished))
    assert holes_of(reading) == [(T0 + MINUTE, T0 + MINUTE, QUOTA)]


def test_progress_counts_from_the_oldest_message(tmp_path):
    write_history(tmp_path, minutes(3))
    reading = Reading(tmp_path, Selection(until=T0 + 2 * MINUTE))
    assert ([reading.percent for _ in reading], reading.percent) == ([0, 50, 99], 100)


def test_newest_messages_are_limited_by_size(tmp_path):
    write_history(tmp_path, minutes(3))
    assert content(newest(tmp_path, bool, 9, 1)) == minutes(3)[-1]


def test_nothing_is_complete_without_a_manifest_or_a_needed_store(tmp_path):
    reading = Reading(tmp_path, Selection(5, 9), with_queues=True)
    assert (list(reading), holes_of(reading)) == ([], [(5, 9, RESET), (5, 9, UNREADABLE)])


def test_damaged_late_values_are_missing_from_their_own_period(tmp_path):
    write_history(tmp_path, [[(DATA_TOPIC, spb.data(1, 7, T0), T0 + HOUR)]], is_finished=False)
    (path,) = files(tmp_path)
    path.write_bytes(path.read_bytes()[:-4] + b"torn")
    reading = Reading(tmp_path, Selection(T0, T0 + 9, by_own_time=True))
    assert (list(reading), holes_of(reading)) == ([], [(T0, T0, UNREADABLE)])


def test_log_adds_only_the_messages_that_have_not_been_moved(tmp_path):
    write_history(tmp_path, minutes(1), unmoved=[(2, 3)])
    with small_log(tmp_path / DATABASE):
        assert [stored.message.offset for stored in Reading(tmp_path, Selection())] == [1, 2]


def test_damaged_row_of_the_log_is_reported_and_spares_the_others(tmp_path):
    write_history(tmp_path, [], unmoved=[(1, 4)])
    with small_log(tmp_path / DATABASE) as database:
        database.execute("UPDATE segment SET records = zeroblob(30) WHERE id < 3")
        reading = Reading(tmp_path, Selection())
        assert [stored.message.offset for stored in reading] == [3]
    assert (len(reading.warnings), [hole.cause for hole in reading.missing()]) == (1, [UNREADABLE])


def test_unfinished_file_that_has_the_moved_messages_needs_no_store(tmp_path):
    written = write_history(tmp_path, minutes(2), is_finished=False, unmoved=[(1, 3)])
    reading = Reading(tmp_path, Selection())
    assert (content(reading), reading.missing()) == (flat(minutes(2)), [])
    written.finish_below(3)


def test_queues_are_read_by_topic_without_a_history(tmp_path):
    with small_log(tmp_path / DATABASE):
        for topic, count in (("t", 3), ("other", 0)):
            assert len(list(Reading(tmp_path, Selection(topics=topic.__eq__), with_queues=True))) == count


def test_other_data_folder_gives_each_message_once_with_the_services_that_await_it(tmp_path):
    service = next(iter(POSITION_KEYS))
    write_history(tmp_path, minutes(1))
    with small_log(tmp_path / DATABASE) as database:
        database.execute("UPDATE session SET client_id = ?", (service,))
    reading = Reading(tmp_path, Selection(topics="a".__eq__), scratch=tmp_path)
    assert [(one.message.topic, one.awaited_by) for one in reading] == [
        (topic, [service]) for topic in (b"a", b"t", b"t")
    ]


def test_blocks_without_a_wanted_beginning_are_not_parsed(tmp_path, monkeypatch):
    blocks = [[(f"hall{minute % 10}/Öfen", b"1", T0 + minute * MINUTE)] for minute in range(30)]
    write_history(tmp_path, blocks, is_finished=False)
    parsed, real = [], index.block_index_from
    monkeypatch.setattr(index, "block_index_from", lambda row: parsed.append(row) or real(row))
    assert content(Reading(tmp_path, Selection(beginnings=("hall3/Ö",)))) == flat(blocks[3::10])
    assert len(parsed) == 3 + 1  # and the last block, to see that it is whole


def long_queue(folder, monkeypatch, unmoved=(1, 1001)):
    """Queue a message each minute for 1,000 minutes, which the history lacks. Return the list of decoded rows."""
    write_history(folder, [], unmoved=[unmoved])
    with small_log(folder / DATABASE) as database:
        database.execute("DELETE FROM segment")
        for id in range(1, 1001):
            batch = segment(id, [b"%d" % id])
            batch.targets = batch.targets[:8] + u64(T0 + id * MINUTE) + batch.targets[16:]
            write_plain(database, batch)
    decoded, real = [], StoredLog._entries_in
    monkeypatch.setattr(StoredLog, "_entries_in", lambda log, row, note: decoded.append(row.id) or real(log, row, note))
    return decoded


def test_quick_reading_decodes_only_the_queued_rows_of_its_period(tmp_path, monkeypatch):
    decoded = long_queue(tmp_path, monkeypatch)
    period = Selection(T0 + 500 * MINUTE, T0 + 502 * MINUTE)
    quick = content(Reading(tmp_path, period._replace(is_quick=True)))
    assert decoded == [499, 500, 501, 502, 503]
    assert quick == content(Reading(tmp_path, period))
    assert [payload for _, payload, _ in quick] == [b"500", b"501", b"502"]


def test_quick_reading_decodes_no_block_that_only_lies_near_its_period(tmp_path, monkeypatch):
    write_history(tmp_path, [[("line/oven", b"1", T0 + 100 * number)] for number in range(50)])
    blocks, real = [], FileReader.read
    monkeypatch.setattr(FileReader, "read", lambda *arguments, **more: blocks.append(1) or real(*arguments, **more))
    assert len(list(Reading(tmp_path, Selection(T0 + 2500, T0 + 2600, is_quick=True)))) == len(blocks) == 2


def test_queued_data_gets_its_birth_although_only_its_own_topic_is_wanted(tmp_path):
    write_history(tmp_path, [], unmoved=[(1, 3)])
    with small_log(tmp_path / DATABASE) as database:
        database.execute("DELETE FROM segment")
        write_plain(database, segment(1, [BIRTH.payload], topic=BIRTH.topic.encode()))
        write_plain(database, segment(2, [spb.data(1, 7, T0)], topic=DATA_TOPIC.encode()))
    (data,) = Reading(tmp_path, Selection(beginnings=(DATA_TOPIC,)))
    assert [known.birth.payload for known in data.births] == [BIRTH.payload]


def test_rows_that_the_history_has_do_not_use_up_a_sample(tmp_path, monkeypatch):
    decoded = long_queue(tmp_path, monkeypatch, unmoved=(1, 101))
    list(Reading(tmp_path, Selection(is_quick=True, logged_bytes_max=1000)))
    assert decoded == [98, 99, 100]


def test_sample_of_the_queue_has_the_newest_rows_of_its_period(tmp_path, monkeypatch):
    decoded = long_queue(tmp_path, monkeypatch)
    assert not list(Reading(tmp_path, Selection(topics="quiet".__eq__, is_quick=True, logged_bytes_max=4000)))
    assert decoded == list(range(991, 1001))
    sample = Selection(T0, T0 + 500 * MINUTE, is_quick=True, logged_bytes_max=1000)
    assert [payload for _, payload, _ in content(Reading(tmp_path, sample))] == [b"498", b"499", b"500"]
