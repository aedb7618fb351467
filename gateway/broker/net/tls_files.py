"""Load certificate files of any usual format into a TLS context. OpenSSL itself reads only ordered PEM."""

import os
import ssl
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final
lazy import tempfile  # 0.5 MB with shutil, which the broker does not need on Linux

from gateway.common.system.memory_file import memory_file
from gateway.common.util import certificate_files, pem

LEAVES_MAX: Final = 16  # certificates of one file that are tried against the key


class TlsError(Exception):
    """A certificate, key or revocation list cannot be used. The message is one line and names the file."""


class TlsFileError(TlsError):
    """One file cannot be loaded. ``reason`` is the message without the name of the file."""

    def __init__(self, what: str, path: Path, reason: str) -> None:
        super().__init__(f"TLS {what} {path}: {reason}")
        self.reason = reason


def load_identity(context: ssl.SSLContext, cert: Path, key: Path | None) -> None:
    """Load a certificate chain and its key, which may be in the same file. Raises TlsError."""
    try:
        certificates, keys = _read(cert, "certificate").certificates, _read(key or cert, "key").keys
    except TlsError:
        if not _loads(cert, key):  # OpenSSL knows some rare formats
            raise
        context.load_cert_chain(cert, key, _no_passphrase)
        return
    if not certificates:
        raise TlsError(f"TLS certificate {cert}: the file contains no certificate; is it swapped with the key?")
    if not keys:
        raise TlsError(f"TLS key {key or cert}: the file contains no private key")
    errors: list[str] = []
    for leaf in certificates[:LEAVES_MAX]:
        with _as_file(pem.Bundle(pem.chain_order(certificates, leaf), keys)) as path:
            if _loads(path, None, errors):
                if leaf not in (pem.leaves(certificates) or certificates):  # peers would get the CA as the identity
                    raise TlsError(
                        f"TLS key {key or cert}: this is the CA's key: expected that of the certificate {cert}"
                    )
                context.load_cert_chain(path)
                return
    reason = errors[0]
    if "mismatch" in reason or "no certificate assigned" in reason:
        reason = "the key does not belong to this certificate (key values mismatch)"
    raise TlsError(f"TLS certificate {cert} with key {key or cert}: {reason}")


def load_trust(context: ssl.SSLContext, path: Path, what: str = "CA") -> None:
    """Load CA certificates and revocation lists. Raises TlsError."""
    try:
        bundle = _read(path, what)
    except TlsError as error:
        try:
            context.load_verify_locations(path)
        except OSError:
            raise error from error.__cause__
        return
    if not bundle.certificates and not bundle.crls:
        raise TlsFileError(what, path, "the file contains only a private key")
    try:
        with _as_file(pem.Bundle(bundle.certificates, [], bundle.crls)) as converted:
            context.load_verify_locations(converted)
    except OSError as error:
        raise TlsFileError(what, path, _reason(error)) from error


def _read(path: Path, what: str) -> pem.Bundle:
    try:
        return certificate_files.read(path)
    except OSError as error:
        raise TlsFileError(what, path, str(error.strerror)) from error
    except pem.PemError as error:
        raise TlsFileError(what, path, str(error)) from None


def _loads(cert: Path, key: Path | None, errors: list[str] | None = None) -> bool:
    """Try loading the files into a spare TLS context, since a failed load leaves a context partly changed."""
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(cert, key, _no_passphrase)
    except (OSError, ValueError) as error:  # ssl.SSLError is an OSError
        if errors is not None:
            errors.append(_reason(error))
        return False
    return True


def _no_passphrase() -> str:
    raise ValueError("the key is encrypted")  # without a callback, OpenSSL would ask on the terminal


def _reason(error: Exception) -> str:
    if isinstance(error, ssl.SSLError):
        return error.reason.replace("_", " ").lower() if error.reason else "the content is damaged"
    return str(getattr(error, "strerror", None) or error)


@contextmanager
def _as_file(bundle: pem.Bundle) -> Iterator[Path]:
    """Give OpenSSL a path for the bundle. On Linux, the key stays in memory."""
    try:
        if sys.platform == "linux" and os.path.isdir("/proc/self/fd"):
            with open(memory_file("tls"), "w", encoding="utf-8") as file:
                file.write(bundle.pem())
                file.flush()
                yield Path(f"/proc/self/fd/{file.fileno()}")
        else:
            with tempfile.TemporaryDirectory() as folder:
                path = Path(folder) / "bundle.pem"
                path.write_text(bundle.pem(), encoding="utf-8")
                yield path
    except ssl.SSLError:
        raise
    except OSError as error:  # out of descriptors or memory
        raise TlsError(f"TLS files cannot be loaded: {error.strerror}") from error
