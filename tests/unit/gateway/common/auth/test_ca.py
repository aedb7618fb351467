"""The private CA: ``ssl`` accepts its certificates, and rejects revoked ones."""

import ssl
import stat
import sys
from pathlib import Path
from typing import Any

import pytest
from cryptography import x509

from gateway.broker.net.tls import Files, user_of
from gateway.common.auth import ca as module
from gateway.common.auth.ca import Authority, CertificateError
from gateway.common.auth.certificates import read_chain

NOW_MS = 1_800_000_000_000
DAY_MS = 86_400_000


@pytest.fixture
def authority(tmp_path: Path) -> Authority:
    from gateway.common.system.clock import read_clocks

    made = Authority(tmp_path / "ca", max(NOW_MS - 400 * DAY_MS, read_clocks().wall_ms))
    made.create("Plant")
    return made


def shown(authority: Authority, server: tuple[Path, Path], client: tuple[Path, Path]) -> dict[str, Any]:
    """Return the client's certificate after a handshake with the gateway. Raises ssl.SSLError."""
    here = Files(*server, authority.certificate, authority.revocations).context(required=True)
    there = ssl.create_default_context(cafile=str(authority.certificate))
    there.load_cert_chain(*client)
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    serving = here.wrap_bio(up, down, server_side=True)
    asking = there.wrap_bio(down, up, server_hostname="gateway.plant")
    for _ in range(4):
        for side in (asking, serving):
            try:
                side.do_handshake()
            except ssl.SSLWantReadError:
                pass
    serving.do_handshake()
    certificate: dict[str, Any] = serving.getpeercert() or {}
    return certificate


def test_certificates_are_issued_renewed_and_revoked(authority: Authority) -> None:
    server = authority.issue("gateway", server=True, hosts=["gateway.plant", "10.0.0.1"])
    client = authority.issue("plc-1")
    certificate = shown(authority, server, client)
    assert user_of(certificate, "cn") == "plc-1"
    assert user_of(certificate, "san") == "plc-1"
    old = [path.read_bytes() for path in client]
    with pytest.raises(CertificateError, match="has a valid certificate"):
        authority.issue("plc-1")
    assert authority.renew("plc-1") == client
    assert [path.read_bytes() for path in client] != old
    shown(authority, server, client)
    assert authority.revoke("plc-1") == 2
    with pytest.raises(ssl.SSLError):
        shown(authority, server, client)
    shown(authority, server, authority.issue("plc-1"))
    shown(authority, authority.renew("gateway"), client)
    names = [(one.name, one.server, one.hosts, bool(one.revoked)) for one in authority.issued()]
    assert names == [
        ("gateway", True, ("gateway.plant", "10.0.0.1"), False),
        ("plc-1", False, (), True),
        ("plc-1", False, (), True),
        ("plc-1", False, (), False),
        ("gateway", True, ("gateway.plant", "10.0.0.1"), False),
    ]


def test_client_and_server_certificates_are_not_interchangeable(authority: Authority) -> None:
    server = authority.issue("gateway", server=True, hosts=["gateway.plant"])
    client = authority.issue("plc-1", hosts=["gateway.plant"])
    for one, other in ((client, client), (server, server)):
        with pytest.raises(ssl.SSLError):
            shown(authority, one, other)


def test_keys_are_readable_only_by_the_owner(authority: Authority) -> None:
    files = [authority.folder / "ca.key", authority.issue("plc-1")[1], authority.folder / "index.json"]
    assert {stat.S_IMODE(path.stat().st_mode) for path in files} == {0o600}
    assert stat.S_IMODE(authority.certificate.stat().st_mode) == 0o644


def test_no_certificate_is_valid_for_longer_than_the_ca(tmp_path: Path) -> None:
    authority = Authority(tmp_path / "ca", NOW_MS)
    authority.create("Plant", days=10)
    authority.issue("plc-1", days=1000)
    assert authority.issued()[0].expires == NOW_MS // 1000 + 10 * 86_400
    later = Authority(tmp_path / "ca", NOW_MS + 5 * DAY_MS)
    with pytest.raises(CertificateError, match="has a valid certificate"):
        later.issue("plc-1")


