"""The gateway's CA and certificate, and the files on the card that let a user verify them."""

import contextlib
import ssl
import tomllib
from collections.abc import Collection, Sequence
from pathlib import Path
from typing import Final

from gateway.appliance.provisioning import pair_section
from gateway.appliance.provisioning.effects import Places, hostname, set_keys
from gateway.appliance.provisioning.host import read_host
from gateway.appliance.provisioning.topology import static_addresses
from gateway.broker.net import served_https
from gateway.common.auth import renewal
from gateway.common.auth.ca import Authority
from gateway.common.auth.certificates import read_chain
from gateway.common.settings.file import read
from gateway.common.settings.kinds import Addresses
from gateway.common.settings.sources import flat
from gateway.common.settings.table import SettingsError, SettingsOrigins, load
from gateway.common.system.impersonate import as_owner_of
from gateway.common.util.fingerprint import fingerprint

CA_FILE: Final = "ca.crt"
OTHER_CA_FILE: Final = "forebay-ca.crt"  # if the owner has a ca.crt of their own on the card
FINGERPRINT_FILE: Final = "forebay-fingerprint.txt"
_NAME: Final = "gateway"
_PORTS: Final = {"listeners.tls": 8883, "http.listen_tls": 8443}


def make_certificate(
    places: Places, now_ms: int, stamp: str, hosts: Sequence[str] = (), bind_to: Sequence[str] = ("0.0.0.0",)
) -> None:
    """Create the CA and turn TLS on if the settings have no certificate yet; otherwise renew it if it is due.

    ``hosts`` are further names and addresses for it. ``bind_to`` are the addresses of the new TLS listeners.
    """
    folder, name = places.data / "ca", hostname(places)
    pair = pair_section.stored(places.own)
    floating = [] if pair is None else pair.ips
    names = renewal.machine_names(name, [*static_addresses(read_host(places.own).networks), *floating, *hosts])
    with as_owner_of(places.data):
        present = flat(tomllib.loads(read(places.settings)))
        if "tls.cert" in present:
            renewal.renew(folder, places.data / str(present["tls.cert"]), names, now_ms)
            return
        authority = Authority(folder, now_ms)
        if not authority.certificate.exists():
            (folder / "ca.key").unlink(missing_ok=True)  # left by a power cut, and never used
            authority.create(f"Forebay {name}"[:64])
        elif (folder / "issued" / f"{_NAME}.crt").exists() and any(key in present for key in _PORTS):
            return  # the owner turned TLS off
        renewal.note_automatic(folder, names)
        is_new = all(issued.name != _NAME or issued.revoked for issued in authority.issued())
        files = authority.issue(_NAME, server=True, hosts=names) if is_new else authority.renew(_NAME)
        listeners = {key: [f"{host}:{port}" for host in bind_to] for key, port in _PORTS.items()}
        changes = {"tls.cert": str(files[0]), "tls.key": str(files[1]), **listeners}
        set_keys(places, {key: value for key, value in changes.items() if key not in present}, stamp)
        if "http.listen_tls" not in present:  # the card may replace it before it is ever served
            served_https.record(places.settings, Addresses().parse(listeners["http.listen_tls"]))


def served_authority(places: Places) -> bytes | None:
    """Return the DER of the last certificate that the TLS listeners send: the one that ``forebay login`` verifies."""
    with as_owner_of(places.data), contextlib.suppress(SettingsError):
        path = load(SettingsOrigins(places.settings), {}).tls_cert
        if path is not None and (chain := read_chain(places.data / path)):
            return chain[-1].der
    return None


def card_files(places: Places, owners_files: Collection[str]) -> dict[str, bytes]:
    """Return the CA certificate and its fingerprint, by their file names on the card."""
    der = served_authority(places)
    if der is None:
        return {}
    name = CA_FILE if CA_FILE not in map(str.lower, owners_files) and _is_ours(places.fat) else OTHER_CA_FILE
    host, pair = hostname(places), pair_section.stored(places.own)
    address = f"{host.partition('.')[0]}.local" if pair is None else pair.ips[0]
    lines = [
        f"Gateway: {host}",
        f"CA certificate: {name}",
        f"SHA-256 fingerprint: {fingerprint(der)}",
        "",
        f'Compare it with the one that "forebay login {address}" shows.',
    ]
    text = "".join(f"{line}\r\n" for line in lines)
    return {name: ssl.DER_cert_to_PEM_cert(der).encode(), FINGERPRINT_FILE: text.encode()}


def _is_ours(fat: Path) -> bool:
    """Return whether ca.crt is absent, or was written by a gateway together with its fingerprint."""
    if not (fat / CA_FILE).exists():
        return True
    try:
        return fingerprint(read_chain(fat / CA_FILE)[0].der).encode() in (fat / FINGERPRINT_FILE).read_bytes()
    except OSError, IndexError:
        return False


def keep_name(places: Places, former_hostname: str) -> None:
    """Make another machine's name in the certificate count as one that the owner asked for, which renewals keep."""
    folder = places.data / "ca"
    with as_owner_of(places.data):
        automatic = renewal.automatic_hosts(folder)
        if former_hostname in automatic:
            renewal.note_automatic(folder, [host for host in automatic if host != former_hostname])
