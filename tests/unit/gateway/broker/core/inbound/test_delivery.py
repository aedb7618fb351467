"""Every path of a published message counts it alike."""

import pytest

from gateway.broker.features.bridge_port import BridgePort
from tests.support.core.core_rig import broker, connect, core_of, fill, pretend_usage
from tests.support.core.engine_rig import port_of, with_engine
from tests.support.core.pressure_rig import MIB


@pytest.mark.parametrize(("version", "qos"), [(4, 0), (5, 0), (5, 1), (5, 2)])
def test_message_counts_once_for_each_subscriber(version, qos):
    b = broker()
    clients = {name: connect(b, name, version) for name in ("a", "b")}
    for client in clients.values():
        client.subscribe("t", qos=2)
    fill(b, "t", 3, qos, start=10_000)
    fill(b, "nobody", 1, qos)
    for name, client in clients.items():
        client.take_all()
        row = b.router.session(name, b.now)
        assert (row["matched"], row["acknowledged"]) == (3, 3)
    counters = core_of(b).counters
    assert [getattr(counters, f"{name}_qos{qos}") for name in ("received", "received_bytes", "sent", "sent_bytes")] == [
        4,
        16,
        6,
        30,
    ]
    assert counters.no_subscriber == 1


def test_unchanged_frame_that_an_engine_rejects_counts_as_dropped():
    b = with_engine()
    fill(b, "plant/a", 1, qos=0)
    port_of(b).dropped("too_large", "plant/a")
    row = port_of(b).row(b.now)
    assert (row["matched"], row["acknowledged"], row["drops"]) == (1, 0, {"too_large": 1})


def test_full_store_lets_qos_0_replace_a_retained_value():
    b = broker(store_bytes_max=MIB)
    plc = connect(b, "plc")
    plc.put("t", b"1", retain=True)
    pretend_usage(b, 2 * MIB)
    plc.publish("t", b"2", retain=True)
    assert (b.router.port(BridgePort).retained("t"), b.router.drops(0)) == (b"2", {})
