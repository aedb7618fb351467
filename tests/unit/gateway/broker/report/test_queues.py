"""What waits for a destination, and when it has everything."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from gateway.broker.report.queues import QueueReader
from gateway.broker.report.state import Destination, QueuedRanges
from gateway.common.base.destinations import HOST_STREAM_ID


def reader_of(name, replay=None, **fields):
    destination, ledger = Destination(1, name, 5, sid=7, **fields), Mock()
    ledger.destinations.by_id, ledger.destinations.by_sid = {1: destination}, {7: destination}
    ledger.port.state = SimpleNamespace(read_to={7: 0}, backdated={7: (2, 3)})
    ledger.port.queues.queue = lambda *_: (True, True, [(10, 20, 4), (30, 40, 5)], [])
    return QueueReader(ledger, lambda _: replay)


def host(handled_to, unsent, available=True):
    return Mock(unsent=lambda: (handled_to, unsent), available=lambda: available)


@pytest.mark.parametrize(
    ("unsent", "waiting", "handled"),
    [(0, [], [(10, 40, 9)]), (6, [(10, 40, 6), (2, 3, 0)], [(10, 40, 3)]), (None, [(10, 40, 9), (2, 3, 0)], [])],
)
def test_only_the_unsent_messages_of_a_replay_wait(unsent, waiting, handled):
    reader = reader_of(HOST_STREAM_ID, host(0, unsent, available=False))
    assert list(reader.describe([6, 7], True)) == [QueuedRanges(1, False, bool(waiting), waiting, handled)]


@pytest.mark.parametrize(
    ("replay", "end", "expected"),
    [
        (host(49, None), 0, True),
        (host(48, None), 0, False),
        (host(0, 0), 0, True),
        (host(49, 0, False), 0, False),
        (None, 0, False),
        (host(49, 0), 9, None),
    ],
)
def test_a_host_has_its_copies_only_while_it_is_online_and_all_are_sent(replay, end, expected):
    assert reader_of(HOST_STREAM_ID, replay, end=end).has_delivered(1, 50) is expected
