"""Build TLS contexts, and read user names from client certificates."""

import ssl
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple, cast

from gateway.broker.net.tls_files import TlsError as TlsError
from gateway.broker.net.tls_files import load_identity, load_trust
from gateway.common.util.files import file_version
from gateway.common.util.tls_client import system_context

NAME_CHARS_MAX: Final = 1024


VERSIONS = {"1.2": ssl.TLSVersion.TLSv1_2, "1.3": ssl.TLSVersion.TLSv1_3}

type Stamp = tuple[tuple[int, int, int] | None, ...]


class Files(NamedTuple):
    """The files of the TLS listeners."""

    cert: Path
    key: Path
    client_ca: Path | None = None
    crl: Path | None = None
    min_version: str = "1.2"
    ciphers: str = ""
    optional_client_certificate: bool = True

    def stamp(self) -> Stamp:
        """Return a value that changes when a file is modified or replaced."""
        paths = self.cert, self.key, self.client_ca, self.crl
        return tuple(None if path is None else file_version(path) for path in paths)

    def context(self, required: bool = False) -> ssl.SSLContext:
        """Build a server context; ``required`` demands client certificates. Raises TlsError."""
        context = server_context(self.cert, self.key, self.min_version)
        if self.ciphers:
            try:
                context.set_ciphers(self.ciphers)
            except ssl.SSLError:
                raise TlsError(f"tls.ciphers = {self.ciphers!r}: selects no cipher suite") from None
        if self.client_ca is not None and (required or self.optional_client_certificate):
            load_trust(context, self.client_ca, "certificates")
            context.verify_mode = ssl.CERT_REQUIRED if required else ssl.CERT_OPTIONAL
            if self.crl is not None:
                load_trust(context, self.crl, "revocation lists")
                if not context.cert_store_stats()["crl"]:
                    raise TlsError(f"TLS revocation lists {self.crl}: the file contains no CRL")
                context.verify_flags |= ssl.VERIFY_CRL_CHECK_LEAF
        return context


def server_context(cert_file: Path, key_file: Path, min_version: str = "1.2") -> ssl.SSLContext:
    """Build a server context. ``min_version`` is "1.2" or "1.3". Raises TlsError.

    A new certificate needs a new context; existing connections keep the old one.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = VERSIONS[min_version]
    context.options |= ssl.OP_NO_RENEGOTIATION | ssl.OP_NO_COMPRESSION
    load_identity(context, cert_file, key_file)
    return context


def user_of(certificate: object, source: str) -> str:
    """Return the user name in a client certificate's ``cn`` or ``san``; "" if the certificate has no such name."""
    names = cast("dict[str, Any]", certificate)
    found = ""
    if source == "san":
        alternatives = names.get("subjectAltName", ())
        if alternatives:
            _kind, first_name = alternatives[0]
            found = str(first_name)
    else:
        for part in names.get("subject", ()):
            for name, value in part:
                if name == "commonName":
                    found = str(value)
    return found if found.isprintable() and len(found) <= NAME_CHARS_MAX else ""


def serial_of(certificate: object) -> int:
    return int(cast("dict[str, Any]", certificate).get("serialNumber", "0"), 16)


def validity_of(certificate: object) -> tuple[int, int]:
    """Return the start and the end of a client certificate's validity, in UTC seconds; zeros if they are unreadable."""
    fields = cast("dict[str, Any]", certificate)
    try:
        return ssl.cert_time_to_seconds(fields["notBefore"]), ssl.cert_time_to_seconds(fields["notAfter"])
    except KeyError, ValueError:
        return 0, 0


def trusting(ca: Path | None) -> ssl.SSLContext:
    """Build a default client context that trusts only ``ca``, or else the system's CAs. Raises TlsError."""
    if ca is None:
        return system_context()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # the file may hold only an intermediate CA
    load_trust(context, ca)
    return context


def client_context(
    ca: Path | None,
    cert: Path | None,
    key: Path | None,
    *,
    insecure: bool = False,
    verify_name: bool = True,
    alpn: Sequence[str] = (),
    min_version: str = "1.2",
) -> ssl.SSLContext:
    """Build a client context; without ``ca`` it uses the system trust store. Raises TlsError."""
    context = trusting(ca)
    context.minimum_version = VERSIONS[min_version]
    context.options |= ssl.OP_NO_RENEGOTIATION | ssl.OP_NO_COMPRESSION
    context.check_hostname = verify_name and not insecure
    if insecure:
        context.verify_mode = ssl.CERT_NONE
    if alpn:
        context.set_alpn_protocols(list(alpn))
    if cert is not None:
        load_identity(context, cert, key)
    return context
