import shutil
from pathlib import Path

import pytest
import trustme
from cryptography import x509

from gateway.broker.net.tls import server_context
from gateway.common.auth.ca import RENEWALS_KEPT, Authority
from gateway.common.auth.certificates import read_chain
from gateway.common.auth.renewal import FORMER_ADDRESSES_MAX, is_due, is_own, machine_names, renew

NOW_MS = 1_796_000_000_000
DAY_MS = 86_400_000


def issued(folder: Path, *hosts: str) -> Path:
    authority = Authority(folder, NOW_MS)
    authority.create("test")
    return authority.issue("gateway", server=True, hosts=hosts)[0]


def names_in(path: Path) -> set[str]:
    extensions = x509.load_pem_x509_certificate(path.read_bytes()).extensions
    return {str(name.value) for name in extensions.get_extension_for_class(x509.SubjectAlternativeName).value}


def test_certificate_reader_agrees_with_the_cryptography_package(tmp_path: Path) -> None:
    trustme.CA().cert_pem.write_to_path(tmp_path / "other.crt")  # it ends after 2050, which DER writes differently
    for path in (issued(tmp_path), tmp_path / "other.crt"):
        ours, theirs = read_chain(path)[0], x509.load_pem_x509_certificate(path.read_bytes())
        validity = (theirs.not_valid_before_utc.timestamp(), theirs.not_valid_after_utc.timestamp())
        assert (ours.serial, ours.not_before, ours.not_after) == (theirs.serial_number, *validity)
    (tmp_path / "bad.crt").write_text("-----BEGIN CERTIFICATE-----\nMAA=\n-----END CERTIFICATE-----\n")
    assert read_chain(tmp_path / "bad.crt") == read_chain(tmp_path / "none") == read_chain(tmp_path) == []


def test_certificate_is_renewed_with_the_same_key_in_its_last_third_of_validity(tmp_path: Path) -> None:
    path = issued(tmp_path, "mqtt.plant.example")
    assert not renew(tmp_path, path, [], NOW_MS + 500 * DAY_MS)
    assert renew(tmp_path, path, [], NOW_MS + 600 * DAY_MS, synchronised=True)
    assert read_chain(path)[0].not_after * 1000 == NOW_MS + (600 + 825) * DAY_MS
    assert names_in(path) == {"mqtt.plant.example"}
    server_context(path, path.with_suffix(".key"))
    assert renew(tmp_path, path, [], NOW_MS + DAY_MS), "the clock was set back"


def test_renewal_tracks_host_names_and_a_bounded_number_of_addresses(tmp_path: Path) -> None:
    path = issued(tmp_path, "line-4", "line-4.local")
    path.write_bytes(path.read_bytes().removesuffix((tmp_path / "ca.crt").read_bytes()))  # as the first release did
    assert renew(tmp_path, path, machine_names("line-5", ["192.0.2.5"]), NOW_MS)
    assert names_in(path) == {"line-5", "line-5.local", "localhost", "127.0.0.1", "::1", "192.0.2.5"}
    assert len(read_chain(path)) == 2
    assert not is_due(tmp_path, path, machine_names("line-5", []), NOW_MS), "a cable was unplugged"
    for number in range(10, 12 + RENEWALS_KEPT):
        assert renew(tmp_path, path, machine_names("line-5", [f"192.0.2.{number}"]), NOW_MS)
    assert len(names_in(path)) == 6 + FORMER_ADDRESSES_MAX
    assert len(Authority(tmp_path, NOW_MS).issued()) == RENEWALS_KEPT


def test_renewal_keeps_explicitly_requested_host_names(tmp_path: Path) -> None:
    path = issued(tmp_path, "mqtt.plant.example")
    for name in ("line-4", "line-5"):
        assert renew(tmp_path, path, machine_names(name, []), NOW_MS)
    assert {"mqtt.plant.example", "line-5"} <= names_in(path) and "line-4" not in names_in(path)


def test_an_installed_or_revoked_certificate_is_never_replaced(tmp_path: Path) -> None:
    path, names, later = issued(tmp_path), machine_names("line-4", []), NOW_MS + 800 * DAY_MS
    assert not renew(tmp_path, Path(shutil.copy(path, tmp_path / "gateway.crt")), names, later)
    Authority(tmp_path, NOW_MS).revoke("gateway")
    assert not renew(tmp_path, path, names, later)
    Authority(tmp_path, NOW_MS).renew("gateway")
    theirs = trustme.CA().issue_cert("gateway").cert_chain_pems[0].bytes()
    path.write_bytes(theirs)
    assert not renew(tmp_path, path, names, later) and path.read_bytes() == theirs


@pytest.mark.parametrize("wrong_days", [600, 3000, -200])
def test_a_wrong_clock_never_invalidates_the_certificate(tmp_path: Path, wrong_days: int) -> None:
    Authority(tmp_path, NOW_MS - 300 * DAY_MS).create("test")
    path = Authority(tmp_path, NOW_MS).issue("gateway", server=True)[0]
    before = read_chain(path)[0]
    assert renew(tmp_path, path, [], NOW_MS + wrong_days * DAY_MS)
    after = read_chain(path)[0]
    assert after.not_before <= min(before.not_before, NOW_MS // 1000 + wrong_days * 86_400)
    assert after.not_after >= max(before.not_after, NOW_MS // 1000 + wrong_days * 86_400)
    assert not is_due(tmp_path, path, [], NOW_MS + wrong_days * DAY_MS)
    assert not is_due(tmp_path, path, [], NOW_MS)
    assert renew(tmp_path, path, [], NOW_MS, synchronised=True)
    assert read_chain(path)[0][2:] == before[2:], "a synchronised clock restores the usual validity"
    assert not is_due(tmp_path, path, [], NOW_MS, synchronised=True)


@pytest.mark.parametrize(("day", "names"), [(9, []), (10, ["new"]), (-2, ["new"])])
def test_no_renewal_is_due_that_the_validity_of_the_ca_makes_useless(tmp_path, day, names) -> None:
    authority = Authority(tmp_path, NOW_MS)
    authority.create("test", days=10)
    assert not is_due(tmp_path, authority.issue("gateway", server=True)[0], names, NOW_MS + day * DAY_MS)


def test_a_clients_certificate_is_not_renewed_as_a_servers(tmp_path: Path) -> None:
    paths = issued(tmp_path), Authority(tmp_path, NOW_MS).issue("plc")[0]
    assert [is_own(tmp_path, path, NOW_MS) for path in paths] == [True, False]


def test_a_requested_name_stays_although_the_machine_has_had_it_too(tmp_path: Path) -> None:
    path = issued(tmp_path, "line-4")
    for name in ("line-4", "line-5.plant"):
        renew(tmp_path, path, machine_names(name, []), NOW_MS)
    assert {"line-4", "line-5.local"} <= names_in(path)


def test_nothing_is_renewed_while_the_clock_is_unset(tmp_path):
    assert not renew(tmp_path, issued(tmp_path, "a"), ["b"], 0)


def test_two_requested_names_are_not_taken_for_automatic_ones(tmp_path):
    path = issued(tmp_path, "a", "b.local")
    assert renew(tmp_path, path, ["c"], NOW_MS)
    assert names_in(path) == {"a", "b.local", "c"}
