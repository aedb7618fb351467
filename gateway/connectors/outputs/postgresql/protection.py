"""Choose the TLS mode and the methods of login that an output accepts from a server.

A server that is not verified may be a false one. So it gets no plain password, and a link that has once been encrypted
or has used SCRAM stays so. The address overrules this with ``sslmode`` and ``require_auth``.
"""

import ipaddress
from pathlib import Path
from typing import Final, NamedTuple

from gateway.common.settings.groups.output import OutputRow
from gateway.common.settings.known_links import MD5, METHODS, PLAIN, SCRAM, KnownLink, key_of, known_links, note_link
from gateway.common.settings.postgresql_url import parse_postgresql_url

# libpq's ``require_auth`` for each method. It admits the stronger ones too, and a login without a password.
AT_LEAST: Final = {SCRAM: f"!{PLAIN},!{MD5}", MD5: f"!{PLAIN}", PLAIN: None}
_OPTIONAL_TLS: Final = ("allow", "prefer")


class Protection(NamedTuple):
    sslmode: str
    methods: tuple[str, ...]  # to try in turn, since libpq does not tell which one it has used


def protection_for(row: OutputRow, host: str, port: int) -> Protection:
    options, links = parse_postgresql_url(row.url).options, known_links(row.link_file)
    known = (links or {}).get(key_of(row.url, host, port))
    # An output of an earlier release has whatever its servers offer at first.
    is_inherited = not row.strict_link and (links is None or any(key.endswith(f" {row.url}") for key in links))
    sslmode = row.sslmode
    needs_choice = "sslmode" not in options and not is_inherited and not _is_this_computer(host)
    if sslmode in _OPTIONAL_TLS and (needs_choice or (known is not None and known.is_encrypted)):
        sslmode = "require"

    if "require_auth" in options:
        return Protection(sslmode, (options["require_auth"],))
    if sslmode.startswith("verify"):
        return Protection(sslmode, METHODS)
    if known is not None and known.method:
        weakest = known.method
    else:
        weakest = PLAIN if is_inherited and known is None else MD5
    return Protection(sslmode, METHODS[: METHODS.index(weakest) + 1])


def note_login(row: OutputRow, file: Path, host: str, port: int, login: KnownLink) -> None:
    """Record a login that has succeeded. Its method is the weakest that a later link without verification may use."""
    key = key_of(row.url, host, port)
    known = (known_links(file) or {}).get(key)
    is_plain_by_verification = login.method == PLAIN and row.sslmode.startswith("verify")
    if not login.method or is_plain_by_verification:
        login = KnownLink(login.is_encrypted, "" if known is None else known.method)
    note_link(file, key, login)


def _is_this_computer(host: str) -> bool:
    if host == "localhost" or host.startswith("/"):  # the latter is the folder of a socket
        return True
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False