@pytest.mark.parametrize("name", ["", "..", "a/b", "-x", "x" * 65, "ünï", "a b"])
def test_invalid_names_are_refused(authority: Authority, name: str) -> None:
    with pytest.raises(CertificateError, match="expected a name"):
        authority.issue(name)
    assert authority.issued() == []


def test_failures_give_a_one_line_error(authority: Authority, tmp_path: Path) -> None:
    with pytest.raises(CertificateError, match="already contains a certificate authority"):
        authority.create("Other")
    with pytest.raises(CertificateError, match="was never issued"):
        authority.renew("plc-1")
    with pytest.raises(CertificateError, match="has no valid certificate"):
        authority.revoke("plc-1")
    with pytest.raises(CertificateError, match=r"no certificate authority found \(forebay cert init\)"):
        Authority(tmp_path / "none", NOW_MS).issue("plc-1")
    with pytest.raises(CertificateError, match="clock is not set"):
        Authority(tmp_path / "none", 1_000_000)
    with pytest.raises(CertificateError, match="expected a host name"):
        authority.issue("plc-1", hosts=["münchen"])
    (tmp_path / "plain").touch()
    with pytest.raises(CertificateError, match="cannot be written"):
        Authority(tmp_path / "plain" / "ca", NOW_MS).create("Plant")
    (authority.folder / "ca.key").write_text("broken")
    with pytest.raises(CertificateError, match="cannot be used"):
        authority.issue("plc-1")
    (authority.folder / "index.json").write_text("[{}]")
    with pytest.raises(CertificateError, match="is damaged"):
        authority.issued()


def test_missing_package_gives_a_one_line_error(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "cryptography.x509", None)
    with pytest.raises(CertificateError, match="the package cryptography is missing"):
        Authority(tmp_path / "ca", NOW_MS).create("Plant")


def test_a_certificate_is_valid_from_yesterday_and_its_name_is_free_when_it_expires(tmp_path: Path) -> None:
    authority = Authority(tmp_path, NOW_MS)
    authority.create("Plant")
    [leaf] = read_chain(authority.issue("plc", days=2)[0])
    assert leaf.not_before == read_chain(authority.certificate)[0].not_before == (NOW_MS - DAY_MS) // 1000
    later = Authority(tmp_path, NOW_MS + 2 * DAY_MS)
    later.issue("plc", server=True, hosts=["new"])
    later.renew("plc", days=3)
    assert later.issued()[-1][2:6] == (True, ("new",), leaf.not_after, leaf.not_after + 3 * 86_400)


def test_the_revocation_list_keeps_earlier_entries_and_lasts_as_long_as_the_ca(authority: Authority) -> None:
    authority.issue("gateway", server=True)
    authority.revoke("gateway")
    authority.issue("plc")
    authority.revoke("plc")
    revoked = x509.load_pem_x509_crl(authority.revocations.read_bytes())
    assert (len(revoked), revoked.next_update_utc.timestamp()) == (2, read_chain(authority.certificate)[0].not_after)


def test_renewals_displace_no_revoked_certificate_and_none_of_another_name(authority, monkeypatch) -> None:
    monkeypatch.setattr(module, "RENEWALS_KEPT", 1)
    for name in ("plc", "gateway"):
        authority.issue(name)
    authority.revoke("gateway")
    for _ in range(2):
        authority.recertify("gateway", [], 9)
    assert [(row.name, bool(row.revoked)) for row in authority.issued()] == [
        ("plc", False),
        ("gateway", True),
        ("gateway", False),
    ]


@pytest.mark.parametrize("lost", ["ca.key", "ca.crt"])
def test_half_of_a_ca_is_not_overwritten(authority: Authority, lost: str) -> None:
    (authority.folder / lost).unlink()
    with pytest.raises(CertificateError, match="already contains"):
        authority.create("Other")


def test_later_revocation_counts_only_the_new_certificate(authority):
    for day in (0, 1):
        later = Authority(authority.folder, NOW_MS + day * DAY_MS)
        later.issue("plc")
        assert later.revoke("plc") == 1
