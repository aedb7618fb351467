"""What an import of mosquitto.db passes to the core, which is a mock."""

from types import SimpleNamespace
from unittest.mock import ANY, Mock, call

import pytest

from gateway.broker.core.router import Router
from gateway.broker.features.builtin import FEATURES
from gateway.broker.features.import_port import ImportPort
from gateway.broker.imports import mosquitto_state
from gateway.broker.imports.mosquitto_db import Database, MosquittoMessage, QueuedDelivery, Session
from gateway.broker.imports.mosquitto_state import StateCopy
from gateway.broker.imports.table import ImportFileError
from gateway.broker.server.realms import UserFiles
from gateway.common.base.acl import DEFAULT_REALM, READ, Rule
from gateway.common.base.identity import PASSWORD, UNVERIFIED
from gateway.common.base.limits import NEVER, Limits
from gateway.common.settings.realm_kinds import RealmRow
from gateway.common.settings.table import Settings, SettingsOrigins, load
from gateway.manage.imports import mosquitto
from gateway.mqtt.packets import Filter
from tests.support.mqtt.mosquitto_files import hashed

NOW, UTC_S = 7000, 1_800_000_000


def stored(topic=b"t", expires=0, payload=b"v"):
    return MosquittoMessage(topic, memoryview(payload), 1, False, b"", expires)


def queued(number, qos=1, packet_id=0):
    return QueuedDelivery(number, qos, False, None, packet_id)


def copied(sessions, messages=(), retained=(), **answers):
    """Return the copy and the core's port, whose sessions are their names."""
    port, limits = Mock(pending_bytes=lambda: 0, **answers), Limits()
    port.create.side_effect, limits.session_expiry_s = lambda name, *_: name, 999
    database = Database(True, dict(enumerate(messages)), sessions, list(retained))
    copy = StateCopy(
        database,
        port,
        SimpleNamespace(uplink=[SimpleNamespace(name="up", client_id="edge")]),
        limits,
        NOW,
        UTC_S,
        port.commit,
    )
    copy.run()
    return copy, port


@pytest.mark.parametrize(
    ("name", "expiry_s", "expires", "created"),
    [
        ("a", 60, UTC_S + 20, ("a", 60, 20)),
        ("a", 60, 0, ("a", 60, 60)),
        ("a", 0, 1, ("a", 999, 999)),
        ("a", NEVER, 0, ("a", 999, 999)),
        ("local.edge", 60, 1, ("$uplink/up", NEVER, NEVER)),
    ],
)
def test_session_keeps_the_rest_of_its_lifetime_and_its_packet_ids(name, expiry_s, expires, created):
    _, port = copied(
        {
            name: Session(
                expiry_s=expiry_s, expires=expires, last_packet_id=5, released=[4], subscriptions=[(Filter("t", 1), 8)]
            )
        }
    )
    port.create.assert_called_once_with(*created, 5)
    port.release.assert_called_once_with(created[0], 4)
    assert port.subscribe.call_args_list == ([call("a", ANY, 8)] if name == "a" else [])


def test_queues_keep_their_order_and_share_a_message_at_its_highest_qos():
    sessions = {"a": Session(queue=[queued(0), queued(2), queued(1)]), "b": Session(queue=[queued(0, 2, 9)])}
    _, port = copied(sessions, [stored(b"0", UTC_S + 3), stored(b"1"), stored(b"2")])
    sent = [
        (message.topic, message.qos, message.retain, message.expires_at, recipients)
        for (message, recipients), _ in port.enqueue.call_args_list
    ]
    a, b = ("a", 1, False, None, 0), ("b", 2, False, None, 9)
    assert sent == [(b"0", 2, False, NOW + 3000, [a, b]), (b"2", 1, False, 0, [a]), (b"1", 1, False, 0, [a])]


