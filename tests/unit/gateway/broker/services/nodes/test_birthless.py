"""A node that sends without a birth is online, and is absent only while its link is down."""

from gateway.broker.features.bridge_port import BridgePort
from gateway.broker.services.nodes.birthless import NAMED_MAX, RETURN_MS, still_owes_births
from gateway.broker.services.nodes.bridge import Bridge
from gateway.common.base.birth_limits import BIRTH_MISSED_MS
from tests.support.core.core_rig import broker, connect
from tests.support.core.report_rig import ReportRig
from tests.support.sparkplug.buffering_node import BufferingNode
from tests.support.sparkplug.spb_bytes import data, nbirth


def test_each_absence_ends_with_the_first_data():
    site = ReportRig()
    site.collector("host", "spBv1.0/#")
    bridge = Bridge(site.b.router.port(BridgePort), [], site.recorder)

    def wait(seconds, sender=None):
        for seq in range(seconds):
            if sender is not None:
                sender.put("spBv1.0/g/NDATA/n", data(seq, time=site.utc), 0)
            bridge.tick(site.b.now)
            site.wait(1000)

    node = connect(site.b, "first", expiry=0)
    node.put("spBv1.0/g/NBIRTH/n", nbirth(0, 0, site.utc), 0)
    returns = []
    for _ in range(2):
        node.drop()
        wait(120)
        assert bridge.online() == {"g/n": False}
        node = connect(site.b, "", expiry=0)
        returns.append(site.utc)
        wait(100, node)
        (row,) = bridge.nodes()
        assert (bridge.online(), row["without_birth"], row["loss_open"]) == ({"g/n": True}, True, None)
    for ends in ([one["to_ms"] for one in row["loss_windows"]], [one["to"] for one in site.report()["interruptions"]]):
        assert all(0 <= end - at <= 1100 for end, at in zip(sorted(ends), returns, strict=True))


def test_health_names_a_node_once_neither_its_births_nor_more_of_its_buffer_come():
    b = broker()
    bridge, node = Bridge(b.router.port(BridgePort), []), BufferingNode.in_memory(b, "n")
    node.births()
    node.reconnect()
    for _ in range(2):
        node.buffer(1)
        b.now += BIRTH_MISSED_MS - 1000
        assert bridge.owing_births(b.now) == []
    b.now += 1000
    node.source.data()
    assert bridge.owing_births(b.now) == ["g/n"]
    node.reconnect()
    assert bridge.owing_births(b.now) == ["g/n"]
    node.births()
    assert bridge.owing_births(b.now) == []
    for number in range(NAMED_MAX + 1):
        BufferingNode.in_memory(b, f"n{number}").buffer(1)
    assert len(bridge.owing_births(b.now + BIRTH_MISSED_MS)) == NAMED_MAX


def test_only_a_birth_or_a_lasting_absence_is_a_recovery():
    assert [still_owes_births(None, uptime) for uptime in (0, RETURN_MS)] == [True, False]
    b = broker()
    port, node = b.router.port(BridgePort), BufferingNode.in_memory(b, "n")
    for _ in range(2):
        node.reconnect()
        node.buffer(1)
        assert still_owes_births(port.node("g/n"), RETURN_MS)
    node.births()
    assert not still_owes_births(port.node("g/n"), 0)
