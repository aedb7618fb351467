"""Issued certificates and uploaded files."""

import io

import pytest

from gateway.common.auth.ca import Authority, SubjectError
from gateway.common.auth.policy import Access
from gateway.common.errors import RefusedError, UsageError
from gateway.common.util.times import utc_ms
from gateway.manage.operations import certificates, users
from tests.unit.gateway.manage.prepared import prepared


def test_full_folder_still_takes_a_replacement_and_a_file_in_use_stays(tmp_path, monkeypatch):
    gateway = prepared(tmp_path, f'application_log.engine_ca = "{tmp_path}/certs/a"')
    certificates.create_ca.function(gateway)
    pem = certificates.ca.function(gateway)["certificate"].encode()
    monkeypatch.setattr(certificates, "FILES_MAX", 1)
    for _ in range(2):
        certificates.upload.function(gateway, "a", io.BytesIO(pem))
    with pytest.raises(RefusedError, match="delete one first"):
        certificates.upload.function(gateway, "b", io.BytesIO(pem))
    with pytest.raises(RefusedError, match="settings use this file"):
        certificates.delete_upload.function(gateway, "a")


def test_certificate_of_a_renamed_source_is_that_of_its_login(tmp_path, monkeypatch):
    monkeypatch.setattr(certificates, "renamed_to", lambda *_: {"login": "scale"})
    gateway = prepared(tmp_path)
    certificates.create_ca.function(gateway)
    certificates.issue.function(gateway, "edge", server=True)
    certificates.issue.function(gateway, "scale")
    assert certificates.renew.function(gateway, "renamed")["server"] is False
    assert [certificates.revoke.function(gateway, name)["revoked"] for name in ("renamed", "edge")] == [2, 1]


def test_ca_file_in_use_is_not_replaced_by_one_that_admits_nobody(tmp_path):
    gateway = prepared(tmp_path, f'tls.client_ca = "{tmp_path}/certs/ca"')
    certificates.create_ca.function(gateway)
    certificates.issue.function(gateway, "plc")
    root, leaf = (
        certificates.ca.function(gateway)["certificate"],
        certificates.download.function(gateway, "plc")["certificate"],
    )
    for name, text in (("ca", root), ("other", leaf)):
        certificates.upload.function(gateway, name, io.BytesIO(text.encode()))
    with pytest.raises(RefusedError, match="no root CA"):
        certificates.upload.function(gateway, "ca", io.BytesIO(leaf.encode()))
    certificates.delete_upload.function(gateway, "other")
    assert [path.read_text() for path in (tmp_path / "certs").iterdir()] == [root]
    with pytest.raises(RefusedError, match="never issued"):
        certificates.download.function(gateway, "../ca")


@pytest.mark.parametrize(
    ("name", "size", "reason"),
    [("a/b", 1, "file name"), ("a.new", 1, "file name"), ("a", certificates.UPLOAD_BYTES_MAX + 1, "larger")],
)
def test_upload_needs_a_plain_name_and_a_limited_size(tmp_path, name, size, reason):
    with pytest.raises(UsageError, match=reason):
        certificates.upload.function(prepared(tmp_path), name, io.BytesIO(bytes(size)))


def test_certificate_of_a_new_login_is_that_of_a_device(tmp_path):
    gateway = prepared(tmp_path, 'collector = [{ name = "historian" }]')
    certificates.create_ca.function(gateway)
    users.add.function(gateway, "plain", role="none", generate=True)
    users.set_role.function(gateway, "mes", "application")
    Authority(tmp_path / "ca", utc_ms()).issue("earlier")
    certificates.revoke.function(gateway, "earlier")
    for name in ("press", "historian", "plain", "mes", "earlier"):
        certificates.issue.function(gateway, name)
    certificates.issue.function(gateway, "edge", server=True)
    with pytest.raises(SubjectError):
        certificates.issue.function(gateway, "../x")
    roles = Access(gateway.settings.access_file).roles
    assert roles == {"press": "device", "historian": "application", "mes": "application"}


@pytest.mark.parametrize(("source", "logins"), [("cn", ["press"]), ("san", ["press.plant"]), ("off", ["press"])])
def test_role_goes_to_the_login_that_the_certificate_gives(tmp_path, source, logins):
    gateway = prepared(tmp_path, f'tls.certificate_user = "{source}"')
    certificates.create_ca.function(gateway)
    certificates.issue.function(gateway, "press", hosts=["press.plant"])
    assert list(Access(gateway.settings.access_file).roles) == logins