def test_everything_that_is_left_out_is_counted():
    sessions = {
        "a": Session(queue=[queued(0), queued(1)]),
        "b": Session(queue=[queued(0, 2, 9)]),
        "old": Session(expiry_s=60, expires=UTC_S, queue=[queued(2)] * 3),
    }
    messages = [stored(expires=UTC_S), stored(b"spBv1.0/g/NCMD/n"), stored(), stored(payload=b"")]
    copy, port = copied(sessions, messages, [0, 2, 3], retain=lambda _: False)
    assert copy.skipped == {
        "expired sessions": 1,
        "queued messages of expired sessions": 3,
        "expired queued messages": 2,
        "queued messages with Sparkplug commands of unknown age": 1,
        "expired retained messages": 1,
        "retained messages that are reserved or over a limit": 1,
    }
    assert (port.enqueue.call_count, port.drop.call_count, port.release.call_args_list) == (0, 3, [call("b", 9)])


def test_unreleased_message_is_published_after_the_last_commit_and_not_retained():
    _, port = copied({"a": Session(received={9: 0})}, [stored()])
    assert port.method_calls[0] == call.remove("a")
    assert port.method_calls[-3:] == [call.commit(), call.await_release("a", 9), call.publish(ANY, "a")]
    message = port.publish.call_args.args[0]
    assert (message.qos, message.retain) == (2, False)


def test_refused_subscription_and_unknown_bridge_are_warned_of():
    session = Session(queue=[queued(0)], subscriptions=[(Filter("t", 1), 0)])
    copy, _ = copied({"local.other": session, "local.empty": Session()}, [stored()], subscribe=lambda *_: False)
    subscription, bridge = copy.warnings
    assert "subscription to t" in subscription and "no uplink" in bridge


def test_reserved_client_id_stops_the_import():
    with pytest.raises(ImportFileError, match="reserved"):
        copied({"$uplink/up": Session()})


@pytest.mark.parametrize(
    ("user", "listener", "proof", "is_default"),
    [
        ("ann", 1, PASSWORD, True),
        ("ann", 2, UNVERIFIED, False),
        ("ann", 0, PASSWORD, True),
        ("bob", 0, UNVERIFIED, False),
        ("", 0, UNVERIFIED, False),
    ],
)
def test_session_belongs_to_the_realm_where_its_user_could_have_logged_in(
    tmp_path, monkeypatch, user, listener, proof, is_default
):
    (tmp_path / "users").write_text(f"ann:{hashed('x')}")
    text = "per_listener_settings true\nlistener 1 ::1\npassword_file users\nlistener 2 ::1\nallow_anonymous true"
    settings, port = (
        load(SettingsOrigins(options=tuple(mosquitto.convert(text, tmp_path).values().items())), {}),
        Mock(),
    )
    users = SimpleNamespace(proof_for=lambda name: PASSWORD if name == "ann" else UNVERIFIED)
    monkeypatch.setattr(mosquitto_state, "users_of", lambda *_: users)
    StateCopy(Database(sessions={"a": Session(user, listener)}), port, settings, Limits(), NOW, UTC_S, Mock()).run()
    port.set_owner.assert_called_once_with(ANY, user, proof, DEFAULT_REALM if is_default else settings.realm[0].id)


@pytest.mark.parametrize(("topic", "is_strict"), [(b"line/a", True), (b"other", False)])
def test_session_of_an_unknown_listener_gets_the_strictest_acl_that_explains_its_queue(tmp_path, topic, is_strict):
    row = RealmRow(name="line", listeners=[("localhost", 1)], acl=[Rule(True, READ, "line/#")])
    settings, limits = Settings(data_dir=tmp_path, realm=[row]), Limits()
    UserFiles(settings, Mock()).fill(limits, settings)
    router = Router(limits, None, NOW, 1, FEATURES)
    database = Database(True, {0: stored(topic)}, {"a": Session(user="", queue=[queued(0)])}, [])
    copy = StateCopy(database, router.port(ImportPort).at(NOW), settings, limits, NOW, UTC_S, lambda: None)
    copy.run()
    assert (router.core.sessions["a"].realm, len(copy.warnings)) == ((row.id, 1) if is_strict else (DEFAULT_REALM, 0))
