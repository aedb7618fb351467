"""The clock by which values are dated, and what proves that a tag has not changed."""

import pytest
from asyncua import ua

from gateway.common.settings.plc.tag_table import Tag
from gateway.connectors.inputs.opcua import clocks
from gateway.connectors.inputs.opcua.nodes import datetime_of
from gateway.values.model import GOOD, UNCERTAIN
from tests.unit.gateway.connectors.inputs.opcua.daters import dater_of
from tests.unit.gateway.connectors.inputs.opcua.memory_server import T, dated
from tests.unit.gateway.connectors.inputs.opcua.variants import variant_of

UNSET = T - 1_000_000_000_000


@pytest.mark.parametrize(
    ("keys", "offset", "is_confirmed", "error", "quality"),
    [
        ({}, 4000, True, -4000, GOOD),
        ({}, 240_000, True, 0, GOOD),
        ({}, 240_000, False, -240_000, UNCERTAIN),
        ({}, UNSET, False, 0, GOOD),
        ({"time_from": "server"}, 240_000, True, 0, GOOD),
        ({"time_from": "server"}, 240_000, False, -240_000, UNCERTAIN),
        ({"time_from": "gateway"}, 240_000, False, 0, GOOD),
        ({"own_times": True}, 240_000, True, -240_000, GOOD),
        ({"own_times": True}, 240_000, False, -240_000, GOOD),
        ({"own_times": True}, UNSET, True, 0, GOOD),
    ],
)
def test_keys_and_the_gateways_clock_decide_on_a_correction(monkeypatch, keys, offset, is_confirmed, error, quality):
    monkeypatch.setattr(clocks, "utc_ms", lambda: T)
    dater = dater_of(offset=offset, is_confirmed=is_confirmed, **keys)
    sample = dater.take(Tag("a", "i=1"), dated(1, T - offset), T - offset)
    assert (sample.time - T, sample.quality) == (error, quality)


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
    dater, tag = dater_of(), Tag("a", "i=1")
    for data in earlier:
        dater.take(tag, data, T)
    assert dater.is_unchanged(tag, current) == is_unchanged


def test_values_within_one_tick_of_the_servers_clock_do_not_replace_each_other():
    dater, tag = dater_of("server"), Tag("a", "i=1")
    values = [(1, T), (2, T), (2, T), (3, T), (4, T + 1), (5, T + 10)]
    received = [ua.DataValue(variant_of(value), ServerTimestamp=datetime_of(time)) for value, time in values]
    assert [dater.take(tag, data, T + 50).time - T for data in received] == [0, 1, 1, 2, 3, 10]
