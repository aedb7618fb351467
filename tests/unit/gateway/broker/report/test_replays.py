"""A dropped message is confirmed only if its host stays online for the whole window."""

from unittest.mock import Mock

import pytest

from gateway.broker.core.model.outcomes import HOUR_MS
from gateway.broker.report.records import RecordedStep, Records
from gateway.broker.report.replays import Unconfirmed


@pytest.fixture
def host():
    return Mock(window_ms=lambda _: 4000, rewinds=Mock(return_value=0))


def test_each_batch_is_confirmed_once_after_its_own_window(host):
    unconfirmed, records, counts = Unconfirmed(), Records(), []
    for utc, now in ((20, 0), (10, 1000), (30, 1001)):
        unconfirmed.add(1, host, "g/n", "evicted", utc, now)
    unconfirmed.step(RecordedStep(HOUR_MS, 0, 99, 0, 0))
    for now in (5999, 6000, 7001, 9000):
        assert unconfirmed.settle(records, now) == []
        counts.append(records.totals.get((1, 1, 1)))
    assert counts == [None, [0, 2, -2, 0], [0, 3, -3, 0], [0, 3, -3, 0]]
    assert list(records.intervals.values()) == [[(HOUR_MS + 10, HOUR_MS + 30, 3, 0)]]


@pytest.mark.parametrize(("rewinds", "lost"), [([0, 1], [10]), ([None, None], [10, 11])])
def test_what_a_host_may_have_missed_is_lost(host, rewinds, lost):
    unconfirmed = Unconfirmed()
    for utc, count in enumerate(rewinds, 10):
        host.rewinds.return_value = count
        unconfirmed.add(1, host, "g/n", "evicted", utc, 0)
    assert [sent.last for sent in unconfirmed.settle(Records(), 0)] == lost


def test_distant_messages_cancel_their_own_gaps(host):
    unconfirmed = Unconfirmed()
    for hour in (2, 1, 3):
        unconfirmed.add(1, host, "g/n", "evicted", hour * HOUR_MS, 0)
    assert unconfirmed.provisional().interval_count() == 3
