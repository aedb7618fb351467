"""An uplink's SUBSCRIBE and UNSUBSCRIBE packets keep to the remote broker's limits."""

import pytest

from gateway.common.base.uplink_config import BOTH, FORGOTTEN, IN, Rule
from gateway.mqtt.packets import Subscribe, Unsuback
from tests.support.uplink.uplink_rig import events, kinds
from tests.unit.gateway.broker.features.uplink.connected_uplink import ConnectedUplink


@pytest.mark.parametrize("max_packet", [0, 40])
def test_long_unsubscribe_is_split_and_confirmed_after_its_last_part(max_packet):
    up = ConnectedUplink()
    up.connection.max_packet = max_packet
    filters = [f"line/{number}" for number in range(19)]
    up.port.unsubscribe("up", filters, up.b.now)
    up.b.pump()
    parts = up.peer.packets()
    assert [name for part in parts for name in part.filters] == filters
    assert max(len(part.filters) for part in parts) == (4 if max_packet else 8)
    for part in parts:
        assert kinds(up.b) == []
        up.peer.send(Unsuback(part.packet_id, [0]))
    assert kinds(up.b) == [FORGOTTEN]


@pytest.mark.parametrize("version", [4, 5])
def test_subscription_keeps_to_the_remote_qos_and_is_reported_if_unanswered(version):
    up = ConnectedUplink({"version": version}, rules=[Rule(IN, "#", "here/", "there/", 2)], max_qos=1)
    assert [one.qos for one in up.peer.expect(Subscribe).filters] == [1]
    up.peer.link.close()
    assert events(up.b)[0].unanswered == ["there/#"]


def test_visit_neither_subscribes_nor_sends():
    assert ConnectedUplink({"visits": True}, rules=[Rule(BOTH, "t")]).send(1) == []
