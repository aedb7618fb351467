"""The gateway's certificate authority (CA), and certificate files from elsewhere."""

import re
import ssl
from collections.abc import Sequence
from pathlib import Path
from typing import Annotated, BinaryIO, Final, NotRequired, TypedDict, cast

from gateway.common.auth import trust
from gateway.common.auth.ca import AUTHORITY_DAYS, DAYS, Authority, check_name
from gateway.common.auth.certificates import read_chain
from gateway.common.auth.client_certificates import issued_in
from gateway.common.auth.passwords import Passwords
from gateway.common.auth.policy import Access
from gateway.common.auth.role_rules import role_of_new_login
from gateway.common.auth.tokens import ADMIN, READ_ONLY
from gateway.common.errors import RefusedError, UsageError, reraised
from gateway.common.settings.table import SettingsError
from gateway.common.system.clock import read_clocks
from gateway.common.util.certificate_files import normalized
from gateway.common.util.files import locked, remove_durably, replace
from gateway.common.util.fingerprint import fingerprint
from gateway.common.util.pem import PemError
from gateway.manage.editing.settings_edit import UPLOADS, files_of
from gateway.manage.gateway import Gateway
from gateway.manage.operation import Range, operation
lazy from gateway.manage.machines.source_lookup import renamed_to

UPLOAD_BYTES_MAX: Final = 1 << 20
FILES_MAX: Final = 200
_FILE_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._@-]{0,99}")

Days = Annotated[int, Range(1, 36_525)]


class IssuedRow(TypedDict):
    serial: str
    name: str
    server: bool
    hosts: Sequence[str]
    issued: int  # times are UTC seconds
    expires: int
    revoked: int  # 0 = not revoked


class CaCertificate(TypedDict):
    certificate: str  # PEM
    fingerprint: str


class CaFiles(TypedDict):
    certificate: str
    revocations: str


class KeyPair(TypedDict):
    """The paths of a certificate and its key, or their contents."""

    certificate: str
    key: str
    server: NotRequired[bool]


class Revocation(TypedDict):
    name: str
    revoked: int


class Upload(TypedDict):
    name: str
    path: str


@operation("GET", "/ca", READ_ONLY)
def ca(gateway: Gateway) -> CaCertificate:
    """Return the CA certificate (PEM) that clients need to verify the gateway, and its fingerprint."""
    path = (gateway.ca_folder or gateway.data_dir / "ca") / "ca.crt"
    if not path.exists():
        raise RefusedError(f"{path.parent}: no certificate authority found (forebay cert init)")
    text = path.read_text()
    if gateway.ca_folder is None and _serves_other_certificate(gateway, path):
        gateway.warn("this CA did not issue tls.cert: to verify the gateway, clients need the CA of that certificate")
    return {"certificate": text, "fingerprint": fingerprint(ssl.PEM_cert_to_DER_cert(text))}


@operation("POST", "/ca", ADMIN)
def create_ca(
    gateway: Gateway, name: str = "Forebay plant authority", days: Days = AUTHORITY_DAYS, rsa: bool = False
) -> CaFiles:
    """Create the CA's key, certificate and an empty revocation list."""
    if not 0 < len(name.encode()) <= 64:
        raise UsageError(f"--name {name}: expected 1 to 64 characters")
    authority = _authority(gateway)
    authority.create(name, days, "rsa" if rsa else "ec")
    return {"certificate": str(authority.certificate), "revocations": str(authority.revocations)}


@operation("GET", "/certificates", READ_ONLY)
def list_(gateway: Gateway) -> list[IssuedRow]:
    """List the certificates that the CA has issued."""
    return [cast(IssuedRow, issued._asdict()) for issued in _authority(gateway).issued()]


@operation("POST", "/certificates", ADMIN)
def issue(
    gateway: Gateway,
    name: str,
    server: bool = False,
    hosts: list[str] | None = None,
    days: Days = DAYS,
    rsa: bool = False,
) -> KeyPair:
    """Issue a certificate and return its paths on the gateway. A client that presents it is the user `name`.
    A new user gets the role that it would get with a password.
    """
    authority = _authority(gateway)
    check_name(name)
    is_first = all(issued.name != name for issued in authority.issued())
    if is_first and not server and gateway.ca_folder is None:
        _give_role(gateway, name, hosts or ())  # first: a user without the role could do more
    certificate, key = authority.issue(
        name, server=server, hosts=hosts or (), days=days, key_type="rsa" if rsa else None
    )
    return {"certificate": str(certificate), "key": str(key), "server": server}


@operation("POST", "/certificates/renew", ADMIN)
def renew(gateway: Gateway, name: str, days: Days = DAYS) -> KeyPair:
    """Reissue a certificate with a new key. The old one stays valid until it expires."""
    authority = _authority(gateway)
    certificate, key = authority.renew(_login_of(gateway, name), days)
    return {"certificate": str(certificate), "key": str(key), "server": authority.issued()[-1].server}


