"""Each core has its own ports and feature state, and the core also works without any feature."""

import pytest

from gateway.broker.core.client.declared import Clients
from gateway.broker.core.model.broker_state import Features
from gateway.broker.core.model.converter import Converter
from gateway.broker.features.conversion.state import conversion_of
from gateway.broker.features.uplink.port import UplinkPort
from gateway.broker.features.uplink.state import uplinks_of
from tests.support.core import memory
from tests.support.core.core_rig import broker, core_of, fill
from tests.support.core.pressure_rig import collect, offline


def test_a_router_creates_each_port_once():
    one, other = broker().router, broker().router
    assert one.port(UplinkPort) is one.port(UplinkPort)
    assert one.port(UplinkPort) is not other.port(UplinkPort)


@pytest.mark.parametrize("state_of", [uplinks_of, conversion_of])
def test_cores_do_not_share_the_state_of_a_feature(state_of):
    one, other = core_of(broker()), core_of(broker())
    assert state_of(one) is state_of(one)
    assert state_of(one) is not state_of(other)


def test_a_core_without_features_stores_and_delivers_messages(monkeypatch):
    monkeypatch.setattr(memory, "FEATURES", Features([Clients("", reserved=False)], lambda core: Converter()))
    b = broker()
    assert type(core_of(b).converter) is Converter
    offline(b, "historian", "#")
    fill(b, "line/speed", 3)
    assert collect(b, "historian") == [0, 1, 2]
