"""The content of certificate and key files, the order of a chain, and their text as PEM."""

import base64
import dataclasses
from collections.abc import Sequence
from typing import Final, NamedTuple

NEVER: Final = 253_402_300_799  # the latest time in X.509


class PemError(ValueError):
    """An invalid certificate or key file. The message names the fault."""


class Certificate(NamedTuple):
    """Times are UTC seconds. Names are in lower case, since equal names may differ in case."""

    der: bytes
    serial: int
    issuer: str
    subject: str
    not_before: int
    not_after: int


class RevocationList(NamedTuple):
    """Its times and its name are as in a certificate."""

    der: bytes
    issuer: str
    not_before: int
    not_after: int


@dataclasses.dataclass(slots=True)
class Bundle:
    """The content of one file. Keys are PEM blocks."""

    certificates: list[Certificate] = dataclasses.field(default_factory=list)
    keys: list[str] = dataclasses.field(default_factory=list)
    crls: list[RevocationList] = dataclasses.field(default_factory=list)

    def pem(self) -> str:
        certificates = [block("CERTIFICATE", certificate.der) for certificate in self.certificates]
        crls = [block("X509 CRL", crl.der) for crl in self.crls]
        return "".join(certificates + crls + self.keys)


def block(label: str, der: bytes) -> str:
    encoded = base64.b64encode(der).decode()
    lines = [encoded[at : at + 64] for at in range(0, len(encoded), 64)]
    return "\n".join([f"-----BEGIN {label}-----", *lines, f"-----END {label}-----", ""])


def chain_order(certificates: Sequence[Certificate], leaf: Certificate | None = None) -> list[Certificate]:
    """Put the leaf first and each issuer after its subject; unrelated certificates follow, duplicates are dropped.

    The default leaf is the first certificate that has issued none of the others.
    """
    rest, chain = list(dict.fromkeys([*leaves(certificates), *certificates])), []
    following = leaf or next(iter(rest), None)
    while following is not None:
        chain.append(following)
        rest.remove(following)
        following = next((certificate for certificate in rest if certificate.subject == chain[-1].issuer), None)
    return chain + rest


def leaves(certificates: Sequence[Certificate]) -> list[Certificate]:
    """Return the certificates that have issued none of the others."""
    issuers = {certificate.issuer for certificate in certificates if certificate.issuer != certificate.subject}
    return [certificate for certificate in dict.fromkeys(certificates) if certificate.subject not in issuers]
