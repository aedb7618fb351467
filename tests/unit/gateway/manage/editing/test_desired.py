"""The plan that leads from a gateway to a settings file."""

import io
import tomllib

import pytest

from gateway.common.auth.policy import Access
from gateway.common.errors import RefusedError, UsageError
from gateway.manage.editing.desired import SettingsPlan, exported
from gateway.manage.editing.difference_lines import difference_lines
from gateway.manage.operations import acl, desired_state, users
from tests.unit.gateway.manage.prepared import REMOTE, prepared, uplink_table


def plan(gateway, prune=False, **access):
    return SettingsPlan(gateway, {"access": access}, "file", prune)


def test_rules_change_only_if_the_file_has_others_or_prunes(tmp_path):
    gateway = prepared(tmp_path)
    rules = [acl.add.function(gateway, "allow", "read", topic, "bob") for topic in "ab"]
    assert plan(gateway).differences == plan(gateway, rules=rules[::-1]).differences == {}
    assert plan(gateway, rules=[]).rules == []
    gateway.asked.clear()
    plan(gateway, prune=True).write_access()
    assert "access.rules" not in exported(gateway, False)
    assert "reload_users" in gateway.asked


def test_remote_file_must_leave_an_admin_with_a_password(tmp_path):
    gateway = prepared(tmp_path)
    users.add.function(gateway, "ann", role="admin", generate=True)
    users.add.function(gateway, "bob", role="device", generate=True)
    plan(gateway, roles={"ann": "operator"}).check()
    gateway.caller = REMOTE
    plan(gateway, roles={"ann": "operator", "bob": "admin"}).check()
    with pytest.raises(RefusedError, match="no admin"):
        plan(gateway, roles={"ann": "operator", "certified": "admin"}).check()


def test_access_that_a_file_grants_without_naming_it_is_told(tmp_path):
    gateway = prepared(tmp_path)
    users.add.function(gateway, "bob", role="device", generate=True)
    assert not list(plan(gateway).warnings())
    assert "publish and read everything" in next(plan(gateway, roles={"bob": "none"}).warnings())
    users.remove.function(gateway, "bob")
    assert "accepted again" in next(plan(gateway, roles={"bob": "device"}).warnings())


def test_differences_have_a_minus_for_the_gateway_and_only_the_changed_rows():
    sides = {"a": ("1", "2"), "b": ("3", None), "c": ('"***"', '"***"'), "d": ("[{x=1},{x=2}]", "[{x=2},{x=true}]")}
    lines = difference_lines({name: {"gateway": old, "file": new} for name, (old, new) in sides.items()})
    assert list(lines) == [
        "- a = 1",
        "+ a = 2",
        "- b = 3",
        "~ c: a secret differs",
        "- d: { x = 1 }",
        "+ d: { x = true }",
    ]


def test_exported_access_leads_another_gateway_to_the_same_state(tmp_path):
    (tmp_path / "other").mkdir()
    first, second = prepared(tmp_path), prepared(tmp_path / "other")
    acl.add.function(first, "allow", "read", "a", role="line")
    for name, role in (("a.b", "line"), ("ann", "admin"), ("vic", "viewer")):
        users.set_role.function(first, name, role)
    access = tomllib.loads(exported(first, False))["access"]
    plan(second, **access).write_access()
    assert second.settings.access_file.read_text() == first.settings.access_file.read_text()
    assert plan(second, **access).differences == {}


def test_custom_role_named_admin_never_becomes_that_of_a_gateways_admin(tmp_path):
    gateway = prepared(tmp_path, 'acl = [{allow = "read", topic = "a", role = "admin"}]')
    users.set_role.function(gateway, "bob", "admin")
    access = Access(gateway.settings.access_file)
    assert (access.roles, access.admins) == ({"bob": "admin"}, set())
    assert "access.roles" not in exported(gateway, False)
    with pytest.raises(UsageError, match="define a role named admin"):
        plan(gateway, roles={"eve": "admin"})


def test_pruning_spares_management_and_secret_files(tmp_path):
    gateway = prepared(tmp_path, 'http.listen = []\napplication_log.nats.creds = "c"\nmqtt.max_inflight = 3')
    assert plan(gateway, prune=True).settings == {"mqtt.max_inflight": None}


def test_mask_without_a_stored_secret_is_refused(tmp_path):
    wanted = tomllib.loads(uplink_table('user = "u"\npassword = "***"'))
    with pytest.raises(RefusedError, match=r"uplink\.hq\.password"):
        SettingsPlan(prepared(tmp_path), wanted, "file", False).check()


@pytest.mark.parametrize("key", ["ca", "password_file"])
def test_check_refuses_a_file_that_the_gateway_lacks(tmp_path, key):
    text = f"""[[uplink]]
name = "hq"
addresses = ["mqtts://hq.example"]
user = "line"
{key} = "{tmp_path}/absent"
rules = [{{ direction = "out", filter = "#" }}]
"""
    with pytest.raises(RefusedError, match=f"hq.{key}: .*absent does not exist"):
        desired_state.apply.function(prepared(tmp_path), io.BytesIO(text.encode()), dry_run=True)
