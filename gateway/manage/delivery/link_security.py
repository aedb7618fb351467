"""Say whether the link to a destination is encrypted, and whether the other side is verified."""

from collections.abc import Iterable
from pathlib import Path
from typing import Final

from gateway.common.settings.groups.output import OutputRow
from gateway.common.settings.groups.uplink import UplinkRow
from gateway.common.settings.known_links import known_links, link_file
from gateway.common.status.sessions import SessionRow

VERIFIED: Final = "encrypted and verified"
UNVERIFIED: Final = "encrypted, but the server is not verified"
ENCRYPTED: Final = "encrypted"  # a client verifies the gateway itself
PLAIN: Final = "not encrypted"
UNKNOWN: Final = "not known until it connects"


def link_of_output(row: OutputRow, data_dir: Path) -> str:
    if not row.offers("strict_link"):
        return VERIFIED if row.uses_tls else PLAIN
    if row.sslmode == "disable":
        return PLAIN
    if row.uses_tls:
        return VERIFIED if row.sslmode.startswith("verify") else UNVERIFIED
    links = known_links(link_file(data_dir, row.name)) or {}
    own = [link for key, link in links.items() if key.endswith(f" {row.url}")]
    if not own:
        return UNKNOWN
    return UNVERIFIED if all(link.is_encrypted for link in own) else PLAIN


def link_of_uplink(row: UplinkRow) -> str:
    """The weakest of its addresses counts."""
    return link_of_address(row, all(address.tls for address in row.addresses))


def link_of_address(row: UplinkRow, uses_tls: bool) -> str:
    if not uses_tls:
        return PLAIN
    return UNVERIFIED if row.insecure else VERIFIED


def link_of_clients(sessions: Iterable[SessionRow]) -> str:
    encrypted = [session.get("encrypted", False) for session in sessions if session["connected"]]
    if not encrypted:
        return UNKNOWN
    return ENCRYPTED if all(encrypted) else PLAIN
