"""Tell when the certificate of each client expires, and which are revoked. Times are UTC seconds."""

import functools
from collections.abc import Container, Iterable, Mapping, Sequence
from pathlib import Path

from gateway.common.auth.ca import INDEX, CertificateError, Issued, read_index
from gateway.common.util.files import FileVersion, file_version


def issued_in(folder: Path) -> Sequence[Issued]:
    """Return the certificates that the gateway's CA has issued to clients; none if there is no readable index."""
    return _read(folder, file_version(folder / INDEX))


def revoked_in(folder: Path) -> set[int]:
    """Return the serial numbers of the revoked ones. They are random, so no other CA's certificate has one."""
    return {int(issued.serial, 16) for issued in issued_in(folder) if issued.revoked}


@functools.lru_cache(1)
def _read(folder: Path, _version: FileVersion) -> Sequence[Issued]:
    try:
        return [issued for issued in read_index(folder) if not issued.server]
    except CertificateError:
        return []


def certificate_ends(issued: Iterable[Issued], presented: Mapping[str, int], removed: Container[str]) -> dict[str, int]:
    """Return them by user. The one that was last ``presented`` counts, since a renewed one may not be installed."""
    ends: dict[str, int] = {}
    revoked: set[tuple[str, int]] = set()
    for certificate in issued:
        if certificate.revoked:
            revoked.add((certificate.name, certificate.expires))
            ends.pop(certificate.name, None)
        else:
            ends[certificate.name] = certificate.expires
    ends |= {user: end for user, end in presented.items() if (user, end) not in revoked}
    return {user: end for user, end in ends.items() if user not in removed}
