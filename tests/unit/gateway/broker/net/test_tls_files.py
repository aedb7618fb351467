"""Certificate file formats found in practice: each is either served with an ordered chain, or rejected with an error
that says how to fix it.
"""

import ssl
import subprocess
from pathlib import Path

import pytest

from gateway.broker.net.tls import Files, client_context, server_context
from gateway.common.auth.ca import Authority
from gateway.common.auth.certificates import read_chain
from gateway.common.settings.table import Settings, SettingsError
from gateway.common.system.clock import read_clocks
from gateway.common.util import certificate_files, pem
from gateway.manage.editing.tls_check import TlsCheck
from tests.support.certificates import handshake

NEW = "req -x509 -nodes -days 60 -newkey"
CURVE = "ec -pkeyopt ec_paramgen_curve:P-256"
PFX = "pkcs12 -export -in gw.crt -inkey gw.key -certfile mid.crt"
COMMANDS = f"""
{NEW} {CURVE} -subj /CN=root -keyout root.key -out root.crt
{NEW} {CURVE} -subj /CN=mid -keyout mid.key -out mid.crt -CA root.crt -CAkey root.key
{NEW} rsa:2048 -subj /CN=gw -keyout gw.key -out gw.crt -CA mid.crt -CAkey mid.key -addext subjectAltName=DNS:localhost
x509 -in gw.crt -outform der -out gw.cer
x509 -in root.crt -outform der -out root.cer
x509 -in root.crt -trustout -addtrust serverAuth -out root.trusted
pkey -in gw.key -outform der -out gw.key.der
pkey -in mid.key -outform der -out mid.key.der
pkey -in gw.key -aes128 -passout pass:hush -out locked.key
rsa -in gw.key -traditional -aes128 -passout pass:hush -out locked-old.key
crl2pkcs7 -nocrl -certfile root.crt -certfile gw.crt -certfile mid.crt -out all.p7b
crl2pkcs7 -nocrl -certfile mid.crt -certfile gw.crt -outform der -out all.p7c
{PFX} -passout pass: -out open.pfx
{PFX} -passout pass:hush -out locked.pfx
req -new -key gw.key -subj /CN=gw -out gw.csr
req -new -key gw.key -subj /CN=gw -outform der -out gw.csr.der
"""


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("certificates")
    for line in COMMANDS.strip().splitlines():
        subprocess.run(["openssl", *line.split()], cwd=folder, check=True, capture_output=True)
    root, mid, gw, key = ((folder / name).read_text() for name in ("root.crt", "mid.crt", "gw.crt", "gw.key"))
    forms = {
        "reversed": (root + mid + gw).encode(),
        "shuffled": (gw + root + mid + gw).encode(),
        "combined": f"Bag Attributes\n{key}{mid}{gw}".encode(),
        "notepad": (gw + mid).replace("\n", "\r\n").encode("utf-16"),
        "joined": gw.rstrip().encode("utf-8-sig") + mid.encode("utf-8-sig"),
        "one line": (gw + mid).replace("\n", " ").encode(),
        "bare": "".join(root.splitlines()[1:-1]).encode(),
        "cut": gw[:-100].encode(),
        "cut.cer": (folder / "gw.cer").read_bytes()[:-9],
        "store.jks": b"\xfe\xed\xfe\xed\0\0\0\2",
    }
    for name, data in forms.items():
        (folder / name).write_bytes(data)
    return folder


@pytest.mark.parametrize(
    ("cert", "key"),
    [
        *((name, "gw.key") for name in ("reversed", "shuffled", "notepad", "joined", "one line", "all.p7b")),
        *(("all.p7c", "gw.key.der"), ("combined", "combined"), ("open.pfx", "open.pfx")),
    ],
)
def test_a_client_that_knows_only_the_root_accepts_the_chain(folder: Path, cert: str, key: str) -> None:
    handshake(server_context(folder / cert, folder / key), client_context(folder / "root.crt", None, None))
    chain = [one.der for one in read_chain(folder / cert)]
    assert chain[:2] == [ssl.PEM_cert_to_DER_cert((folder / name).read_text()) for name in ("gw.crt", "mid.crt")]


