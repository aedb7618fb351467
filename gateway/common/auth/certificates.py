"""Read the certificates of the settings, and word their validity."""

import datetime
from pathlib import Path
from typing import Final

from gateway.common.util import certificate_files
from gateway.common.util.pem import Certificate

WARN_S: Final = 30 * 86_400  # before a certificate expires


def read_chain(path: Path) -> list[Certificate]:
    """Return the certificates of a file, leaf first; none if it is missing or damaged."""
    try:
        return certificate_files.read(path).certificates if path.is_file() else []
    except OSError, ValueError:
        return []


def kind_of(setting: str) -> str:
    if setting.endswith((".password", ".password_file", ".creds")):
        return "token"
    return "revocation list" if setting == "tls.crl" else "certificate"


def day(utc_s: int) -> str:
    return (datetime.date(1970, 1, 1) + datetime.timedelta(seconds=utc_s)).isoformat()
