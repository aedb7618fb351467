"""The certificate with which the gateway identifies itself to OPC UA servers. It is made on first use."""

import datetime
import socket
import uuid
from pathlib import Path
from typing import Final, NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from gateway.common.util.files import copy_owner, locked, make_folder, replace

FILE: Final = "certs/opcua-client.pem"  # in the data folder, where backups include it; holds the key too
# A PLC's clock is often wrong, and nobody should have to visit each PLC to renew the certificate.
_VALID: Final = datetime.datetime(2000, 1, 1), datetime.datetime(2049, 12, 31)


class Identity(NamedTuple):
    certificate: x509.Certificate
    key: rsa.RSAPrivateKey

    @property
    def der(self) -> bytes:
        return self.certificate.public_bytes(serialization.Encoding.DER)

    @property
    def pem(self) -> str:
        return self.certificate.public_bytes(serialization.Encoding.PEM).decode()

    @property
    def uri(self) -> str:
        names = self.certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        return names.get_values_for_type(x509.UniformResourceIdentifier)[0]


def load(data_dir: Path) -> Identity:
    """Raises OSError, and ValueError for a damaged file."""
    path = data_dir / FILE
    if not path.exists():
        if not path.parent.exists():
            make_folder(path.parent, 0o700)
            copy_owner(path.parent, data_dir)
        with locked(path):
            if not path.exists():
                replace(path, _new())
    data = path.read_bytes()
    key = serialization.load_pem_private_key(data, None)
    if not isinstance(key, rsa.RSAPrivateKey):
        raise ValueError("it has no RSA key")
    return Identity(x509.load_pem_x509_certificate(data), key)


def _new() -> bytes:
    key, host = rsa.generate_private_key(65537, 2048), socket.gethostname()
    name = x509.Name(
        [
            x509.NameAttribute(NameOID.COMMON_NAME, f"Forebay@{host}"[:64]),
            x509.NameAttribute(NameOID.ORGANIZATION_NAME, "Forebay"),
        ]
    )
    names = [x509.UniformResourceIdentifier(f"urn:forebay:{uuid.uuid4()}"), x509.DNSName(host)]
    builder = x509.CertificateBuilder(name, name, key.public_key(), x509.random_serial_number(), *_VALID)
    for extension, critical in (
        (x509.SubjectAlternativeName(names), False),
        (x509.BasicConstraints(False, None), True),
        # signing, non-repudiation, both kinds of encipherment and, since it is self-signed, certificate signing
        (x509.KeyUsage(True, True, True, True, False, True, False, False, False), True),
        (x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH, ExtendedKeyUsageOID.SERVER_AUTH]), False),
        (x509.SubjectKeyIdentifier.from_public_key(key.public_key()), False),
        (x509.AuthorityKeyIdentifier.from_issuer_public_key(key.public_key()), False),
    ):
        builder = builder.add_extension(extension, critical)
    pem = serialization.Encoding.PEM
    private = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    return builder.sign(key, hashes.SHA256()).public_bytes(pem) + private
