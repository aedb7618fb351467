"""Changes of users and their rights."""

import pytest

from gateway.common.auth.passwords import Passwords
from gateway.common.errors import RefusedError, UsageError
from gateway.manage.operations import acl, users
from tests.unit.gateway.manage.prepared import REMOTE, prepared, session


def test_each_change_of_access_is_applied_at_once(tmp_path):
    gateway = prepared(tmp_path)
    for operation, *arguments in [
        (users.add, "bob", "", None, True),
        (users.set_role, "bob", "device"),
        (users.ban, "bob"),
        (users.unban, "bob"),
        (users.remove, "bob"),
        (acl.add, "deny", "read", "a"),
        (acl.remove, 1),
    ]:
        operation.function(gateway, *arguments)
        assert gateway.asked.pop("reload_users", None), operation.name


def test_user_with_only_a_password_or_only_a_role_is_not_new(tmp_path):
    gateway = prepared(tmp_path)
    users.add.function(gateway, "plain", role="none", generate=True)
    users.set_role.function(gateway, "certified", "operator")
    with pytest.raises(UsageError, match="at least 8"):
        users.set_.function(gateway, "certified", "7 chars")
    for name in ("plain", "certified"):
        with pytest.raises(UsageError, match="exists already"):
            users.add.function(gateway, name, generate=True, new=True)
        users.add.function(gateway, name, generate=True)
    assert {row["user"]: row["role"] for row in users.list_.function(gateway)} == {
        "plain": None,
        "certified": "operator",
    }


def test_admin_without_a_password_does_not_replace_the_last_one(tmp_path):
    gateway = prepared(tmp_path, caller=REMOTE)
    users.add.function(gateway, "ann", role="admin", generate=True)
    users.set_role.function(gateway, "certified", "admin")
    with pytest.raises(RefusedError, match="only admin"):
        users.remove.function(gateway, "ann")
    with pytest.raises(RefusedError, match="only admin"):
        users.set_role.function(gateway, "ann", "operator")


def test_removed_certificate_user_is_shut_out_and_its_queues_are_named(tmp_path):
    gateway = prepared(
        tmp_path, sessions=[session("a", user="bob"), session("b"), session("c", user="bob", persistent=False)]
    )
    users.set_role.function(gateway, "bob", "device")
    assert users.remove.function(gateway, "bob")["sessions"] == ["a"]
    assert acl.check.function(gateway, "write", "a", "bob") == {"allowed": False, "why": "the user was removed"}


def test_unban_lifts_a_manual_and_a_flapping_ban_together(tmp_path):
    gateway = prepared(tmp_path, bans={"flapping": [{"client_id": "c"}]}, unban=None)
    for _ in range(2):
        users.ban.function(gateway, client_id="c")
    users.unban.function(gateway, client_id="c")
    assert (users.bans.function(gateway)["bans"], gateway.asked["unban"]) == ([], [{"client_id": "c"}])


def test_change_creates_no_user(tmp_path):
    with pytest.raises(UsageError, match="no such user"):
        users.set_.function(prepared(tmp_path), "typo", generate=True)


@pytest.mark.parametrize("role", ["viewer", "admin", "none"])
def test_adding_a_name_that_exists_never_changes_its_role(tmp_path, role):
    gateway = prepared(tmp_path)
    users.add.function(gateway, "saw", "first password")
    with pytest.raises(UsageError, match=f"forebay user role saw {role}"):
        users.add.function(gateway, "saw", "second password", role)
    assert Passwords(gateway.settings.passwords).verify("saw", b"first password")
    assert users.add.function(gateway, "saw", "second password", "device")["role"] == "device"


def test_a_new_login_gets_no_role_that_would_widen_its_rules(tmp_path):
    gateway = prepared(tmp_path)
    acl.add.function(gateway, "allow", "write", "line/4/#", user="press")
    assert users.add.function(gateway, "press", generate=True)["role"] is None
    assert not acl.check.function(gateway, "write", "line/5", "press")["allowed"]


@pytest.mark.parametrize("role", ["operator", "admin"])
def test_only_a_long_password_lets_a_user_become_a_manager(tmp_path, role):
    gateway = prepared(tmp_path)
    users.add.function(gateway, "anna", "a", "viewer")
    with pytest.raises(UsageError, match="at least 8"):
        users.set_role.function(gateway, "anna", role)
    with pytest.raises(UsageError, match="at least 8"):
        users.set_.function(gateway, "anna", role=role)
    users.add.function(gateway, "anna", "12345678")
    assert users.set_role.function(gateway, "anna", role)["role"] == role
