"""The names and addresses by which clients reach the container's host."""

import contextlib
import re
import sys

from gateway.auth import renewal
from gateway.provisioning.effects import Places, hostname
from gateway.system.container import HOSTS_VARIABLE
from gateway.util.files import replace
from gateway.util.hostname import is_address, is_host


def remember(places: Places, given: str) -> list[str]:
    """Store and return the hosts in ``given``; without any, return those that were given last.

    A new container is easily started without the variable, and devices that verify a name would then be locked out.
    Call this before the new container's host name is stored. Raises OSError.
    """
    path, hosts = places.own / "hosts", []
    for word in given.replace(",", " ").split():
        if is_address(word.strip("[]")) or (is_host(word) and re.fullmatch(r"(\*\.)?[\w.-]+", word)):
            hosts.append(word.strip("[]"))
        else:
            print(f"forebay: {HOSTS_VARIABLE}: {word} is ignored: expected a host name or IP address", file=sys.stderr)
    if hosts:
        replace(path, "\n".join(hosts).encode())
        return hosts
    with contextlib.suppress(FileNotFoundError):
        return path.read_text().split()
    # A volume of 0.3.0 has the names only in its certificate. The renewal keeps former addresses itself.
    own = renewal.machine_names(hostname(places), ())
    return [one for one in renewal.automatic_hosts(places.data / "ca") if one not in own and not is_address(one)]
