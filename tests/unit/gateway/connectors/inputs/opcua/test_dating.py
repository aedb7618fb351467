"""The clock by which values are dated, and what proves that a tag has not changed."""

import pytest
from asyncua import ua

from gateway.common.settings.plc.tag_table import Tag
from gateway.connectors.inputs.opcua.dating import Dater
from gateway.connectors.inputs.opcua.nodes import datetime_of
from tests.unit.gateway.connectors.inputs.opcua.memory_server import T, dated
from tests.unit.gateway.connectors.inputs.opcua.variants import variant_of


@pytest.mark.parametrize(("measured", "used"), [(6000, 5000), (6001, 6001), (4000, 5000), (3999, 3999)])
def test_only_a_step_of_over_a_second_changes_the_offset(measured, used):
    dater = Dater("gateway", 5000, {})
    dater.follow(measured)
    assert dater.from_server(T) == T + used


@pytest.mark.parametrize(
    ("earlier", "current", "is_unchanged"),
    [
        ([dated(1, T)], dated(1, T), True),
        ([dated(1, T)], dated(1, T + 1), False),
        ([dated(1, T)], dated(1, T, 1 << 30), False),
        ([dated(0, T), dated(1, T)], dated(1, T), False),
        ([dated(1, T, 1 << 31)], dated(1, T, 1 << 31), False),
        ([ua.DataValue(variant_of(1))], ua.DataValue(variant_of(1)), False),
    ],
)
def test_only_a_working_source_clock_proves_that_nothing_was_missed(earlier, current, is_unchanged):
    dater, tag = Dater("source", 0, {}), Tag("a", "i=1")
    for data in earlier:
        dater.take(tag, data, T)
    assert dater.is_unchanged(tag, current) == is_unchanged


def test_values_within_one_tick_of_the_servers_clock_do_not_replace_each_other():
    dater, tag = Dater("server", 0, {}), Tag("a", "i=1")
    values = [(1, T), (2, T), (2, T), (3, T), (4, T + 1), (5, T + 10)]
    received = [ua.DataValue(variant_of(value), ServerTimestamp=datetime_of(time)) for value, time in values]
    assert [dater.take(tag, data, T + 50).time - T for data in received] == [0, 1, 1, 2, 3, 10]
