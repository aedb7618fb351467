"""The commands that select and change sessions."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from gateway.broker.features.source_port import SourcePort
from gateway.broker.net.control import CommandError
from gateway.broker.server.session_commands import abandoned, by_role, edit_progress, reassign, start_edit
from tests.unit.gateway.broker.net.stepped_loop import Loop


def session(client_id, queued=0, user=""):
    return Mock(client_id=client_id, user=user, backlog_length=lambda: queued, subscriptions=[], connection=None)


@pytest.mark.parametrize(
    ("flags", "removed"), [({}, ["a1"]), ({"force": True}, ["a1", "a2"]), ({"force": True, "dry_run": True}, [])]
)
def test_abandoned_queue_with_messages_needs_force(flags, removed):
    context = Mock()
    router = context.turn.router
    router.all_sessions.return_value = [session("a1"), session("a2", 4), session("a3"), session("b")]
    router.port(SourcePort).is_abandoned = lambda one, offline_ms, now: one.client_id != "a3" and offline_ms == 9
    rows = list(abandoned(context, {"client_id": "a*", "older_than_ms": 9, **flags}))
    assert rows == [{"client_id": "a1", "queued": 0}, {"client_id": "a2", "queued": 4}]
    assert [one.args[0] for one in router.remove_session.mock_calls] == removed


def test_collectors_and_services_without_subscriptions_are_no_senders():
    context = Mock()
    context.turn.router.refused_logins.return_value = []
    context.turn.router.all_sessions.return_value = [
        session("a", user="db"),
        session("id"),
        session("$own"),
        session("plc"),
    ]
    senders = by_role(context, [SimpleNamespace(name="db", client_id="id")])["senders"]
    assert list(senders) == [{"client_id": "plc", "user": None, "connected": False, "peer": None}]


@pytest.mark.parametrize(
    ("cmd", "positions"),
    [("queue_drop", None), ("queue_drop", [1, 0]), ("queue_requeue", [True]), ("queue_requeue", [2**62])],
)
def test_edit_needs_valid_positions(cmd, positions):
    with pytest.raises(CommandError, match="needs positions"):
        start_edit(Mock(), {"cmd": cmd, "client_id": "a", "positions": positions})


def test_progress_belongs_to_one_queue():
    context = Mock()
    context.turn.router.queue_editor.edit = Mock(
        session=session("a"), is_done=lambda: False, count=3, expired=2, error=""
    )
    assert edit_progress(context, {"client_id": "a"}) == {"done": False, "messages": 3, "expired": 2, "error": None}
    with pytest.raises(CommandError, match="not being changed"):
        edit_progress(context, {"client_id": "b"})


@pytest.mark.parametrize(
    ("command", "given", "reason"),
    [
        (abandoned, {"older_than_ms": -1}, "whole number"),
        (abandoned, {}, "whole number"),
        (reassign, {}, "needs a user"),
        (reassign, {"user": "a\n"}, "needs a user"),
        (reassign, {"user": "ü" * 32_768}, "needs a user"),
        (reassign, {"user": "ann"}, "no session"),
        (start_edit, {"cmd": "queue_drop", "positions": [1]}, "no session"),
        (edit_progress, {}, "not being changed"),
    ],
)
def test_impossible_request_is_refused_with_its_reason(command, given, reason):
    with pytest.raises(CommandError, match=reason):
        command(SimpleNamespace(turn=Loop().turn), {"client_id": "plc", **given})
