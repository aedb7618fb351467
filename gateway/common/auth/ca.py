"""A local certificate authority (CA): one directory with its key, its certificates and its revocation list.

``cryptography`` is large and optional, so it is imported on first use.
"""

import datetime
import importlib
import ipaddress
import json
import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, Final, Literal, NamedTuple, final

lazy from cryptography import x509
lazy from cryptography.hazmat.primitives import hashes
lazy from cryptography.hazmat.primitives.asymmetric import ec, rsa
lazy from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    load_pem_private_key,
)
lazy from cryptography.x509.oid import ExtendedKeyUsageOID

from gateway.common.errors import os_errors_as, reraised
from gateway.common.util.files import PRIVATE, locked, make_folder, replace

type KeyType = Literal["ec", "rsa"]
RSA_BITS: Final = 2048  # the size that every embedded TLS stack supports
DAYS: Final = 825  # default validity
AUTHORITY_DAYS: Final = 7305
RENEWALS_KEPT: Final = 50
INDEX: Final = "index.json"
PUBLIC: Final = 0o644
SECRET: Final = 0o600
_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._@-]{0,63}")  # used as file name and common name
_CLOCK_MIN_MS: Final = 1_767_225_600_000  # 2026: an earlier time means that the clock was never set
_SKEW: Final = datetime.timedelta(days=1)  # clocks of devices may be behind


class CertificateError(Exception):
    """A certificate cannot be issued, renewed or revoked."""


class SubjectError(CertificateError):
    """The name or host is not valid in a certificate."""


class Issued(NamedTuple):
    """An entry of the certificate index. Times are UTC seconds."""

    serial: str
    name: str
    server: bool
    hosts: tuple[str, ...]
    issued: int
    expires: int
    revoked: int  # 0 = not revoked


