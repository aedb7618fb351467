"""Certificates for TLS tests: valid, expired and not yet valid authorities, and an intermediate one."""

import datetime
import ssl

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from gateway.common.system.clock import read_clocks

NOW = datetime.datetime.fromtimestamp(read_clocks().wall_ms // 1000, datetime.UTC)
PEM = serialization.Encoding.PEM


class Party:
    """A key and its certificate. Validity is in days from now."""

    def __init__(self, name: str, issuer: Party | None = None, days: tuple[int, int] = (-1, 400), ca: bool = True):
        self.key = ec.generate_private_key(ec.SECP256R1())
        self.name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)])
        issuer = issuer or self
        start, end = (NOW + datetime.timedelta(one) for one in days)
        made = x509.CertificateBuilder(issuer.name, self.name, self.key.public_key(), 1 + len(name), start, end)
        made = made.add_extension(x509.BasicConstraints(ca, None), critical=True)
        self.pem = made.sign(issuer.key, hashes.SHA256()).public_bytes(PEM)

    def with_key(self) -> bytes:
        return self.pem + self.key.private_bytes(PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())

    def crl(self, start: float, end: float) -> bytes:
        made = x509.CertificateRevocationListBuilder(self.name, *(NOW + datetime.timedelta(x) for x in (start, end)))
        return made.sign(self.key, hashes.SHA256()).public_bytes(PEM)


ROOT, OTHER, OLD, EARLY = Party("root"), Party("other"), Party("old", days=(-9, -2)), Party("early", days=(2, 9))
MIDDLE = Party("middle", ROOT)


def handshake(server: ssl.SSLContext, client: ssl.SSLContext) -> ssl.SSLObject:
    """Run a TLS handshake in memory and return the server side. Raises ssl.SSLError."""
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    here = server.wrap_bio(up, down, server_side=True)
    there = client.wrap_bio(down, up, server_hostname="localhost")
    for _ in range(4):
        for side in (there, here):
            try:
                side.do_handshake()
            except ssl.SSLWantReadError:
                pass
    here.do_handshake()
    return here
