import stat
from pathlib import Path

import pytest

from gateway.common.auth.policy import Access, AccessError, Ban, read_ban, stored_role
from gateway.common.base.acl import READ, WRITE, Rule


@pytest.fixture
def access(tmp_path: Path) -> Access:
    return Access(tmp_path / "data" / "access.toml")


def test_role_and_rule_changes_are_saved_to_the_file(access: Access) -> None:
    with access.change():
        access.roles['anna "b" ünï'] = "device"
        access.rules.append(Rule(True, READ, "a/#", username="anna"))
        access.bans.append(Ban("client_id", "c-*"))
        access.bans.append(Ban("address", "10.0.0.0/24"))
    again = Access(access.path)
    assert (again.roles, again.rules, again.bans) == (access.roles, access.rules, access.bans)
    assert again.damage == []
    assert stat.S_IMODE(access.path.stat().st_mode) == 0o600
    with again.change():
        again.roles.clear()
    access.reload()
    assert access.roles == {}
    assert access.rules == again.rules


def test_missing_file_means_no_rules(access: Access) -> None:
    assert access.acl([]) is None
    assert access.banned("10.0.0.1", "c", "u") is None
    general = access.acl([Rule(True, READ, "a")])
    assert general is not None
    assert general.closed


def test_rules_apply_only_to_their_user_or_client(access: Access) -> None:
    with access.change():
        access.rules.append(Rule(True, READ, "a", username="anna"))
        access.roles["berta"] = "application"
    acl = access.acl([])
    assert acl is not None
    assert not acl.closed
    assert acl.of("carl", "c") is None
    assert acl.of("anna", "c") is not None
    assert acl.of("berta", "c") is not None


@pytest.mark.parametrize(
    ("ban", "host", "client_id", "username", "banned"),
    [
        (Ban("address", "10.0.0.5"), "10.0.0.5", "c", "u", True),
        (Ban("address", "10.0.0.0/24"), "10.0.0.77", "", "", True),
        (Ban("address", "10.0.0.0/24"), "10.0.1.1", "c", "u", False),
        (Ban("address", "10.0.0.0/24"), "::ffff:10.0.0.1", "c", "u", True),
        (Ban("address", "fe80::/10"), "fe80::1%eth0", "c", "u", True),
        (Ban("address", "10.0.0.0/24"), "unix", "c", "u", False),
        (Ban("client_id", "plc-*"), "h", "plc-1", "", True),
        (Ban("client_id", "*"), "h", "", "", False),
        (Ban("username", "an?a"), "h", "c", "anna", True),
        (Ban("username", "*"), "h", "c", "", False),
    ],
)
def test_bans_match_by_address_client_id_or_user_name(
    access: Access, ban: Ban, host: str, client_id: str, username: str, banned: bool
) -> None:
    with access.change():
        access.bans.append(ban)
    assert (access.banned(host, client_id, username) == ban) is banned


@pytest.mark.parametrize(
    ("text", "count"),
    [
        ('rules = [{ allow = "read" }, { allow = "read", topic = "a" }]', 1),
        ('bans = [{ address = "nowhere" }, { client_id = "c" }, { a = "b", c = "d" }, 5]', 3),
        ('rules = "all"\nbans = 5\nroles = []\nrights = 1', 4),
    ],
)
def test_invalid_rows_are_skipped_and_reported(access: Access, text: str, count: int) -> None:
    access.path.parent.mkdir()
    access.path.write_text(text)
    access.reload()
    assert len(access.damage) == count
    assert all(str(access.path) in line and "\n" not in line for line in access.damage)
    assert len(access.rules) + len(access.bans) == (0 if count == 4 else 1)
    with pytest.raises(AccessError, match="fix this first"), access.change():
        pass
    assert access.path.read_text() == text


def test_non_string_role_grants_no_permissions(access: Access) -> None:
    access.path.parent.mkdir()
    access.path.write_text("roles = { anna = 5 }")
    access.reload()
    acl = access.acl([])
    assert acl is not None
    rights = acl.of("anna", "c")
    assert rights is not None
    assert not rights.may_write("a")


@pytest.mark.parametrize("data", [b"rules = [", b"\xff\xfea", bytes(512), b"a = " + b"[" * 5000])
def test_invalid_toml_gives_a_one_line_error_and_changes_nothing(access: Access, data: bytes) -> None:
    with access.change():
        access.roles["anna"] = "device"
    access.path.write_bytes(data)
    with pytest.raises(AccessError) as caught:
        access.reload()
    assert "\n" not in str(caught.value)
    assert access.roles == {"anna": "device"}