@pytest.mark.parametrize("ca", ["root.cer", "all.p7b", "root.trusted", "mid.crt"])
def test_ca_file_is_accepted_in_several_formats(folder: Path, ca: str) -> None:
    handshake(server_context(folder / "notepad", folder / "gw.key"), client_context(folder / ca, None, None))


@pytest.mark.parametrize(("cert", "key"), [("gw.cer", "gw.key.der"), ("mid.crt", "mid.key.der")])
def test_client_presents_its_certificate_from_der_files(folder: Path, cert: str, key: str) -> None:
    server = server_context(folder / "notepad", folder / "gw.key")
    server.load_verify_locations(cadata=(folder / "shuffled").read_text())
    server.verify_mode = ssl.CERT_REQUIRED
    served = handshake(server, client_context(folder / "root.crt", folder / cert, folder / key))
    assert served.getpeercert(binary_form=True) == read_chain(folder / cert)[0].der


@pytest.mark.parametrize(
    ("cert", "key", "message"),
    [
        ("gw.key", "gw.crt", "swapped with the key"),
        ("gw.crt", "gw.crt", "contains no private key"),
        ("gw.crt", "mid.key", "the key does not belong to this certificate"),
        ("gw.crt", "locked.key", "encrypted with a passphrase: forebay cert upload"),
        ("gw.crt", "locked-old.key", "encrypted with a passphrase"),
        ("locked.pfx", "locked.pfx", r"PKCS#12 \(PFX\) file needs a passphrase"),
        ("gw.csr", "gw.key", "CERTIFICATE REQUEST"),
        ("gw.csr.der", "gw.key", "certificate request: have it signed"),
        ("cut", "gw.key", "truncated"),
        ("cut.cer", "gw.key", "the file is damaged, or of another kind"),
        ("bare", "gw.key", "expected certificates, .* as PEM"),
        ("store.jks", "gw.key", "keytool"),
    ],
)
def test_config_check_reports_why_a_certificate_or_key_is_unusable(
    folder: Path, cert: str, key: str, message: str
) -> None:
    with pytest.raises(SettingsError, match=message):
        TlsCheck(Settings(tls_cert=folder / cert, tls_key=folder / key), 0)


@pytest.mark.parametrize("name", ["locked.key", "locked-old.key", "locked.pfx"])
def test_encrypted_upload_is_decrypted_with_its_passphrase(folder: Path, name: str) -> None:
    data = (folder / name).read_bytes()
    assert certificate_files.parse(data, b"hush").keys == [(folder / "gw.key").read_text()]
    with pytest.raises(pem.PemError, match=r"passphrase of .* is wrong"):
        certificate_files.parse(data, b"other")


@pytest.mark.parametrize(("days", "words"), [(-99, "is not valid before"), (31, "expires on"), (61, "expired on")])
def test_config_check_reports_the_certificate_validity_period(folder: Path, days: int, words: str) -> None:
    settings = Settings(tls_cert=folder / "gw.cer", tls_key=folder / "gw.key")
    now_s = read_clocks().wall_ms // 1000
    assert not TlsCheck(settings, now_s + 60).warnings
    assert words in TlsCheck(settings, now_s + days * 86_400).warnings[0]


def test_an_rsa_ca_serves_devices_without_elliptic_curve_signatures(tmp_path: Path) -> None:
    authority = Authority(tmp_path, read_clocks().wall_ms)
    authority.create("plant", key_type="rsa")
    authority.issue("gateway", server=True, hosts=["localhost"])
    renewed = authority.renew("gateway")
    for suite in ("ECDHE-RSA-AES128-GCM-SHA256", "AES128-SHA256"):
        device = client_context(authority.certificate, None, None)
        device.maximum_version = ssl.TLSVersion.TLSv1_2
        device.set_ciphers(suite)
        assert handshake(Files(*renewed, ciphers=suite).context(), device).cipher()[0] == suite


def test_revocation_list_in_der_format_loads(tmp_path: Path) -> None:
    authority = Authority(tmp_path, read_clocks().wall_ms)
    authority.create("plant")
    files = authority.issue("gateway", server=True, key_type="rsa")
    (tmp_path / "list.crl").write_bytes(certificate_files.read(authority.revocations).crls[0].der)
    assert Files(*files, authority.certificate, tmp_path / "list.crl").context().cert_store_stats()["crl"] == 1