@final
class Authority:
    """A local certificate authority. ``now_ms`` is UTC."""

    def __init__(self, folder: Path, now_ms: int) -> None:
        self.folder = folder
        self.certificate = folder / "ca.crt"
        self.revocations = folder / "ca.crl"
        self._key = folder / "ca.key"
        self._index = folder / INDEX
        if now_ms < _CLOCK_MIN_MS:
            raise CertificateError("the system clock is not set: certificates would not be valid")
        self._now = datetime.datetime.fromtimestamp(now_ms // 1000, datetime.UTC)

    def create(self, name: str, days: int = AUTHORITY_DAYS, key_type: KeyType = "ec") -> None:
        """Create the CA's key and certificate. Raises CertificateError if they exist."""
        _require_cryptography()
        with self._changing():
            if self._key.exists() or self.certificate.exists():
                raise CertificateError(f"{self.folder}: already contains a certificate authority")
            key = _generate(key_type)
            subject = _subject(name)
            end = self._now + datetime.timedelta(days=days)
            made = self._builder(subject, subject, key.public_key(), key.public_key(), self._now - _SKEW, end)
            made = made.add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
            made = made.add_extension(_usage(key_cert_sign=True, crl_sign=True), critical=True)
            replace(self._key, _private(key), SECRET)
            replace(self.certificate, _public(_sign(made, key)), PUBLIC)
            self._save([])
            self._revoke([])

    def issue(
        self,
        name: str,
        *,
        server: bool = False,
        hosts: Sequence[str] = (),
        days: int = DAYS,
        key_type: KeyType | None = None,
    ) -> tuple[Path, Path]:
        """Issue a key, by default of the CA's type, and a certificate, and return their paths.

        Raises CertificateError if the name has a valid certificate.
        """
        with self._changing():
            if any(certificate.name == name and self._is_valid(certificate) for certificate in self.issued()):
                raise CertificateError(f"{name}: has a valid certificate; renew or revoke it")
            return self._issue(name, server, tuple(hosts), days, key_type=key_type)

    def renew(self, name: str, days: int = DAYS) -> tuple[Path, Path]:
        """Reissue the name's latest certificate with a new key. The old one stays valid until it expires."""
        with self._changing():
            last = [certificate for certificate in self.issued() if certificate.name == name]
            if not last:
                raise CertificateError(f"{name}: was never issued a certificate")
            return self._issue(name, last[-1].server, last[-1].hosts, days, key_type=self._key_type_of(name))

    def _key_type_of(self, name: str) -> KeyType | None:
        _require_cryptography()
        try:
            old = x509.load_pem_x509_certificate((self.folder / "issued" / f"{name}.crt").read_bytes())
        except OSError, ValueError:
            return None
        return _type_of(old.public_key())

    def recertify(self, name: str, hosts: Sequence[str], days: int, *, widen: bool = False) -> None:
        """Reissue a server certificate for its existing key. Only one file changes, so a power cut is harmless.

        With ``widen``, the new certificate's validity period also includes that of the old certificate.
        """
        _require_cryptography()
        with self._changing():
            with reraised(ValueError, as_=CertificateError, about=f"{name}: its certificate cannot be used"):
                old = x509.load_pem_x509_certificate((self.folder / "issued" / f"{name}.crt").read_bytes())
            self._issue(name, True, tuple(hosts), days, old.public_key(), covering=old if widen else None)

    def revoke(self, name: str) -> int:
        """Revoke the name's valid certificates and return their number. Raises CertificateError if it has none."""
        with self._changing():
            rows = self.issued()
            stamp = int(self._now.timestamp())
            made = [row._replace(revoked=stamp) if row.name == name and self._is_valid(row) else row for row in rows]
            count = sum(updated != before for updated, before in zip(made, rows, strict=True))
            if not count:
                raise CertificateError(f"{name}: has no valid certificate")
            self._save(made)
            self._revoke(made)
        return count

    def issued(self) -> list[Issued]:
        """List all certificates in order of issue."""
        return read_index(self.folder)

    def _is_valid(self, certificate: Issued) -> bool:
        return not certificate.revoked and certificate.expires > self._now.timestamp()

    def _issue(
        self,
        name: str,
        server: bool,
        hosts: tuple[str, ...],
        days: int,
        public_key: Any = None,
        key_type: KeyType | None = None,
        covering: x509.Certificate | None = None,
    ) -> tuple[Path, Path]:
        check_name(name)
        _require_cryptography()
        own, certificate = self._load()
        lifetime = datetime.timedelta(days=days)
        start, end = self._now - _SKEW, min(self._now + lifetime, certificate.not_valid_after_utc)
        if covering is not None:
            start, end = min(start, covering.not_valid_before_utc), max(end, covering.not_valid_after_utc)
        key = None if public_key else _generate(key_type or _type_of(own.public_key()))
        public_key = public_key if key is None else key.public_key()
        made = self._builder(certificate.subject, _subject(name), own.public_key(), public_key, start, end)
        made = made.add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        usage = _usage(digital_signature=True, key_encipherment=_type_of(public_key) == "rsa")
        made = made.add_extension(usage, critical=True)
        use = ExtendedKeyUsageOID.SERVER_AUTH if server else ExtendedKeyUsageOID.CLIENT_AUTH
        made = made.add_extension(x509.ExtendedKeyUsage([use]), critical=False)
        names = [_alternative(host) for host in (hosts or (name,))]
        made = made.add_extension(x509.SubjectAlternativeName(names), critical=False)
        signed = _sign(made, own)
        folder = self.folder / "issued"
        make_folder(folder, PRIVATE)
        files = folder / f"{name}.crt", folder / f"{name}.key"
        issued = max(self._now, end - lifetime)  # the next renewal takes its lifetime from the index
        row = Issued(f"{signed.serial_number:x}", name, server, hosts, int(issued.timestamp()), int(end.timestamp()), 0)
        rows = [*self.issued(), row]
        if key is None:  # automatic renewals must not grow the index for ever
            superseded = [earlier for earlier in rows if earlier.name == name and not earlier.revoked][:-RENEWALS_KEPT]
            rows = [earlier for earlier in rows if earlier not in superseded]
        self._save(rows)
        if key is not None:
            replace(files[1], _private(key), SECRET)
        # a server sends the CA too, so that a client can fetch it and compare its fingerprint
        replace(files[0], _public(signed) + (_public(certificate) if server else b""), PUBLIC)
        return files

    def _load(self) -> tuple[Any, x509.Certificate]:
        try:
            key: Any = load_pem_private_key(self._key.read_bytes(), None)
            return key, x509.load_pem_x509_certificate(self.certificate.read_bytes())
        except FileNotFoundError:
            raise CertificateError(f"{self.folder}: no certificate authority found (forebay cert init)") from None
        except OSError as error:
            raise CertificateError(f"{self._key}: cannot be read: {error.strerror}") from None
        except (ValueError, TypeError) as error:
            raise CertificateError(f"{self._key} or {self.certificate}: cannot be used: {error}") from None

    def _builder(
        self, issuer: Any, subject: Any, signer: Any, public_key: Any, start: datetime.datetime, end: datetime.datetime
    ) -> Any:
        made = x509.CertificateBuilder().issuer_name(issuer).subject_name(subject).public_key(public_key)
        made = made.serial_number(x509.random_serial_number())
        made = made.not_valid_before(start).not_valid_after(end)
        made = made.add_extension(x509.SubjectKeyIdentifier.from_public_key(public_key), critical=False)
        return made.add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(signer), critical=False)

    def _revoke(self, rows: Sequence[Issued]) -> None:
        """Write the CRL. It is valid for as long as the CA, because clients do not fetch updates."""
        _require_cryptography()
        key, certificate = self._load()
        made = x509.CertificateRevocationListBuilder().issuer_name(certificate.subject)
        made = made.last_update(self._now - _SKEW).next_update(certificate.not_valid_after_utc)
        # distinguishes this CRL from that of another CA with the same name
        public_key: Any = certificate.public_key()
        signer = x509.AuthorityKeyIdentifier.from_issuer_public_key(public_key)
        made = made.add_extension(signer, critical=False)
        for row in rows:
            if row.revoked:
                gone = x509.RevokedCertificateBuilder().serial_number(int(row.serial, 16))
                gone = gone.revocation_date(datetime.datetime.fromtimestamp(row.revoked, datetime.UTC))
                made = made.add_revoked_certificate(gone.build())
        replace(self.revocations, _public(_sign(made, key)), PUBLIC)

    def _save(self, rows: Sequence[Issued]) -> None:
        replace(self._index, json.dumps([row._asdict() for row in rows], indent=1).encode() + b"\n", SECRET)

    @contextmanager
    def _changing(self) -> Iterator[None]:
        with os_errors_as(CertificateError, f"{self.folder}: cannot be written"), locked(self._index):
            yield


