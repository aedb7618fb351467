"""Read the serial number and validity of certificates without ``cryptography``, which is large and optional."""

import datetime
from pathlib import Path
from typing import Final, NamedTuple

from gateway.common.util import der, pem

WARN_S: Final = 30 * 86_400  # before a certificate expires


class Certificate(NamedTuple):
    """A certificate's serial number and validity. Times are UTC seconds."""

    der: bytes
    serial: int
    not_before: int
    not_after: int


def read_chain(path: Path) -> list[Certificate]:
    """Return the certificates of a file, leaf first; none if it is missing or damaged."""
    try:
        return [parse(certificate) for certificate in pem.read(path).certificates] if path.is_file() else []
    except (OSError, ValueError):
        return []


def parse(certificate: bytes) -> Certificate:
    """Raises ValueError."""
    serial, _, _, validity, *_ = der.certificate_fields(certificate)
    not_before, not_after = map(seconds, der.elements(validity.content))
    return Certificate(certificate, int.from_bytes(serial.content, "big"), not_before, not_after)


def kind_of(setting: str) -> str:
    if setting.endswith((".password", ".password_file", ".creds")):
        return "token"
    return "revocation list" if setting == "tls.crl" else "certificate"


def day(utc_s: int) -> str:
    return (datetime.date(1970, 1, 1) + datetime.timedelta(seconds=utc_s)).isoformat()


def seconds(time: der.Element) -> int:
    text = time.content.decode("ascii")
    if time.tag == der.TIMES[0]:
        text = ("19" if text >= "50" else "20") + text
    return int(datetime.datetime.fromisoformat(f"{text[:8]}T{text[8:]}").timestamp())
