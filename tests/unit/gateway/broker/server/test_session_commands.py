"""The commands that select and change sessions, as a whole broker on a virtual clock answers them."""

import time

import pytest

from gateway.broker.net.control import CommandError
from gateway.broker_access.control_client import RefusedError
from tests.support.aged.virtual_gateway import VirtualGateway

SETTINGS = """
[[collector]]
name = "db"
client_id = "db-1"
topics = ["line/#"]
"""


@pytest.fixture
def gateway(tmp_path):
    (tmp_path / "forebay.toml").write_text(f'data_dir = "{tmp_path / "data"}"\n{SETTINGS}')
    with VirtualGateway(tmp_path) as gateway:
        yield gateway


def leave_queue(gateway, client_id, messages=0):
    """Leave an offline session with so many queued messages."""
    receiver = gateway.wire(client_id, clean=False)
    receiver.subscribe(f"for/{client_id}", qos=1)
    receiver.disconnect()
    time.sleep(0.1)
    sender = gateway.wire("sender")
    for _ in range(messages):
        sender.publish_done(f"for/{client_id}", b"1")
    sender.disconnect()
    time.sleep(0.1)


def refusal(gateway, cmd, **arguments):
    with pytest.raises(RefusedError) as refused:
        gateway.ask(cmd, **arguments)
    return str(refused.value)


@pytest.mark.parametrize(
    ("flags", "removed"), [({}, {"a1"}), ({"force": True}, {"a1", "a2"}), ({"force": True, "dry_run": True}, set())]
)
def test_abandoned_queue_with_messages_needs_force(gateway, flags, removed):
    leave_queue(gateway, "a1")
    leave_queue(gateway, "a2", messages=4)
    leave_queue(gateway, "b")
    time.sleep(2)
    leave_queue(gateway, "a3")
    rows = gateway.ask("abandoned", client_id="a*", older_than_ms=2000, **flags)
    assert rows == [{"client_id": "a1", "queued": 0}, {"client_id": "a2", "queued": 4}]
    assert {"a1", "a2", "a3", "b"} - {row["client_id"] for row in gateway.ask("sessions")} == removed


def test_collectors_and_services_without_subscriptions_are_no_senders(gateway):
    gateway.wire("by-user", user="db")
    gateway.wire("db-1", user="other")
    gateway.wire("$own")
    gateway.wire("viewer").subscribe("line/#")
    gateway.wire("plc")
    found = gateway.ask("sessions_by_role")
    assert found["senders"] == [{"client_id": "plc", "user": "plc", "connected": True, "peer": "management API"}]
    assert {row["client_id"] for row in found["receivers"]} == {"by-user", "db-1", "$own", "viewer"}


def test_offline_sender_has_no_peer(gateway):
    gateway.wire("plc", clean=False).disconnect()
    time.sleep(0.1)
    gateway.ask("reassign", client_id="plc", user="")
    senders = gateway.ask("sessions_by_role")["senders"]
    assert senders == [{"client_id": "plc", "user": None, "connected": False, "peer": None}]


def test_edit_needs_valid_positions(gateway):
    leave_queue(gateway, "a", messages=1)
    for cmd, positions in (
        ("queue_drop", None),
        ("queue_drop", [1, 0]),
        ("queue_requeue", [True]),
        ("queue_requeue", [2**62]),
    ):
        assert "needs positions" in refusal(gateway, cmd, client_id="a", positions=positions)
    assert gateway.ask("session", client_id="a")["queue_messages"] == 1


def test_progress_belongs_to_one_queue(gateway):
    leave_queue(gateway, "a", messages=4)
    leave_queue(gateway, "b")
    started = gateway.ask("queue_drop", client_id="a", positions=[1, 2, 4])
    assert started == {"done": False, "messages": 0, "expired": 0, "error": None}
    time.sleep(1)
    assert gateway.ask("queue_edit", client_id="a") == {"done": True, "messages": 3, "expired": 0, "error": None}
    assert gateway.ask("session", client_id="a")["queue_messages"] == 1
    assert "not being changed" in refusal(gateway, "queue_edit", client_id="b")


def test_impossible_request_is_refused_with_its_reason(gateway):
    for cmd, given, reason in (
        ("abandoned", {"older_than_ms": -1}, "whole number"),
        ("abandoned", {}, "whole number"),
        ("reassign", {}, "needs a user"),
        ("reassign", {"user": "a\n"}, "needs a user"),
        ("reassign", {"user": "ann"}, "no session"),
        ("queue_drop", {"positions": [1]}, "no session"),
        ("queue_edit", {}, "not being changed"),
    ):
        assert reason in refusal(gateway, cmd, client_id="plc", **given)


def test_user_name_must_fit_into_a_connect_packet(gateway):
    request = {"cmd": "reassign", "client_id": "plc", "user": "ü" * 32_768}
    with pytest.raises(CommandError, match="needs a user"):
        gateway.broker._commands.answer(request, None)  # the control socket takes no request of this length
