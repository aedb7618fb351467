"""What the index says about a block, and what a failed write leaves."""

import os
from contextlib import closing
from unittest.mock import Mock

import pytest

from gateway.broker.core.model.arrival_clock import ArrivalClock
from gateway.broker.core.model.backlog import PRIORITY_SID_STEP
from gateway.broker.core.model.history_record import HistoryRecord, birth_records, pack_sids
from gateway.broker.core.model.message import Message
from gateway.broker.history.file_reader import FileReader
from gateway.broker.history.file_writer import Block, FileWriter
from gateway.broker.history.own_times import OwnTimes
from gateway.common.base.value_options import Options, SourceOptions
from tests.support.history_files import BIRTH, DATA_TOPIC, T0, record


def test_bounds_include_times_out_of_order():
    records = [record(offset, "a", b"", at) for offset, at in enumerate([50, 90, 55, 10, 60])]
    assert [moment.utc_ms for moment in Block(0, 5, records).bounds()] == [50, 90, 10, 60]


def test_priority_queue_counts_as_its_session_among_the_common_queues():
    records = [
        HistoryRecord(Message(b"a", b"", 1, False), pack_sids(sids), pack_sids([9]), ())
        for sids in ([1, 2], [3, 2 + PRIORITY_SID_STEP])
    ]
    assert Block(0, 2, records).common_queues() == [2]


def test_failed_sync_leaves_the_file_as_it_was(tmp_path, monkeypatch):
    writer = FileWriter(tmp_path / "file", 1)
    writer.append(Block(1, 2, [record(1, "a", b"", T0)]), None)
    before = (tmp_path / "file").read_bytes()
    monkeypatch.setattr(os, "fdatasync", Mock(side_effect=OSError("failed")))
    with pytest.raises(OSError, match="failed"):
        writer.append(Block(2, 3, [record(2, "a", b"", T0)]), None)
    writer.finish()
    assert ((tmp_path / "file").read_bytes(), writer.end) == (before, 2)


def test_each_message_keeps_its_own_births_and_queues(tmp_path):
    births = [BIRTH, BIRTH._replace(offset=7), BIRTH._replace(is_late=True), BIRTH._replace(payload=b"other")]
    records = [record(offset, DATA_TOPIC, b"", T0) for offset in range(4)]
    for one, birth in zip(records, births, strict=True):
        one.births, one.queues = (birth,), pack_sids([9, one.offset]) + pack_sids([9])
    writer = FileWriter(tmp_path / "file", 0)
    writer.append(Block(0, 4, records), None)
    writer.finish()
    with closing(FileReader(tmp_path / "file", 0)) as file:
        found = file.read(file.blocks[0], ArrivalClock()).messages
    assert [birth_records(one.births)[0] for one in found] == births
    assert [(one.addressed, one.queued) for one in found] == [([9, offset], [9]) for offset in range(4)]


@pytest.mark.parametrize(("options", "hours_earlier"), [(Options(), 2), (Options(time_field="drawn"), 1)])
def test_the_time_from_the_arrival_is_indexed_unless_the_topic_has_other_options(tmp_path, options, hours_earlier):
    buffered = record(1, "lab", b'{"ph": 7, "drawn": %d}' % (T0 - 3_600_000), T0)
    buffered.far_time = T0 - 7_200_000
    writer = FileWriter(tmp_path / "file", 1)
    writer.append(Block(1, 2, [buffered]), OwnTimes(SourceOptions([("lab", options)])))
    writer.finish()
    expected = T0 - hours_earlier * 3_600_000
    assert writer.blocks[0].extent.own_times == [(expected, expected)]


def test_timely_message_is_read_again_if_its_topic_has_other_options(tmp_path):
    earlier = T0 - 3_600_000
    timely = record(1, "lab", b'{"ph": 7, "drawn": %d}' % earlier, T0)
    timely.is_timely = True
    writer = FileWriter(tmp_path / "file", 1)
    writer.append(Block(1, 2, [timely]), OwnTimes(SourceOptions([("lab", Options(time_field="drawn"))])))
    writer.finish()
    assert writer.blocks[0].extent.own_times == [(earlier, earlier)]
