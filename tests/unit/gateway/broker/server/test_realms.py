"""A realm's users get none of the rights of the gateway's own."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from gateway.broker.server import realms
from gateway.broker.server.realms import UserFiles
from gateway.common.auth.policy import AccessError
from gateway.common.base.acl import DEVICE, READ, Rule
from gateway.common.base.limits import Limits
from gateway.common.settings.realm_kinds import RealmRow
from gateway.common.settings.table import Settings


@pytest.fixture
def settings(tmp_path, monkeypatch):
    names = {"other": ["bob"]}
    monkeypatch.setattr(
        realms, "Passwords", lambda path, _: Mock(path=path, names=lambda: names.get(path.name, ["db"]))
    )
    monkeypatch.setattr(
        realms,
        "Access",
        lambda _: Mock(
            roles={"plc": DEVICE}, removed={"db", "bob", "eve"}, acl=lambda _: None, acl_for_others=lambda _: None
        ),
    )
    made = Settings(
        data_dir=tmp_path,
        collector=[SimpleNamespace(name="db", client_id="id")],
        input=[Mock(user_name="in", topic="t")],
        output=[Mock(client_id="out")],
    )
    made.realm = [RealmRow(name="guests", listeners=[], password_file=tmp_path / "other", certificate_user="san")]
    return made


def test_devices_services_and_collectors_belong_to_the_own_password_file(settings):
    limits, files = Limits(), UserFiles(settings, Mock())
    files.fill(limits, settings)
    (realm,), (logins,) = limits.realms.values(), files.logins(settings).values()
    found = [
        (one.passwords, one.devices, one.inputs, one.outputs, one.reserved["id"], one.removed)
        for one in (limits.users, realm.users)
    ]
    assert found == [
        (None, {"plc"}, {"in": "t"}, {"out"}, "db", {"bob", "eve"}),
        ({"bob"}, set(), {}, set(), "", {"eve"}),
    ]
    assert (limits.users.reserved["in"], limits.users.reserved["out"]) == ("in", "out")
    assert (realm.trusts_names, realm.foreign_users, logins.certificate_user) == (False, True, "san")


def test_no_new_user_is_loaded_without_the_roles(settings):
    files = UserFiles(settings, Mock())
    files.access.reload.side_effect = AccessError
    with pytest.raises(AccessError):
        files.reread()
    files.passwords.adopt.assert_not_called()


@pytest.mark.parametrize(("check_passwords", "is_open"), [(None, False), (False, True)])
def test_realm_without_a_file_checks_the_gateways_passwords_unless_told_not_to(tmp_path, check_passwords, is_open):
    row = RealmRow(name="line", listeners=[], check_passwords=check_passwords, acl=[Rule(True, READ, "a")])
    settings, limits = (
        Settings(data_dir=tmp_path, realm=[row], tls_certificate_user="off", tls_client_ca=tmp_path),
        Limits(),
    )
    settings.passwords.touch()
    files = UserFiles(settings, Mock())
    files.fill(limits, settings)
    realm = limits.realms[row.id]
    logins = files.logins(settings)[row.id]
    assert (logins.verify, logins.certificate_user) == (None if is_open else files.passwords.verify, "off")
    assert (realm.trusts_names, realm.foreign_users, realm.users.certificates) == (is_open, is_open, False)
    assert realm.acl.closed and limits.acl is None
