"""The core's records of outbound connections."""

from gateway.broker.core.model.backlog import Delivery
from gateway.broker.core.model.broker_state import DeadLetter
from gateway.broker.core.model.message import Message
from gateway.broker.core.model.session import Session
from gateway.broker.features.uplink.state import ADDRESSES_MAX, OPEN_IDS_MAX, RemoteSessions, Uplinks
from gateway.common.base.uplink_config import BEAT, Login
from tests.unit.gateway.broker.core.known_state import with_fields


def test_refusals_are_counted_by_session_and_reason() -> None:
    links = Uplinks()
    one, other = Session(1, "$uplink/one"), Session(2, "$uplink/other")
    for s, code in ((one, 0x87), (one, 0x87), (one, 0x97), (other, 0x99)):
        links.count(s, code)
    assert links.refused == {"$uplink/one": {0x87: 2, 0x97: 1}, "$uplink/other": {0x99: 1}}


def test_heartbeat_echoed_by_the_remote_broker_creates_an_event() -> None:
    links = Uplinks()
    links.heartbeat_returned(Login("one", "there:1883", "id"), b"7")
    (event,) = links.events
    assert (event.kind, event.uplink, event.data) == (BEAT, "one", b"7")


def test_new_dead_letter_has_no_message_copy_yet() -> None:
    d = Delivery(Message(b"t", b"", 1, False), 1, False, None, None)
    assert DeadLetter(Session(1, "s"), d, "refused", "0x87").copy is None


def test_remote_session_continues_only_at_the_same_undoubted_address():
    sessions = with_fields(RemoteSessions(), last_address="a")
    assert (sessions.continues("a"), sessions.continues("b")) == (True, False)
    assert not with_fields(RemoteSessions(), last_address="a", doubted=True).continues("a")
    sessions.mark_ambiguous("a")
    assert not sessions.continues("a")


def test_latest_addresses_keep_their_latest_open_ids():
    sessions = RemoteSessions()
    sessions.leave_open("used", list(range(OPEN_IDS_MAX)))
    sessions.mark_ambiguous("unused")
    sessions.leave_open("used", [5, OPEN_IDS_MAX])
    for number in range(ADDRESSES_MAX - 1):
        sessions.leave_open(str(number), [])
    assert (sessions.open_ids["used"], sessions.ambiguous) == (list(range(1, OPEN_IDS_MAX + 1)), [])
