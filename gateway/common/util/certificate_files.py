"""Read certificates, private keys and revocation lists from PEM, DER, PKCS#7 and PKCS#12.

``x509_reader`` does the decoding. Its library takes 12 MB, so a process that does not have it yet asks a child process.
"""

import base64
import functools
import json
import pickle
import re
import subprocess
import sys
from pathlib import Path
from typing import Final

from gateway.common.errors import reraised
from gateway.common.util.pem import Bundle, PemError, block, chain_order
from gateway.common.util.python_command import python_command
lazy from gateway.common.util.x509_reader import bundle_or_error

BYTES_MAX: Final = 1 << 20
READER_S_MAX: Final = 60
_FILES_CACHED: Final = 32
_BLOCK: Final = re.compile(r"-----BEGIN ([A-Z0-9 #]{1,40})-----((?:[^-]|-(?!----))*+)-----END \1-----")
_KEY_LABELS: Final = ("PRIVATE KEY", "RSA PRIVATE KEY", "EC PRIVATE KEY", "DSA PRIVATE KEY")
_DECODED_LABELS: Final = ("CERTIFICATE", "X509 CRL", "ENCRYPTED PRIVATE KEY", "PKCS7", "SIGNED DATA", "CMS")
_HARMLESS_LABELS: Final = ("EC PARAMETERS", "DH PARAMETERS")
_OTHER_FORMATS: Final = (
    (b"\xfe\xed\xfe\xed", "a Java keystore (JKS): export it with keytool -importkeystore -deststoretype PKCS12"),
    (b"PuTTY-User-Key", "a PuTTY key: expected the key of a TLS certificate"),
    (b"PK\x03\x04", "a ZIP archive: unpack it"),
)
_EXPECTED: Final = "expected certificates, a private key or revocation lists as PEM, DER, PKCS#7 or PKCS#12"

type Part = tuple[bytes, str]
"""One encoded value of a file, and the error to give if it cannot be decoded."""


def read(path: Path) -> Bundle:
    """Read and parse a certificate, key or revocation list file. Raises OSError and PemError."""
    with path.open("rb") as file:
        return parse(file.read(BYTES_MAX + 1))


def normalized(data: bytes, passphrase: bytes | None = None) -> str:
    """Return a file's content as PEM, without encryption or other text. Raises PemError."""
    return parse(data, passphrase).pem()


def parse(data: bytes, passphrase: bytes | None = None) -> Bundle:
    """Return a file's content, with the certificates in chain order. Raises PemError."""
    if len(data) > BYTES_MAX:
        raise PemError(f"expected at most {BYTES_MAX} bytes")
    for start, kind in _OTHER_FORMATS:
        if data.startswith(start):
            raise PemError(f"the file is {kind}")
    text = data.decode(json.detect_encoding(data), errors="replace")
    is_pem = "-----BEGIN" in text
    keys, parts = _split(text) if is_pem else ([], [(data, f"the file is damaged, or of another kind: {_EXPECTED}")])
    found = _decoded(tuple(parts), passphrase) if parts else Bundle()
    if isinstance(found, PemError):
        raise PemError(str(found))
    if not (keys or found.certificates or found.keys or found.crls):
        raise PemError(_EXPECTED)
    return Bundle(chain_order(found.certificates), keys + found.keys, list(found.crls))


def _split(text: str) -> tuple[list[str], list[Part]]:
    """Return the plain keys of a PEM file, which need no decoding, and its other parts."""
    blocks = list(_BLOCK.finditer(text))
    if len(blocks) < text.count("-----BEGIN"):
        raise PemError("a PEM block has no END line: the file is truncated")
    keys: list[str] = []
    parts: list[Part] = []
    for found in blocks:
        label, body = found[1], found[2]
        damage = f"a {label} block is damaged or truncated"
        is_for_openssl_alone = "TRUSTED" in label
        if "Proc-Type: 4,ENCRYPTED" in body:
            parts.append((found[0].encode(), damage))
        elif label in _KEY_LABELS:
            keys.append(block(label, _from_base64(body, damage)))
        elif label.endswith(_DECODED_LABELS) and not is_for_openssl_alone:
            parts.append((_from_base64(body, damage), damage))
        elif label == "OPENSSH PRIVATE KEY":
            raise PemError("contains an OpenSSH key: expected the key of a TLS certificate")
        elif is_for_openssl_alone or (len(blocks) == 1 and label not in _HARMLESS_LABELS):
            raise PemError(f"contains a {label}: {_EXPECTED}")
    return keys, parts


def _from_base64(body: str, damage: str) -> bytes:
    try:
        return base64.b64decode("".join(body.split()), validate=True)
    except ValueError:
        raise PemError(damage) from None


@functools.lru_cache(_FILES_CACHED)
def _decoded(parts: tuple[Part, ...], passphrase: bytes | None) -> Bundle | PemError:
    """The error is returned, so that it is cached too: the broker reads its files every few seconds."""
    if "cryptography.x509" in sys.modules:
        return bundle_or_error(parts, passphrase)
    command = python_command(f"{__package__}.x509_reader")
    with reraised((OSError, subprocess.TimeoutExpired), as_=PemError, about="the reader of certificates has failed"):
        reader = subprocess.run(
            command, input=pickle.dumps((parts, passphrase)), capture_output=True, timeout=READER_S_MAX, check=False
        )
    if reader.returncode:
        last_line = reader.stderr.decode(errors="replace").strip().rpartition("\n")[2]
        raise PemError(f"the reader of certificates has failed: {last_line or f'exit status {reader.returncode}'}")
    found: Bundle | PemError = pickle.loads(reader.stdout)
    return found
