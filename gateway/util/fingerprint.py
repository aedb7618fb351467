"""Certificate fingerprints, as the console, the card and ``forebay login`` show them."""

import hashlib


def fingerprint(der: bytes) -> str:
    """Return the SHA-256 of a DER certificate as colon-separated upper-case hex, like ``openssl x509 -fingerprint``."""
    return hashlib.sha256(der).digest().hex(":").upper()
