"""Decode certificates, revocation lists and keys with ``cryptography``.

As a program, it reads the pickled arguments of ``bundle_or_error`` from its standard input, and prints the result.
"""

import contextlib
import pickle
import sys
import warnings
from collections.abc import Iterable
from typing import Final

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, pkcs7, pkcs12

from gateway.common.util.pem import NEVER, Bundle, Certificate, PemError, RevocationList

_CONVERT: Final = "forebay cert upload FILE --passphrase-file PATH stores a copy without it"
_PKCS12_VERSION: Final = b"\x02\x01\x03"  # which follows the file's length
_NOT_THIS_KIND: Final = (ValueError, UnsupportedAlgorithm, x509.InvalidVersion)


def bundle_or_error(parts: Iterable[tuple[bytes, str]], passphrase: bytes | None) -> Bundle | PemError:
    """Each part is one encoded value, with the error to give if it is of no known kind."""
    bundle = Bundle()
    with warnings.catch_warnings(action="ignore"):  # about BER, which Windows writes, and about odd serial numbers
        for data, error_text in parts:
            try:
                found = _public_content(data) or _private_content(data, passphrase or None)
            except PemError as error:
                return error
            if found is None:
                return PemError(error_text)
            bundle.certificates += found.certificates
            bundle.keys += found.keys
            bundle.crls += found.crls
    return bundle


def _public_content(data: bytes) -> Bundle | None:
    with contextlib.suppress(*_NOT_THIS_KIND):
        return Bundle([_certificate(x509.load_der_x509_certificate(data))])
    with contextlib.suppress(*_NOT_THIS_KIND):
        return Bundle(crls=[_revocation_list(x509.load_der_x509_crl(data))])
    with contextlib.suppress(*_NOT_THIS_KIND):
        return Bundle([_certificate(found) for found in pkcs7.load_der_pkcs7_certificates(data)])
    try:
        x509.load_der_x509_csr(data)
    except _NOT_THIS_KIND:
        return None
    raise PemError("this is a certificate request: have it signed by your CA, and use the certificate")


def _private_content(data: bytes, passphrase: bytes | None) -> Bundle | None:
    if _PKCS12_VERSION in data[2:9]:
        return _pkcs12_content(data, passphrase)
    load = serialization.load_pem_private_key if data.startswith(b"-----") else serialization.load_der_private_key
    try:
        return Bundle(keys=[_plain(load(data, None))])
    except _NOT_THIS_KIND:
        return None
    except TypeError:  # the library's sign that the key is encrypted
        if passphrase is None:
            fix = f"{_CONVERT}, as does openssl pkey -in FILE -out NEW"
            raise PemError(f"the key is encrypted with a passphrase: {fix}") from None
    try:
        return Bundle(keys=[_plain(load(data, passphrase))])
    except _NOT_THIS_KIND:
        raise PemError("the passphrase of the encrypted key is wrong, or the key is damaged") from None


def _pkcs12_content(data: bytes, passphrase: bytes | None) -> Bundle:
    try:
        key, leaf, others = pkcs12.load_key_and_certificates(data, passphrase)
    except _NOT_THIS_KIND:
        if passphrase:
            raise PemError("the passphrase of this PKCS#12 (PFX) file is wrong, or the file is damaged") from None
        fix = f"{_CONVERT}, as does openssl pkcs12 -in FILE -nodes -out NEW"
        raise PemError(f"this PKCS#12 (PFX) file needs a passphrase: {fix}") from None
    certificates = [_certificate(found) for found in (leaf, *others) if found is not None]
    return Bundle(certificates, [] if key is None else [_plain(key)])


def _certificate(found: x509.Certificate) -> Certificate:
    return Certificate(
        found.public_bytes(Encoding.DER),
        found.serial_number,
        _name(found.issuer),
        _name(found.subject),
        int(found.not_valid_before_utc.timestamp()),
        int(found.not_valid_after_utc.timestamp()),
    )


def _revocation_list(found: x509.CertificateRevocationList) -> RevocationList:
    not_after = NEVER if found.next_update_utc is None else int(found.next_update_utc.timestamp())
    not_before = int(found.last_update_utc.timestamp())
    return RevocationList(found.public_bytes(Encoding.DER), _name(found.issuer), not_before, not_after)


def _name(name: x509.Name) -> str:
    return name.rfc4514_string().lower()


def _plain(key: PrivateKeyTypes) -> str:
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()


if __name__ == "__main__":
    pickle.dump(bundle_or_error(*pickle.load(sys.stdin.buffer)), sys.stdout.buffer)
