"""Imported sessions and messages, after the start that follows the import."""

import pytest

from gateway.broker.core.model.backlog import RELEASED, SENT
from gateway.broker.core.model.message import UNDATED, Message
from gateway.broker.features.import_port import ImportPort, Recipient
from gateway.common.base.acl import DEFAULT_REALM
from gateway.common.base.identity import PASSWORD
from gateway.common.base.limits import NEVER
from tests.support.core.core_rig import connect, session_of
from tests.support.core.pressure_rig import drops
from tests.unit.gateway.broker.core.known_state import START, acl_of, assert_fields, bare_core, started


def restart(b, port):
    port.request_commit()
    b.pump()
    b.crash()


@pytest.mark.parametrize(
    ("limit", "expiry", "left", "expires_in_ms"),
    [(NEVER, NEVER, 5, None), (NEVER, 90, 5, 5000), (60, NEVER, 80, 60_000)],
)
def test_session_keeps_the_rest_of_its_expiry_within_the_limit(limit, expiry, left, expires_in_ms):
    b = started(max_session_expiry_s=limit)
    port = b.router.port(ImportPort).at(b.now)
    port.create("s", expiry, left, 0)
    restart(b, port)
    assert b.router.session("s", b.now)["expires_in_ms"] == expires_in_ms


def test_handshakes_continue_with_their_packet_ids():
    b = started()
    port = b.router.port(ImportPort).at(b.now)
    session = port.create("s", 60, 60, 40)
    port.enqueue(Message(b"t", b"1", 2, True), [Recipient(session, 2, True, [3], 7)])
    port.release(session, 8)
    port.await_release(session, 9)
    port.drop(session, "expired")
    assert [port.queued_before("s", sid) for sid in (session.sid, port.next_sid())] == [0, 1]
    restart(b, port)
    session = session_of(b, "s")
    sent, released = session.inflight.by_id[7], session.inflight.by_id[8]
    assert_fields(sent, state=SENT, qos=2, retain=True, identifiers=[3])
    assert (sent.message.clock_state, released.state, 9 in session.awaiting_pubrel) == (UNDATED, RELEASED, True)
    assert (session.packet_ids.counter, drops(b, "s")) == (40, {"expired": 1})


def test_import_replaces_no_retained_message_and_refuses_reserved_topics():
    core = bare_core()
    port = ImportPort(core).at(START)
    assert port.publish(Message(b"t", b"new", 1, True), None)
    assert port.retain(Message(b"t", b"old", 1, True))
    assert core.retained.get("t").payload == b"new"
    for topic in (b"$SYS/x", b"a/#"):
        assert not port.retain(Message(topic, b"1", 1, True))
        assert not port.publish(Message(topic, b"1", 1, True), None)


def test_packet_id_that_is_imported_twice_stays_with_its_first_message():
    b = started()
    port = b.router.port(ImportPort).at(b.now)
    session = port.create("s", 60, 60, 40)
    for body in (b"1", b"2"):
        port.enqueue(Message(b"t", body, 2, False), [Recipient(session, 2, False, None, 7)])
    port.release(session, 7)
    restart(b, port)
    assert [(got.payload, got.pid == 7) for got in connect(b, "s").drain()] == [(b"1", True), (b"2", False)]


def test_rights_are_those_of_the_user_and_the_client_id():
    port = started(acl=acl_of("%u/%c")).router.port(ImportPort).at(START)
    assert port.rights("plc", "anna", PASSWORD, DEFAULT_REALM).readable == ["anna/plc"]
