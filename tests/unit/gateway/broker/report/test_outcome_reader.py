"""A loss is widened to all that it could be, and passed on only if it counts."""

from types import SimpleNamespace
from unittest.mock import Mock, call

import pytest

from gateway.broker.core.model.outcomes import CONFIRMED, DEAD, DELIVERED, LOST, NOW, UNCONFIRMED
from gateway.broker.report.outcome_reader import OutcomeReader
from gateway.broker.report.records import Records
from gateway.broker.report.state import Destination
from gateway.common.base.destinations import HOST_STREAM_ID, MAPPING_ID


def reader_of(*losses, name="historian"):
    """The losses are fields that differ from a usual one. It is 900, and the last collection was at 800."""
    usual = {
        "sid": 7,
        "topic": b"spBv1.0/g/NDATA/n",
        "cause": "evicted",
        "kind": LOST,
        "first": 50,
        "last": 60,
        "count": 3,
    }
    ledger, told = Mock(utc=lambda: 900, pending=Records()), Mock()
    ledger.port.state = Mock(
        ended=[],
        withdrawn=[],
        changed={},
        refused=[],
        returned=[],
        rejected=[],
        backdated={7: (20, 70)},
        read_to={7: 10},
        take_tallies=dict,
    )
    ledger.port.take_possible_doubles, ledger.port.take_lags = dict, list
    ledger.port.state.take_losses.return_value = [SimpleNamespace(**usual | loss) for loss in losses]
    ledger.destinations.of.return_value, ledger.closures.ignored = Destination(1, name, 5), {"laptop"}
    reader = OutcomeReader(ledger, 800, lambda _: None, told)
    reader.collect()
    return reader, told


@pytest.mark.parametrize(
    ("losses", "period"),
    [
        ([{}], (50, 60)),
        ([{"first": NOW, "last": NOW}], (800, 900)),
        ([{"first": 0}], (5, 60)),
        ([{"topic": b""}], (20, 70)),
        ([{"first": 10, "last": 99}, {}], (10, 99)),
        ([{"kind": UNCONFIRMED}], (50, 60)),
        ([{"kind": CONFIRMED}], None),
        ([{"cause": "qos0_offline"}], None),
    ],
)
def test_the_alarm_gets_the_period_of_the_drops_once(losses, period):
    reader, _ = reader_of(*losses)
    assert [reader.take_alarming(), reader.take_alarming()] == [period, None]


@pytest.mark.parametrize(
    ("name", "kind", "is_told"),
    [("historian", LOST, True), ("historian", DEAD, True), ("historian", UNCONFIRMED, False), ("laptop", LOST, False)],
)
def test_a_node_learns_of_the_certain_losses_that_count(name, kind, is_told):
    _, told = reader_of({"kind": kind}, name=name)
    assert told.mock_calls == [call("g/n", 50, 60, "evicted", 3)] * is_told


@pytest.mark.parametrize(
    ("name", "offset", "kind"), [(MAPPING_ID, 10, DELIVERED), (MAPPING_ID, 11, LOST), (HOST_STREAM_ID, 10, LOST)]
)
def test_a_dropped_message_is_no_loss_if_a_service_has_read_it(name, offset, kind):
    reader, _ = reader_of(name=name)
    assert reader.judge(7, b"a", offset, 50, "evicted") == kind
