"""No change of an uplink loses its backlog or takes over its remote session."""

import tomllib

import pytest

from gateway.common.errors import ForbiddenError, RefusedError
from gateway.manage.operations import uplinks
from tests.unit.gateway.manage.prepared import REMOTE, prepared, session, uplink_table

RUNNING = {"name": "hq", "state": "forwarding", "remote_client_id": "edge-hq", "sparkplug": {"backlog": 4}}
ORPHAN = {"name": "old", "state": "orphaned", "error": "5 wait", "orphaned_messages": 5, "orphaned_history": 0}
QUEUE = session("", queue_messages=1, inflight=2)


def test_backlog_counts_waiting_inflight_and_sparkplug_messages(tmp_path):
    gateway = prepared(tmp_path, uplink_table(), uplinks=[RUNNING], session=QUEUE, remove=None)
    with pytest.raises(RefusedError, match="has 7 queued"):
        uplinks.remove.function(gateway, "hq")
    assert uplinks.remove.function(gateway, "hq", discard=True)["discarded"] == 7
    assert {"client_id": "$uplink/hq"} in gateway.asked["remove"]


def test_messages_that_arrive_during_the_removal_stay(tmp_path):
    gateway = prepared(tmp_path, uplink_table(), session=lambda **_: session("") if gateway.settings.uplink else QUEUE)
    assert uplinks.remove.function(gateway, "hq")["discarded"] == 0
    assert "remove" not in gateway.asked


def test_rename_keeps_the_remote_client_id(tmp_path):
    gateway = prepared(tmp_path, uplink_table(), uplinks=[RUNNING], uplink_rename=None)
    uplinks.rename.function(gateway, "hq", "cloud")
    assert [(row.name, row.client_id) for row in gateway.settings.uplink] == [("cloud", "edge-hq")]
    assert gateway.asked["uplink_rename"] == [{"name": "hq", "to": "cloud"}]


@pytest.mark.parametrize(
    ("rows", "names", "error"),
    [
        ([RUNNING, ORPHAN], ("hq", "old"), "5 wait"),
        ([RUNNING | {"sparkplug": None}], ("hq", "new"), "3 Sparkplug messages"),
        ([ORPHAN | {"orphaned_history": 1}], ("old", "hq"), "cannot be merged"),
        ([ORPHAN], ("old", "hq"), "2 messages were moved, but 5 wait"),
    ],
)
def test_rename_that_would_leave_messages_behind_deletes_nothing(tmp_path, rows, names, error):
    moved = {"done": True, "error": None, "messages": 2}
    gateway = prepared(tmp_path, uplink_table(), uplinks=rows, session=QUEUE, uplink_move=None, queue_edit=moved)
    with pytest.raises(RefusedError, match=error):
        uplinks.rename.function(gateway, *names)
    assert "remove" not in gateway.asked


def test_trial_has_its_own_client_id_and_publishes_only_for_an_admin(tmp_path, monkeypatch):
    monkeypatch.setattr(uplinks, "_trial", lambda row, number, client_id, *_: client_id)
    gateway = prepared(tmp_path, uplink_table(), REMOTE._replace(role="operator"), uplinks=[RUNNING])
    assert uplinks.test.function(gateway, "hq")[0].startswith("edge-hq-test-")
    with pytest.raises(ForbiddenError):
        uplinks.test.function(gateway, "hq", ["a"])


def test_change_keeps_a_masked_password_and_can_reset_a_key(tmp_path):
    gateway = prepared(tmp_path, uplink_table('user = "u"\npassword = "secret"\nclient_id = "c"'))
    uplinks.set_.function(gateway, "hq", uplink={"password": "***", "client_id": None})
    assert [(row.password, row.client_id) for row in gateway.settings.uplink] == [("secret", "")]


@pytest.mark.parametrize(("catch_up", "warns"), [("full_speed", True), ("paced", False)])
def test_full_speed_names_the_central_setting_that_makes_it_safe(tmp_path, catch_up, warns):
    gateway = prepared(tmp_path, uplink_table())
    uplinks.set_.function(gateway, "hq", uplink={"catch_up": catch_up})
    assert any("max_queued_messages" in line for line in gateway.warnings) == warns


def test_orphaned_backlog_is_removed_only_on_request(tmp_path):
    gateway = prepared(tmp_path, uplinks=[ORPHAN], remove=None)
    with pytest.raises(RefusedError, match="5 wait"):
        uplinks.remove.function(gateway, "old")
    assert "remove" not in gateway.asked
    assert uplinks.remove.function(gateway, "old", discard=True)["discarded"] == 5
    assert {"client_id": "$uplink/old"} in gateway.asked["remove"]


def test_queue_stays_if_the_broker_cannot_apply_the_removal(tmp_path):
    gateway = prepared(tmp_path, uplink_table(), session=QUEUE, reload=RefusedError("why"))
    with pytest.raises(RefusedError, match="could not apply"):
        uplinks.remove.function(gateway, "hq", discard=True)
    assert "remove" not in gateway.asked


@pytest.mark.parametrize("reload", [[], RefusedError("why")])
def test_uplink_that_the_broker_does_not_run_has_failed(tmp_path, reload):
    gateway = prepared(tmp_path, uplinks=[ORPHAN | {"name": "hq"}], reload=reload)
    assert uplinks.add.function(gateway, tomllib.loads(uplink_table())["uplink"][0])["has_failed"]


def test_change_to_values_sends_sparkplug_decoded(tmp_path):
    gateway = prepared(tmp_path, uplink_table().replace('"a"', '"spBv1.0/#"'))
    uplinks.set_.function(gateway, "hq", uplink={"values": True})
    assert gateway.settings.decoded_enabled and "uns/#" in gateway.settings_file.read_text()


@pytest.mark.parametrize(("keys", "retains"), [({}, False), ({"retain": True}, True), ({"preset": "emqx"}, True)])
def test_a_new_uplink_to_aws_does_not_retain(tmp_path, keys, retains):
    gateway = prepared(tmp_path, "", uplinks=[])
    rules = [{"direction": "out", "filter": "a/#"}]
    uplinks.add.function(gateway, {"name": "a", "addresses": ["mqtt://h"], "rules": rules, "preset": "aws-iot"} | keys)
    assert gateway.settings.uplink[0].retain is retains
