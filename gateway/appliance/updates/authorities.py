"""The certificate authorities (CAs) whose updates a gateway installs.

The running image has one CA built in. An admin can add others, which are stored on the data partition and so outlast
updates.
"""

from pathlib import Path
from typing import Final

lazy from cryptography import x509

from gateway.common.auth.certificates import read_chain
from gateway.common.installation.slots import Appliance
from gateway.common.status.appliance import UpdateAuthority
from gateway.common.util import certificate_files, pem
from gateway.common.util.files import make_folder, replace_durably
from gateway.common.util.fingerprint import fingerprint

BUILT_IN: Final = "etc/rauc/keyring.pem"
AUTHORITIES_MAX: Final = 8
_STORED: Final = "authorities.pem"


class AuthorityError(Exception):
    """A change of the trusted CAs was refused. The message is one line for the user."""


def trusted_pem(where: Appliance) -> str:
    """Return the certificates of all trusted CAs."""
    return pem.Bundle(_trusted(where)).pem()


def stored_pem(where: Appliance) -> str:
    """Return the certificates on the data partition; "" unless an admin has added a CA."""
    return pem.Bundle(read_chain(_stored_path(where))).pem()


def store(where: Appliance, text: str) -> None:
    """Replace the certificates on the data partition. Raises OSError."""
    make_folder(where.state_dir)
    replace_durably(_stored_path(where), text.encode(), 0o644)


def are_trusted(where: Appliance, text: str) -> bool:
    """Tell whether storing these certificates would add no CA. Raises PemError."""
    return not text or set(certificate_files.parse(text.encode()).certificates) <= set(_trusted(where))


def listing(where: Appliance) -> list[UpdateAuthority]:
    built_in = read_chain(where.root / BUILT_IN)
    return [describe(certificate, certificate in built_in) for certificate in _trusted(where)]


def describe(certificate: pem.Certificate, is_built_in: bool = False) -> UpdateAuthority:
    name = x509.load_der_x509_certificate(certificate.der).subject.rfc4514_string().removeprefix("CN=")
    return {"name": name, "fingerprint": fingerprint(certificate.der), "built_in": is_built_in}


def parse(data: bytes) -> pem.Certificate:
    """Return the one root CA certificate in a file. Raises AuthorityError."""
    expected = "expected the certificate of the CA that signs the updates, such as a release's signing-ca.crt"
    try:
        found = certificate_files.parse(data)
    except pem.PemError:
        raise AuthorityError(f"the file is not a certificate: {expected}") from None
    if found.keys:
        raise AuthorityError(f"the file contains a private key: {expected}")
    if len(found.certificates) != 1:
        raise AuthorityError(f"the file contains {len(found.certificates)} certificates: {expected}")
    try:
        certificate = x509.load_der_x509_certificate(found.certificates[0].der)
        is_ca = certificate.extensions.get_extension_for_class(x509.BasicConstraints).value.ca
        is_root = is_ca and certificate.issuer == certificate.subject
    except ValueError, x509.ExtensionNotFound:
        is_root = False
    if not is_root:
        raise AuthorityError(f"the certificate does not belong to a root CA: {expected}")
    return found.certificates[0]


def with_added(where: Appliance, certificate: pem.Certificate) -> str:
    """Return what to store so that this CA is trusted too. Raises AuthorityError.

    The built-in CA is stored as well, so that the owner's updates still install after an image of the other CA.
    """
    certificates = list(dict.fromkeys([*_trusted(where), certificate]))
    if len(certificates) > AUTHORITIES_MAX:
        raise AuthorityError(f"the gateway trusts {AUTHORITIES_MAX} CAs already: remove one first")
    return pem.Bundle(certificates).pem()


def without(where: Appliance, unwanted: str) -> str:
    """Return what to store so that the CA with this fingerprint is no longer trusted. Raises AuthorityError."""
    digits = unwanted.replace(":", "").strip().upper()
    matches = [found for found in _trusted(where) if fingerprint(found.der).replace(":", "").upper() == digits]
    if not matches:
        raise AuthorityError(f"no trusted CA has the fingerprint {unwanted[:100]}; forebay update trusted lists them")
    if matches[0] in read_chain(where.root / BUILT_IN):
        raise AuthorityError("this CA is built into the running version: first install an update of another CA")
    return pem.Bundle([found for found in read_chain(_stored_path(where)) if found != matches[0]]).pem()


def _trusted(where: Appliance) -> list[pem.Certificate]:
    return list(dict.fromkeys([*read_chain(where.root / BUILT_IN), *read_chain(_stored_path(where))]))


def _stored_path(where: Appliance) -> Path:
    return where.state_dir / _STORED
