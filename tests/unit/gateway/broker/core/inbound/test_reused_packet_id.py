"""A QoS 2 packet id that is reused before its PUBREL: new content is delivered, and ambiguous cases are counted."""

import pytest

from gateway.broker.core.log import awaiting_content
from tests.support.core.core_rig import connect
from tests.support.uplink.uplink_rig import dial, gateway
from tests.unit.gateway.broker.features.uplink.qos2_uplink import UP, finish, restart


def publish_unreleased(b, payload: bytes, packet_id: int = 1, dup: bool = False, device=None):
    device = device or connect(b, "esp")
    device.link.send(bytes([0x34 | dup << 3, 6 + len(payload), 0, 1, ord("t"), 0, packet_id, 0]) + payload)
    device.expect("PUBREC")
    return device


def forwarded(b) -> list[bytes]:
    peer = dial(b)
    peer.accept(False)
    return finish(b, peer)[1]


@pytest.mark.parametrize("crashes", [0, 1, 2])
@pytest.mark.parametrize("second", [b"before", b"after"])
def test_unreleased_packet_id_reused_without_dup_delivers_only_new_content(crashes: int, second: bytes) -> None:
    b = gateway(UP)
    publish_unreleased(b, b"before")
    for _ in range(crashes):
        restart(b)
        connect(b, "esp")
    publish_unreleased(b, second)
    assert forwarded(b) == list(dict.fromkeys([b"before", second]))
    assert b.router.core.counters.qos2_doubtful == 0


@pytest.mark.parametrize("dup", [False, True])
def test_discarded_qos_2_duplicate_that_might_be_new_is_counted_as_doubtful(dup: bool) -> None:
    """With DUP set, the checksum differs. Without DUP, no checksum is stored for this packet id."""
    b = gateway(UP)
    device = None
    for packet_id in range(1, len(awaiting_content.NAMES) + 2):
        device = publish_unreleased(b, b"before", packet_id, device=device)
    restart(b)
    publish_unreleased(b, b"after", 1 if dup else packet_id, dup)
    assert b"after" not in forwarded(b)
    assert b.router.core.counters.snapshot()["qos2_doubtful"] == 1