def check_name(name: str) -> None:
    """Raise SubjectError unless a certificate can have this name."""
    if not _NAME.fullmatch(name):
        raise SubjectError(f"{name!r}: expected a name of 1 to 64 letters, digits and . _ @ -")


def read_index(folder: Path) -> list[Issued]:
    """Raises CertificateError."""
    path = folder / INDEX
    try:
        return [Issued(**{**row, "hosts": tuple(row["hosts"])}) for row in json.loads(path.read_bytes())]
    except FileNotFoundError:
        raise CertificateError(f"{folder}: no certificate authority found (forebay cert init)") from None
    except OSError as error:
        raise CertificateError(f"{path}: cannot be read: {error.strerror}") from None
    except (ValueError, TypeError, KeyError) as error:
        raise CertificateError(f"{path}: is damaged: {error}") from None


def _require_cryptography() -> None:
    try:
        importlib.import_module("cryptography.x509")
    except ImportError:
        raise CertificateError('the package cryptography is missing: pip install "forebay[cert]"') from None


def _generate(key_type: KeyType) -> Any:
    return rsa.generate_private_key(65537, RSA_BITS) if key_type == "rsa" else ec.generate_private_key(ec.SECP256R1())


def _type_of(public_key: Any) -> KeyType:
    return "rsa" if isinstance(public_key, rsa.RSAPublicKey) else "ec"


def _subject(name: str) -> Any:
    try:
        return x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)])
    except ValueError:
        raise SubjectError(f"{name!r}: expected a name of 1 to 64 characters") from None


def _usage(**uses: bool) -> Any:
    every = (
        *("digital_signature", "content_commitment", "key_encipherment", "data_encipherment", "key_agreement"),
        *("key_cert_sign", "crl_sign", "encipher_only", "decipher_only"),
    )
    return x509.KeyUsage(**{name: uses.get(name, False) for name in every})


def _alternative(host: str) -> Any:
    with suppress(ValueError):
        return x509.IPAddress(ipaddress.ip_address(host))
    try:
        return x509.RFC822Name(host) if "@" in host else x509.DNSName(host)
    except ValueError:
        raise SubjectError(f"{host!r}: expected a host name or an address") from None


def _sign(made: Any, key: Any) -> Any:
    return made.sign(key, hashes.SHA256())


def _public(certificate: Any) -> bytes:
    data: bytes = certificate.public_bytes(Encoding.PEM)
    return data


def _private(key: Any) -> bytes:
    data: bytes = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    return data