def test_file_errors_give_a_one_line_error(tmp_path: Path) -> None:
    (tmp_path / "folder").mkdir()
    with pytest.raises(AccessError, match="cannot be read: Is a directory"):
        Access(tmp_path / "folder")
    (tmp_path / "plain").touch()
    with pytest.raises(AccessError, match=r"cannot be (read|written)"):
        with Access(tmp_path / "plain" / "access.toml").change():
            pass


def test_bans_are_normalized() -> None:
    assert read_ban({"address": "10.0.0.5/24"}) == Ban("address", "10.0.0.0/24")
    assert read_ban({"address": "10.0.0.5/32"}) == Ban("address", "10.0.0.5")
    assert read_ban({"address": "2001:db8::/32"}) == Ban("address", "2001:db8::/32")
    assert read_ban({"address": "FE80::1"}) == Ban("address", "fe80::1")


@pytest.mark.parametrize("row", ['deny = "raed", topic = "a"', 'denny = "read", topic = "a"'])
def test_mistyped_deny_rule_is_an_error(access, row):
    access.path.parent.mkdir()
    access.path.write_text(f"rules = [{{ {row} }}]")
    with pytest.raises(AccessError, match="row 1"):
        access.reload()


def test_an_admin_is_stored_as_an_operator_with_a_marker(tmp_path: Path) -> None:
    access = Access(tmp_path / "access.toml")
    with access.change():
        access.set_role("ann", "admin")
        access.set_role("bob", "operator")
    read = Access(access.path)
    assert (read.roles, read.admins, read.rules) == ({"ann": "operator", "bob": "operator"}, {"ann"}, [])
    assert [read.role_of(user) for user in ("ann", "bob", "eve")] == ["admin", "operator", ""]
    with read.change():
        read.set_role("ann", "operator")
    assert Access(access.path).admins == set()


def test_custom_role_named_admin_grants_no_admin_rights(tmp_path: Path) -> None:
    (tmp_path / "access.toml").write_text('[roles]\nplc = "admin"\n')
    assert Access(tmp_path / "access.toml").admins == set()


def test_a_viewer_only_reads_and_leaves_no_rule_behind(access: Access) -> None:
    assert stored_role("viewer", ["viewer"]) == "viewer"
    with access.change():
        access.set_role("wall", stored_role("viewer", ()))
    assert "deny" in access.path.read_text(), "for an earlier release"
    access.reload()
    rights = access.acl([Rule(True, WRITE, "#")]).of("wall", "c")
    assert (access.role_of("wall"), access.rules, rights.may_read_all("a"), rights.may_write("a")) == (
        "viewer",
        [],
        True,
        False,
    )


def test_a_user_stays_removed_until_it_is_added_again_even_without_a_role(access: Access) -> None:
    with access.change():
        access.removed |= {"ann", "bob", "eve"}
    with access.change():
        access.set_role("ann", "")
        access.roles["eve"] = "device"  # as an earlier release would
    access.reload()
    assert (access.removed, access.rules) == ({"bob"}, [])


def test_an_admin_whose_role_was_edited_is_none(access: Access) -> None:
    with access.change():
        access.set_role("ann", "admin")
    access.path.write_text(access.path.read_text().replace('"operator"', '"device"'))
    assert Access(access.path).role_of("ann") == "device"


def test_an_outside_user_gets_the_denials_of_a_local_namesake_but_not_its_rights(access: Access) -> None:
    access.roles["ann"] = "operator"
    access.rules = [
        Rule(True, WRITE, "own", username="ann"),
        Rule(False, WRITE, "all/secret", username="ann"),
        Rule(True, WRITE, "client", client_id="c"),
    ]
    rights = access.acl_for_others([Rule(True, WRITE, "all/#")]).of("ann", "c")
    assert list(filter(rights.may_write, ["own", "all/secret", "all/a", "client"])) == ["all/a", "client"]


def test_bans_of_names_spare_other_clients(access):
    access.bans = [Ban("client_id", "plc-*"), Ban("username", "eve")]
    assert access.banned("127.0.0.1", "eve", "plc-1") is None


@pytest.mark.parametrize("row", [{"user": "eve"}, {"username": 5}, {"client_id": ""}])
def test_mistyped_ban_is_invalid(row):
    with pytest.raises(ValueError, match=r"^$"):
        read_ban(row)


def test_outside_users_are_bound_by_denials_without_general_rules(access):
    access.rules = [Rule(True, READ, "a", role="line")]
    assert access.acl_for_others([]) is None
    access.rules.append(Rule(False, READ, "b"))
    assert access.acl_for_others([]) is not None
