"""A mapping gets an edge node's id only while no real node uses it."""

import pytest

from gateway.broker.core.sparkplug.ingest import MAPPED_KEY
from gateway.broker.features.bridge_port import BridgePort
from gateway.broker.features.mapped_port import MappedNodePort
from gateway.common.base.ingest_properties import UNSEEN
from tests.support.core.core_rig import broker, connect, core_of, session_of
from tests.support.sparkplug import spb_bytes
from tests.support.sparkplug.memory_plant import late
from tests.unit.gateway.broker.core.known_state import START_UTC, assert_fields, jump, started

ROW = MAPPED_KEY + "g/n"


@pytest.mark.parametrize("kind", ["NBIRTH", "NDATA"])
def test_id_of_a_real_node_can_be_reclaimed_only_after_it_has_left(kind):
    b = broker()
    port, node = b.router.port(MappedNodePort), connect(b, "plc", expiry=0)
    node.put(f"spBv1.0/g/{kind}/n", spb_bytes.nbirth() if kind == "NBIRTH" else spb_bytes.data(1))
    assert not port.reclaim_node("g/n", b.now)
    node.drop()
    assert port.claim_node("g", "n") is None
    assert port.reclaim_node("g/n", b.now)
    b.advance(0)
    assert ROW in b.store.bridge
    assert not port.is_real_node("g/n")
    assert port.claim_node("g", "n") is not None


def test_command_to_an_id_does_not_make_it_a_real_node():
    b = broker()
    connect(b, "scada").put("spBv1.0/g/NCMD/n", spb_bytes.data(0))
    assert b.router.port(MappedNodePort).claim_node("g", "n") == -1


@pytest.mark.parametrize(("born_bd_seq", "is_mapped"), [(7, True), (8, False)])
def test_node_stays_mapped_after_a_restart_only_if_its_last_birth_is_of_the_recorded_session(born_bd_seq, is_mapped):
    b = broker()
    port = b.router.port(MappedNodePort)
    port.claim_node("g", "n")
    port.begin_node("g/n", 7, spb_bytes.ndeath(7), b.now)
    port.publish_for_node("spBv1.0/g/NBIRTH/n", spb_bytes.nbirth(born_bd_seq), b.now + b.utc_offset_ms, 1, b.now)
    b.advance(10_000)
    b.crash()
    b.router.port(MappedNodePort).restore_node("g/n", b.store.bridge[ROW], b.now)
    b.advance(10_000)
    assert b.router.port(MappedNodePort).claim_node("g", "n") == (7 if is_mapped else None)
    assert (ROW in b.store.bridge) == is_mapped


def with_mapped_node(**limits):
    b = started(**limits)
    reader, port = connect(b, "s"), b.router.port(MappedNodePort)
    reader.subscribe("spBv1.0/#", qos=1)
    port.claim_node("g", "n")
    port.begin_node("g/n", 7, spb_bytes.ndeath(7), b.now)
    port.publish_for_node("spBv1.0/g/NBIRTH/n", spb_bytes.nbirth(7), START_UTC, 1, b.now)
    jump(b, 2000)
    reader.take()
    return b, reader


def test_birth_of_a_real_node_ends_the_mapped_one_with_its_death():
    b, reader = with_mapped_node()
    connect(b, "plc").put("spBv1.0/g/NBIRTH/n", spb_bytes.nbirth(0))
    assert [(got.topic, got.payload, late(got)) for got in reader.take_all()] == [
        ("spBv1.0/g/NDEATH/n", spb_bytes.ndeath(7), "0"),
        ("spBv1.0/g/NBIRTH/n", spb_bytes.nbirth(0), "0"),
    ]
    assert (b.router.port(MappedNodePort).claim_node("g", "n"), ROW in b.store.bridge) == (None, False)
    assert "a real Sparkplug node uses the id" in b.router.take_alarms()[0]


@pytest.mark.parametrize(
    ("kind", "body"),
    [("NDATA", spb_bytes.data(1)), ("NDEATH", spb_bytes.ndeath(7)), ("NBIRTH", b""), ("NBIRTH", b"\xff")],
    ids=["data", "death", "empty", "unreadable"],
)
def test_other_message_of_a_client_is_late_and_leaves_the_mapped_node_alone(kind, body):
    b, reader = with_mapped_node()
    connect(b, "plc").put(f"spBv1.0/g/{kind}/n", body)
    assert (late(reader.take()), core_of(b).nodes.origin) == ("1", UNSEEN)
    assert_fields(b.router.port(BridgePort).node("g/n"), mapped=True, born=True, expected_seq=1)
    assert "without a birth" in b.router.take_alarms()[0]


@pytest.mark.parametrize(
    ("kind", "elides", "precedes_commit"), [("NDATA", True, True), ("NDATA", False, False), ("NBIRTH", True, False)]
)
def test_only_data_precedes_a_shared_commit_and_all_gets_the_default_expiry(kind, elides, precedes_commit):
    b, _ = with_mapped_node(shares_commits=True, commit_window_ms=20, bridge_elide=elides, message_expiry_s=60)
    queued = b.router.port(MappedNodePort).publish_for_node(
        f"spBv1.0/g/{kind}/n", spb_bytes.data(1), START_UTC, 1, b.now
    )
    assert (bool(session_of(b, "s").inflight), queued.expires_at) == (precedes_commit, b.now + 60_000)


def test_row_of_a_node_without_a_birth_is_deleted_at_the_start():
    b = broker()
    b.store.bridge[ROW] = b"7"
    b.router.port(MappedNodePort).restore_node("g/n", b"7", b.now)
    jump(b, 2000)
    assert (b.store.bridge, b.router.port(MappedNodePort).is_real_node("g/n")) == ({}, False)


def test_no_node_can_be_claimed_without_the_sparkplug_bridge():
    assert broker(bridge=False).router.port(MappedNodePort).claim_node("g", "n") is None
