"""A receiver gets the same points whether its messages are read by plans or not."""

import json

import pytest

from gateway.broker.features.conversion.state import conversion_of
from gateway.common.base.limits import Collector
from gateway.common.base.stamp import line_values
from gateway.common.base.value_options import DEFAULTS
from gateway.values.plans.cache import Plans
from tests.support.core.core_rig import broker, connect, core_of
from tests.support.sparkplug.messages import T0, data, metric, nbirth
from tests.support.sparkplug.value_rig import install


def start(as_fields):
    stamp = line_values(DEFAULTS, "db", True, as_fields)
    b = broker(declared=[Collector("db", "db", ("#",), stamp=stamp, queue_qos0=True)])
    b.utc_offset_ms, b.era = T0 - b.now, "boot 1"
    b.crash()
    install(b)
    collector = connect(b, "db", username="db", expiry=10**6)
    collector.subscribe("#", qos=1)
    collector.disconnect()
    return b, connect(b, "plc", clean=True, expiry=0)


def backlog(b):
    return [packet.payload for packet in connect(b, "db", username="db", expiry=10**6).take_all()]


@pytest.mark.parametrize("as_fields", [False, True])
@pytest.mark.parametrize("tick_ms", [1, 1000])
@pytest.mark.parametrize("qos", [0, 1])
def test_plans_change_neither_points_nor_ties(as_fields, tick_ms, qos):
    """Every tenth message is repeated, so the first ones are read in one way and their repeats in the other."""
    delivered = []
    for plans in (Plans(), Plans(bytes_max=0)):
        b, plc = start(as_fields)
        conversion_of(core_of(b)).plans = plans
        for number in [*range(60), *range(0, 60, 10)]:
            time = (T0 + 300 * number) // tick_ms * tick_ms
            plc.put("press", json.dumps({"force": number / 4, "mode": "auto", "timestamp": time}).encode(), qos=qos)
            b.advance(300)
        delivered.append(backlog(b))
        assert (plans.size > 1000) == (len(delivered) == 1)
    assert delivered[0] == delivered[1]
    assert len(delivered[0]) == 66
    assert len({payload.split()[-1] for payload in delivered[0]}) == 60


def test_the_fields_of_a_node_share_its_topic():
    b, plc = start(as_fields=True)
    plc.put(*nbirth(metrics=[metric("speed", 1, 10), metric("force", 2, 20)]))
    for number in (1, 2):
        plc.put(*data(T0 + number, number, 10 + number))
    starts, fields, times = zip(*[payload.decode().split() for payload in backlog(b)], strict=True)
    assert len(set(starts)) == 1 and starts[0].endswith("/_")
    assert fields == ("speed=10,force=20", "speed=11", "speed=12")
    assert times[1:] == (f"{T0 + 1}000000", f"{T0 + 2}000000")