@operation("DELETE", "/certificates", ADMIN)
def revoke(gateway: Gateway, name: str) -> Revocation:
    """Revoke the valid certificates of a name, and close the connections that use them."""
    authority = _authority(gateway)
    revoked = authority.revoke(_login_of(gateway, name))
    if gateway.ca_folder is None:
        gateway.reload_users()
    else:
        gateway.warn(f"the revocation takes effect once the gateway has {authority.revocations} as tls.crl")
    return {"name": name, "revoked": revoked}


def count_valid(gateway: Gateway, login: str | None) -> int:
    """Return how many of the gateway's own client certificates log in under that name."""
    issued = [row for row in issued_in(gateway.data_dir / "ca") if row.name == login]
    return sum(not row.revoked and 1000 * row.expires > read_clocks().wall_ms for row in issued)


@operation("GET", "/certificates/files", ADMIN, audited=True)
def download(gateway: Gateway, name: str) -> KeyPair:
    """Return the latest certificate of a name and its private key (PEM)."""
    authority, name = _authority(gateway), _login_of(gateway, name)
    if not any(issued.name == name for issued in authority.issued()):
        raise RefusedError(f"{name}: was never issued a certificate")
    folder = authority.folder / "issued"
    return {"certificate": (folder / f"{name}.crt").read_text(), "key": (folder / f"{name}.key").read_text()}


@operation("PUT", "/uploads", ADMIN, upload_bytes_max=UPLOAD_BYTES_MAX)
def upload(gateway: Gateway, name: str, upload: BinaryIO) -> Upload:
    """Store certificates, a key or revocation lists as PEM, and return its path for use in settings."""
    path = _upload_path(gateway, name)
    data = upload.read(UPLOAD_BYTES_MAX + 1)
    if len(data) > UPLOAD_BYTES_MAX:
        raise UsageError(f"{name}: larger than {UPLOAD_BYTES_MAX} bytes")
    with reraised(PemError, as_=UsageError, about=name):
        text = normalized(data)
    _require_usable(gateway, path, text)
    with locked(path):
        if not path.exists() and len(list(path.parent.iterdir())) >= FILES_MAX:
            raise RefusedError(f"{path.parent}: has {FILES_MAX} files; delete one first")
        replace(path, text.encode())
    return {"name": name, "path": str(path)}


@operation("GET", "/uploads", ADMIN)
def uploads(gateway: Gateway) -> list[Upload]:
    """List the uploaded files."""
    return [
        {"name": path.name, "path": str(path)} for path in sorted((gateway.data_dir.absolute() / UPLOADS).glob("*"))
    ]


@operation("DELETE", "/uploads", ADMIN)
def delete_upload(gateway: Gateway, name: str) -> dict[str, str | bool]:
    """Delete an uploaded file that no setting uses."""
    path = _upload_path(gateway, name)
    if path in {used.absolute() for _, used in files_of(gateway.settings)}:
        raise RefusedError(f"{path}: the settings use this file")
    remove_durably(path)
    return {"name": name, "deleted": True}


def _give_role(gateway: Gateway, name: str, hosts: Sequence[str]) -> None:
    """Give a role to the login that a certificate creates, since one without a role is unrestricted."""
    settings = gateway.settings
    login = hosts[0] if hosts and settings.tls_certificate_user == "san" else name
    access = Access(settings.access_file)
    is_known = login in access.roles or login in access.removed or login in Passwords(settings.passwords).names()
    if not is_known and (role := role_of_new_login(login, access, settings)):
        with access.change():
            access.set_role(login, role)
        gateway.reload_users()


def _login_of(gateway: Gateway, name: str) -> str:
    """Return the name in the certificate of a source that was renamed, or else ``name``."""
    if gateway.ca_folder or any(issued.name == name for issued in _authority(gateway).issued()):
        return name
    source = renamed_to(gateway, name)
    if source is None:
        return name
    return source["login"] or name


def _serves_other_certificate(gateway: Gateway, authority: Path) -> bool:
    try:
        served = gateway.settings.tls_cert
        chain, own = read_chain(served) if served else [], read_chain(authority)
    except SettingsError:
        return False
    return bool(chain and own) and all(certificate.issuer != own[0].subject for certificate in chain)


def _require_usable(gateway: Gateway, path: Path, text: str) -> None:
    """Refuse to replace a CA or CRL file that the listeners use with one that would reject all clients."""
    try:
        used = {"tls.client_ca": gateway.settings.tls_client_ca, "tls.crl": gateway.settings.tls_crl}
    except SettingsError:
        return
    for key in (
        key
        for key, used_path in used.items()
        if used_path is not None and used_path.absolute() == path and path.exists()
    ):
        if why := trust.lockout_by(key, text.encode(), read_clocks().wall_ms // 1000, trusts_clock=True):
            raise RefusedError(f"{path.name} is in use as {key}: {why}; nothing was changed")


def _upload_path(gateway: Gateway, name: str) -> Path:
    if not _FILE_NAME.fullmatch(name) or name.endswith(".new"):
        raise UsageError(f"{name!r}: expected a file name of 1 to 100 letters, digits and . _ @ -, without a folder")
    return gateway.data_dir.absolute() / UPLOADS / name


def _authority(gateway: Gateway) -> Authority:
    return Authority(gateway.ca_folder or gateway.data_dir / "ca", read_clocks().wall_ms)
