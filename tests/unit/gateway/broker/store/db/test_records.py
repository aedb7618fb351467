"""A row is corrupt only if two reads agree."""

from unittest.mock import Mock, create_autospec

import pytest

from gateway.broker.store.db import records
from gateway.broker.store.db.damage.read_errors import ReadError
from gateway.broker.store.db.records import StoredSegment, read_records


def test_row_that_reads_differently_each_time_is_kept(monkeypatch):
    monkeypatch.setattr(
        records,
        "_read",
        create_autospec(
            records._read,
            side_effect=[
                StoredSegment(b"", b"a"),
                StoredSegment(b"", b"b"),
                StoredSegment(b"", b"a"),
                StoredSegment(b"good"),
            ],
        ),
    )
    with pytest.raises(ReadError):
        read_records(Mock(), 1)
    assert read_records(Mock(), 1) == StoredSegment(b"good")
