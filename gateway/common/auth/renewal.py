"""Keep the gateway's certificate valid, and its names current, if the gateway's own CA issued it.

The broker checks ``is_due``, which is cheap, and runs ``python -m gateway.common.auth.renewal`` so that it never loads
``cryptography`` itself. The listeners reload the changed file.

A clock that is not synchronised may be wrong in either direction, so a renewal then only widens the validity.
"""

import json
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

from gateway.common.auth.ca import Authority, CertificateError, Issued
from gateway.common.auth.certificates import read_chain
from gateway.common.system.clock import ntp_synchronised
from gateway.common.util.files import replace
from gateway.common.util.hostname import is_address

AUTOMATIC: Final = "automatic.json"  # the hosts that were added here, as opposed to those the owner asked for
FORMER_ADDRESSES_MAX: Final = 8  # kept, because a port may be down or waiting for DHCP
_DAY_S: Final = 86_400


class _Renewal(NamedTuple):
    name: str
    hosts: tuple[str, ...]
    automatic: tuple[str, ...]
    days: int


def machine_names(hostname: str, addresses: Sequence[str]) -> list[str]:
    """Return all names and addresses that a client may use to reach a flashed gateway."""
    names = [hostname, f"{hostname.partition('.')[0]}.local", "localhost", "127.0.0.1", "::1", *addresses]
    return list(dict.fromkeys(names))


def is_own(folder: Path, path: Path, now_ms: int) -> bool:
    """Return whether the CA in ``folder`` issued this server certificate, so that it is renewed automatically."""
    try:
        return _entry(Authority(folder, now_ms), path) is not None
    except CertificateError:
        return False


def is_due(folder: Path, path: Path, names: Sequence[str], now_ms: int, synchronised: bool = False) -> bool:
    return _plan(folder, path, names, now_ms, synchronised) is not None


def renew(folder: Path, path: Path, names: Sequence[str], now_ms: int, synchronised: bool = False) -> bool:
    """Reissue the certificate if renewal is due, and return whether it was reissued. Raises CertificateError and
    OSError.

    With ``names``, the new certificate covers those names and the hosts that the owner asked for. Otherwise its hosts
    stay the same.
    """
    plan = _plan(folder, path, names, now_ms, synchronised)
    if plan is None:
        return False
    if names:
        note_automatic(folder, [*automatic_hosts(folder), *plan.automatic])  # both, in case the next step fails
    Authority(folder, now_ms).recertify(plan.name, plan.hosts, plan.days, widen=not synchronised)
    if names:
        note_automatic(folder, plan.automatic)
    return True


def note_automatic(folder: Path, hosts: Sequence[str]) -> None:
    replace(folder / AUTOMATIC, json.dumps(list(dict.fromkeys(hosts))).encode())


def _plan(folder: Path, path: Path, names: Sequence[str], now_ms: int, synchronised: bool) -> _Renewal | None:
    try:
        authority = Authority(folder, now_ms)
        entry = _entry(authority, path)
    except CertificateError:  # no CA, or the clock is not set
        return None
    chain, root = read_chain(path), read_chain(authority.certificate)
    now = now_ms // 1000
    if entry is None or not chain or not root or not root[0].not_before <= now < root[0].not_after:
        return None
    hosts = entry.hosts or (entry.name,)
    automatic = automatic_hosts(folder, hosts) if names else ()
    lifetime = entry.expires - entry.issued
    aging = entry.expires - now < lifetime / 3 and entry.expires < root[0].not_after
    has_chain = chain[-1].der == root[0].der
    # Apple's clients refuse a long validity
    too_wide = synchronised and chain[0].not_after - chain[0].not_before > lifetime + 2 * _DAY_S
    if not aging and not too_wide and has_chain and chain[0].not_before <= now and set(names) <= set(hosts):
        return None
    owners = [host for host in hosts if host not in automatic]
    former = [host for host in automatic if host not in names and is_address(host)][:FORMER_ADDRESSES_MAX]
    added = tuple(host for host in (*names, *former) if host not in owners)
    return _Renewal(entry.name, (*added, *owners), added, max(1, round(lifetime / _DAY_S)))


def _entry(authority: Authority, path: Path) -> Issued | None:
    """Find the file's certificate in the CA's index. The owner may have replaced the file with another certificate."""
    chain = read_chain(path)
    if not chain or path.resolve() != (authority.folder / "issued" / f"{path.stem}.crt").resolve():
        return None
    mine = (
        issued for issued in authority.issued() if issued.serial == f"{chain[0].serial:x}" and issued.name == path.stem
    )
    return next((issued for issued in mine if issued.server and not issued.revoked), None)


def automatic_hosts(folder: Path, hosts: tuple[str, ...] = ()) -> tuple[str, ...]:
    """Return the hosts that were added to the certificate automatically. ``hosts`` are all that it covers."""
    try:
        return tuple(map(str, json.loads((folder / AUTOMATIC).read_bytes())))
    except OSError, ValueError, TypeError:  # the first release issued NAME and NAME.local, and kept no record
        return hosts if len(hosts) == 2 and hosts[1] == f"{hosts[0]}.local" else ()


if __name__ == "__main__":
    try:
        renew(Path(sys.argv[1]), Path(sys.argv[2]), sys.argv[3:], time.time_ns() // 1_000_000, ntp_synchronised())
    except (CertificateError, OSError) as failure:
        sys.exit(str(failure))
