"""CA files and revocation lists that would lock every client out are recognised."""

import dataclasses
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding

from gateway.common.auth import trust
from gateway.common.settings.table import Settings

NOW = 1_760_000_000
KEY = Ed25519PrivateKey.generate()


def at(seconds):
    return datetime.fromtimestamp(NOW + seconds, UTC)


def name(text):
    return x509.Name.from_rfc4514_string(f"CN={text}")


def ca(start=0, end=800, subject="root", issuer="root", signer=KEY):
    builder = x509.CertificateBuilder().subject_name(name(subject)).issuer_name(name(issuer)).serial_number(1)
    builder = builder.public_key(KEY.public_key()).not_valid_before(at(start)).not_valid_after(at(end))
    return builder.sign(signer, None).public_bytes(Encoding.PEM)


def crl(start=0, end=800, issuer="root"):
    builder = x509.CertificateRevocationListBuilder().issuer_name(name(issuer))
    return builder.last_update(at(start)).next_update(at(end)).sign(KEY, None).public_bytes(Encoding.PEM)


@pytest.mark.parametrize(("key", "make"), [("tls.client_ca", ca), ("tls.crl", crl)])
@pytest.mark.parametrize(
    ("periods", "trusts_clock", "reason"),
    [
        ([(0, 1)], True, ""),
        ([(-9, 0)], False, "expired"),
        ([(1, 9)], True, "not valid before"),
        ([(1, 9)], False, ""),
        ([(-9, 0), (0, 9)], True, ""),
    ],
)
def test_a_file_needs_one_current_entry(key, make, periods, trusts_clock, reason):
    found = trust.lockout_by(key, b"".join(make(*period) for period in periods), NOW, trusts_clock=trusts_clock)
    assert reason in found if reason else found == ""


@pytest.mark.parametrize(
    ("key", "content", "reason"),
    [
        ("tls.client_ca", [ca(subject="line")], "no root CA"),
        ("tls.client_ca", [crl()], "no CA certificate"),
        ("tls.crl", [ca()], "no revocation list"),
    ],
)
def test_a_file_of_the_wrong_kind_is_named(key, content, reason):
    assert reason in trust.lockout_by(key, b"".join(content), NOW, trusts_clock=True)


@pytest.mark.parametrize(
    ("lists", "end", "has_problem"),
    [
        ([crl(issuer="ROOT"), crl(-800, 0)], 800, False),
        ([crl(), crl(-800, 0, "line")], 0, True),
        ([crl(issuer="other")], 800, True),
    ],
)
def test_each_issuer_needs_a_current_revocation_list(tmp_path, lists, end, has_problem):
    authorities, revoked = tmp_path / "ca.pem", tmp_path / "crl.pem"
    authorities.write_bytes(ca(end=5) + ca(end=900))
    revoked.write_bytes(b"".join(lists))
    settings = dataclasses.replace(Settings(), tls_cert=authorities, tls_client_ca=authorities, tls_crl=revoked)
    of_ca, of_lists = (state for _, _, state in trust.of_settings(settings, NOW))
    assert (of_ca.not_after, of_lists.not_after, of_lists.warn_s) == (NOW + 900, NOW + end, 100)
    assert (bool(of_lists.problem), of_lists.admits) == (has_problem, True)


@pytest.mark.parametrize(
    ("chain", "lacks_root"),
    [
        ([ca(subject="cell", issuer="line"), ca(subject="line"), ca()], False),
        ([ca(subject="line"), ca(-9, 0)], True),
        ([ca(subject="line", signer=Ed25519PrivateKey.generate()), ca()], True),
    ],
)
def test_each_intermediate_needs_the_current_root_that_has_signed_it(tmp_path, chain, lacks_root):
    (tmp_path / "ca.pem").write_bytes(b"".join(chain))
    assert trust.lacks_root(tmp_path / "ca.pem", NOW) == lacks_root


@pytest.mark.parametrize(
    ("change", "more"),
    [
        ({}, []),
        ({"syslog_server": "127.0.0.1"}, ["syslog.ca"]),
        ({"application_log_engine": "nats"}, ["application_log.engine_ca"]),
    ],
)
def test_each_ca_file_in_use_is_watched_and_that_of_a_server_needs_no_root(tmp_path, change, more):
    path = tmp_path / "ca.pem"
    path.write_bytes(ca(subject="line"))
    rows = [SimpleNamespace(name=label, ca=path, insecure=label == "b") for label in "ab"]
    files = dict.fromkeys(
        ("tls_client_ca", "alarms_webhook_ca", "alarms_smtp_ca", "syslog_ca", "application_log_engine_ca"), path
    )
    found = {
        key: state
        for key, _, state in trust.of_settings(Settings(uplink=rows, output=rows[:1], **files, **change), NOW)
    }
    assert found == dict.fromkeys(
        ["uplink.a.ca", "output.a.ca", "alarms.webhook_ca", "alarms.smtp_ca", *more], trust.Trust(NOW + 800)
    )
