"""A change of a collector keeps its queue, its rights and its other settings."""

import tomllib

import pytest

from gateway.common.auth.passwords import AuthError
from gateway.common.auth.policy import Access
from gateway.common.errors import RefusedError, UsageError
from gateway.manage.editing import settings_edit
from gateway.manage.editing.row_editor import Edit
from gateway.manage.operations import acl, collectors, users
from tests.unit.gateway.manage.prepared import prepared, session

MES = '[[collector]]\nname = "mes"\nclient_id = "old"\nproduct = "telegraf"\ntopics = ["a/#"]\n'


@pytest.fixture
def unsaved(monkeypatch):
    """A change returns the tables that it would save."""

    def save(edit, prepare=lambda: None):
        prepare()
        return tomllib.loads(edit.text)

    monkeypatch.setattr(Edit, "save", save)


@pytest.mark.parametrize(
    ("client_id", "other", "error"),
    [
        ("new", session("new", user="mes", queue_messages=1), "queue of its own"),
        ("new", session("new", user="bob", persistent=False), "another user"),
        ("new*", session("new1"), "another user"),
    ],
)
def test_client_id_of_another_queue_is_refused(tmp_path, client_id, other, error):
    with pytest.raises(RefusedError, match=error):
        collectors.set_.function(prepared(tmp_path, MES, sessions=[other]), "mes", client_id=client_id)


def test_pattern_may_match_sessions_that_it_would_not_take_over(tmp_path, unsaved):
    sessions = [
        session("old", user="mes", queue_messages=1),
        session("empty", user="mes"),
        session("bob", user="bob"),
        session("clean", persistent=False),
        session("$uplink/hq"),
    ]
    saved = collectors.set_.function(prepared(tmp_path, MES, sessions=sessions), "mes", client_id="*")
    assert saved["collector"][0]["client_id"] == "*"


def test_stopped_gateway_changes_the_client_id_only_of_a_collector_known_by_login(tmp_path, unsaved):
    with pytest.raises(RefusedError, match="start the gateway"):
        collectors.set_.function(prepared(tmp_path, MES + "by_login = false"), "mes", client_id="new")
    assert collectors.set_.function(prepared(tmp_path, MES), "mes", client_id="new")


@pytest.mark.parametrize("key", ["client_id", "failover_client_id"])
@pytest.mark.parametrize("taken", ["main", "spare", "$own"])
def test_neither_client_id_may_be_one_that_is_in_use(tmp_path, key, taken):
    gateway = prepared(tmp_path, MES + '[[collector]]\nname = "main"\nfailover_client_id = "spare"\ntopics = ["b"]')
    with pytest.raises(UsageError, match="client id"):
        collectors.set_.function(gateway, "mes", **{key: taken})
    with pytest.raises(UsageError, match="client id"):
        collectors.add.function(gateway, "other", "new", ["a"], **{key: taken})


@pytest.mark.parametrize(
    ("before", "change", "after"),
    [
        ('timestamp = "payload"', {"timestamp_field": "at"}, {"timestamp": "payload", "timestamp_field": "at"}),
        ('timestamp = "payload"', {"timestamp": "off"}, {"timestamp": None, "values": False}),
        ('timestamp = "payload"', {"values": True}, {"timestamp": None, "values": True, "exact_times": True}),
        ("", {"values": True, "exact_times": False}, {"exact_times": False}),
        ("values = true", {"value_options": {"decimal_comma": True}}, {"exact_times": None}),
        ("values = true", {"values": False, "timestamp": "payload"}, {"values": False, "timestamp": "payload"}),
    ],
)
def test_change_of_the_form_replaces_only_what_it_must(tmp_path, unsaved, before, change, after):
    (row,) = collectors.set_.function(prepared(tmp_path, MES + before), "mes", **change)["collector"]
    assert {key: row.get(key) for key in after} == after


def test_limits_of_a_handwritten_collector_get_a_row(tmp_path, unsaved):
    saved = collectors.set_.function(prepared(tmp_path, MES), "mes", max_inflight=0, drain_rate=0)
    assert saved["client_type"] == [{"username": "mes", "type": "application", "drain_rate": 0}]


def test_new_topics_give_no_first_rule_to_an_unrestricted_collector(tmp_path, unsaved):
    gateway = prepared(tmp_path, MES)
    collectors.set_.function(gateway, "mes", ["b/#"])
    assert not Access(gateway.settings.access_file).rules
    assert "still gets a/# until" in gateway.warnings[-1]


def test_failed_addition_leaves_neither_a_login_nor_rights(tmp_path, monkeypatch):
    monkeypatch.setattr(settings_edit, "_refused_before", lambda *_: False)
    gateway = prepared(tmp_path, reload=RefusedError("full"))
    with pytest.raises(RefusedError, match="full"):
        collectors.add.function(gateway, "ignition", "scada", ["spBv1.0/#"])
    assert users.list_.function(gateway) == Access(gateway.settings.access_file).rules == []
    assert not acl.check.function(gateway, "read", "a", "scada")["allowed"]


def test_second_host_comes_and_goes_without_touching_the_primary_one(tmp_path):
    gateway = prepared(tmp_path, 'primary_host.id = "first"')
    collectors.add.function(gateway, "ignition", "second", ["spBv1.0/#"], max_inflight=7, drain_rate=9)
    assert "second gets no outage data, because the primary host is first" in gateway.warnings
    shown = collectors.show.function(gateway, "second")
    assert (shown["max_inflight"], shown["drain_rate"]) == (7, 9)
    collectors.remove.function(gateway, "second")
    assert gateway.settings.primary_host_id == "first"
    assert "reload_users" in gateway.asked


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ({"name": "mes"}, "already exists"),
        ({"product": "x"}, "expected one of"),
        ({"topics": []}, "topic filter"),
        ({"host_id": "h"}, "Sparkplug topic"),
        ({"host_id": "a/b"}, "without"),
        ({"value_options": {"x": 1}}, "value_options"),
    ],
)
def test_impossible_declaration_is_refused(tmp_path, change, reason):
    with pytest.raises(UsageError, match=reason):
        collectors.add.function(
            prepared(tmp_path, MES), **{"product": "other", "name": "new", "topics": ["a"]} | change
        )


def test_collector_cannot_take_the_name_of_an_admin_without_a_password(tmp_path):
    users.set_role.function(gateway := prepared(tmp_path), "ann", "admin")
    with pytest.raises(AuthError, match="already exists"):
        collectors.add.function(gateway, "other", "ann", ["a"])


def test_second_collector_is_shown_with_its_own_limits_and_factry_is_known_by_its_login(tmp_path):
    gateway = prepared(tmp_path, MES + '[[client_type]]\nusername = "mes"\ntype = "application"')
    collectors.add.function(gateway, "factry", "new", ["a"], max_inflight=7, drain_rate=9)
    shown = collectors.show.function(gateway, "new")
    assert [shown[key] for key in ("name", "max_inflight", "drain_rate", "by_login")] == ["new", 7, 9, True]


def test_primary_host_keeps_its_sparkplug_topics_beside_values_and_can_have_a_stand_in(tmp_path):
    gateway = prepared(tmp_path)
    added = collectors.add.function(gateway, "ignition", "scada", ["spBv1.0/#", "a"], stand_in=True, values=True)
    assert added["changed"] == {"primary_host.id": "scada", "primary_host.stand_in": True}
    collectors.set_.function(gateway, "scada", ["spBv1.0/#", "b"])
    (rule,) = gateway.settings.collector
    assert (rule.topics, rule.form().sparkplug) == (("spBv1.0/#", "b"), False)
