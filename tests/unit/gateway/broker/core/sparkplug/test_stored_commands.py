"""Commands of unknown age are removed for good."""

from gateway.broker.features.bridge_port import BridgePort
from tests.support.core.core_rig import broker, connect, core_of
from tests.support.core.pressure_rig import status


def test_removed_commands_free_their_rows_and_their_quota():
    b = broker()
    host = connect(b, "host")
    for kind in ("NCMD/e", "DCMD/e/d"):
        for prefix in ("", "$delayed/20/"):
            host.put(f"{prefix}spBv1.0/g/{kind}", b"1", retain=True)
    b.router.port(BridgePort).begin_era(b.store.meta, "another boot", b.now)
    b.advance(2000)
    assert (b.store.retained, b.store.delayed, core_of(b).delayed.bytes, core_of(b).delayed.order) == ({}, {}, 0, [])
    assert status(b)["drops"] == {"expired": 4}


def test_retained_command_outlasts_a_reboot_if_commands_do_not_expire():
    b = broker(command_expiry_ms=0)
    connect(b, "host").put("spBv1.0/g/NCMD/e", b"1", retain=True)
    b.router.port(BridgePort).begin_era(b.store.meta, "another boot", b.now)
    assert b.router.port(BridgePort).retained("spBv1.0/g/NCMD/e") == b"1"
