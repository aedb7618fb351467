"""The tools that read payloads also read compressed ones."""

import zlib

import pytest

from gateway.broker.services.nodes.rebirths import can_rebirth
from gateway.broker_access.metric_names import Names
from sparkplug.datatypes import DataType
from sparkplug.model import Metric, Payload
from sparkplug.payload import encode
from tests.support.core.core_rig import broker, connect, core_of

NBIRTH = "spBv1.0/g/NBIRTH/e"


def compressed(name: str) -> bytes:
    inner = encode(Payload(1, [Metric(name, None, 1, DataType.Boolean, False)], 0))
    return encode(Payload(1, [], 0, "SPBV1.0_COMPRESSED", zlib.compress(inner)))


def test_watch_shows_the_metrics_of_a_compressed_payload() -> None:
    found = Names().read(NBIRTH, compressed("Valve"))
    assert found is not None
    assert [metric.name for metric in found[3].metrics] == ["Valve"]


@pytest.mark.parametrize("name", ["Node Control/Rebirth", "Valve"])
def test_the_rebirth_metric_is_found_in_a_compressed_birth(name: str) -> None:
    b = broker()
    connect(b, "edge", clean=True).publish(NBIRTH, compressed(name))
    assert can_rebirth(core_of(b).nodes.by_key["g/e"]) is (name != "Valve")
