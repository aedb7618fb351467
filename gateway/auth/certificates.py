"""Read the serial number and validity of certificates without ``cryptography``, which is large and optional."""

import base64
import datetime
import re
from pathlib import Path
from typing import Final, NamedTuple

_PEM: Final = re.compile(rb"-----BEGIN CERTIFICATE-----([A-Za-z0-9+/=\s]*)-----END CERTIFICATE-----")
_FILE_BYTES_MAX: Final = 1 << 20
_VERSION_TAG: Final = 0xA0
_UTC_TIME_TAG: Final = 0x17


class Certificate(NamedTuple):
    """Times are UTC seconds."""

    der: bytes
    serial: int
    not_before: int
    not_after: int


def read_chain(path: Path) -> list[Certificate]:
    """Return the certificates of a PEM file; none if it is missing or damaged."""
    try:
        if not path.is_file():
            return []
        with path.open("rb") as file:
            return [_parse(base64.b64decode(body)) for body in _PEM.findall(file.read(_FILE_BYTES_MAX))]
    except (OSError, ValueError, IndexError):
        return []


def _parse(der: bytes) -> Certificate:
    """Walk TBSCertificate (RFC 5280, 4.1): optional version, serial number, algorithm, issuer, validity."""
    certificate = _elements(der)[0][1]
    fields = [content for tag, content in _elements(_elements(certificate)[0][1]) if tag != _VERSION_TAG]
    not_before, not_after = (_seconds(*element) for element in _elements(fields[3]))
    return Certificate(der, int.from_bytes(fields[0], "big"), not_before, not_after)


def _elements(data: bytes) -> list[tuple[int, bytes]]:
    """Split DER into (tag, content)."""
    found, at = [], 0
    while at < len(data):
        tag, length, at = data[at], data[at + 1], at + 2
        if length & 0x80:
            count = length & 0x7F
            length, at = int.from_bytes(data[at : at + count], "big"), at + count
        found.append((tag, data[at : at + length]))
        at += length
    return found


def _seconds(tag: int, content: bytes) -> int:
    text = content.decode("ascii")
    if tag == _UTC_TIME_TAG:
        text = ("19" if text >= "50" else "20") + text
    return int(datetime.datetime.fromisoformat(f"{text[:8]}T{text[8:]}").timestamp())
