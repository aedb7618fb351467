"""Validate a PEM file with certificates, private keys or revocation lists."""

import base64
import binascii
import re
from typing import Final

_BLOCK: Final = re.compile(r"-----BEGIN ([A-Z0-9 ]{1,40})-----([^-]*)-----END \1-----")
_LABELS: Final = ("CERTIFICATE", "X509 CRL", "PRIVATE KEY", "RSA PRIVATE KEY", "EC PRIVATE KEY", "EC PARAMETERS")


class PemError(ValueError):
    """The message names what is wrong with the file."""


def normalized(data: bytes) -> str:
    """Return the file's PEM blocks without other text. Raises PemError if one is truncated, damaged or unusable."""
    text = data.decode("utf-16" if data[:2] in (b"\xff\xfe", b"\xfe\xff") else "ascii", errors="replace")
    if "ENCRYPTED PRIVATE KEY" in text or "Proc-Type: 4,ENCRYPTED" in text:
        raise PemError("the key is encrypted; remove its passphrase with: openssl pkey -in FILE -out NEW")
    blocks = _BLOCK.findall(text)
    if len(blocks) < text.count("-----BEGIN"):
        raise PemError("a PEM block has no END line: the file is truncated")
    if not blocks:
        raise PemError("expected PEM text with a line such as -----BEGIN CERTIFICATE-----")
    return "".join(_block(label, body) for label, body in blocks)


def _block(label: str, body: str) -> str:
    if label not in _LABELS:
        raise PemError(f"contains a {label}: expected certificates, a private key or revocation lists")
    encoded = "".join(body.split())
    try:
        der = base64.b64decode(encoded, validate=True)
    except (binascii.Error, ValueError):
        der = b""
    if len(der) < 2 or _length(der) != len(der):
        raise PemError(f"a {label} block is damaged or truncated")
    lines = [encoded[at : at + 64] for at in range(0, len(encoded), 64)]
    return "\n".join([f"-----BEGIN {label}-----", *lines, f"-----END {label}-----", ""])


def _length(der: bytes) -> int:
    """Return the length that a DER value declares, with its header."""
    if der[1] < 0x80:
        return 2 + der[1]
    header = 2 + (der[1] & 0x7F)
    return header + int.from_bytes(der[2:header])
