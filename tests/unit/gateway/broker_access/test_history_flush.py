"""A reader of the history is warned if the last minute stays in RAM."""

from unittest.mock import Mock

import pytest

from gateway.broker_access import history_flush
from gateway.broker_access.history_flush import flush
from gateway.common.errors import NoAnswerError, NoBrokerError, RefusedError


@pytest.mark.parametrize(
    ("answers", "is_warned"),
    [
        ([1, False, True], False),
        ([1, False, False], True),
        ([RefusedError("no")], True),
        ([NoBrokerError("no")], False),
    ],
)
def test_flush_waits_for_a_running_broker_for_a_limited_time(monkeypatch, answers, is_warned):
    monkeypatch.setattr(history_flush, "time", Mock(monotonic=Mock(side_effect=[100, 129, 131])))
    ask = Mock(side_effect=answers)
    assert (bool(flush(ask)), ask.call_count) == (is_warned, len(answers))


def test_hung_broker_is_a_warning():
    assert flush(Mock(side_effect=NoAnswerError("it hangs"))) == "the last minute may be missing: it hangs"
