"""Updates of a flashed gateway. The root service verifies and installs them."""

from typing import BinaryIO, Final

from gateway.common.auth.tokens import ADMIN, READ_ONLY
from gateway.common.errors import UsageError
from gateway.common.installation import privileged
from gateway.common.status.appliance import NextBoot, UpdateAuthority, UpdateCheck, UpdateStatus
from gateway.common.util import certificate_files, pem
from gateway.manage.gateway import Gateway
from gateway.manage.operation import operation

BUNDLE_BYTES_MAX: Final = 1 << 30
CERTIFICATE_BYTES_MAX: Final = 32 << 10


@operation("GET", "/update", READ_ONLY)
def status(gateway: Gateway) -> UpdateStatus:
    """Return the running version, the inactive slot and the update history."""
    return privileged.update_status()


@operation("PUT", "/update", ADMIN, slow=True, upload_bytes_max=BUNDLE_BYTES_MAX)
def install_upload(gateway: Gateway, upload: BinaryIO, no_rollback: bool = False) -> NextBoot:
    """Verify a signed bundle and install it in the inactive slot, to be tried at the next boot."""
    return privileged.update_install(upload.fileno(), no_rollback=no_rollback)


@operation("POST", "/update", ADMIN, slow=True)
def install(gateway: Gateway, url: str = "", no_rollback: bool = False) -> NextBoot:
    """Install a signed bundle from a URL, or without one from a USB stick."""
    return privileged.update_install(url, no_rollback=no_rollback)


@operation("PUT", "/update/check", ADMIN, audited=False, slow=True, upload_bytes_max=BUNDLE_BYTES_MAX)
def check_upload(gateway: Gateway, upload: BinaryIO) -> UpdateCheck:
    """Describe a bundle without installing it."""
    return privileged.update_check(upload.fileno())


@operation("POST", "/update/check", ADMIN, audited=False, slow=True)
def check(gateway: Gateway, url: str = "") -> UpdateCheck:
    """Describe the bundle at a URL, or on a USB stick, without installing it."""
    return privileged.update_check(url)


@operation("POST", "/update/rollback", ADMIN, slow=True)
def rollback(gateway: Gateway) -> NextBoot:
    """Boot the version in the other slot next."""
    return privileged.update_rollback()


@operation("GET", "/update/trust", READ_ONLY)
def trusted(gateway: Gateway) -> list[UpdateAuthority]:
    """List the CAs whose updates the gateway installs."""
    return privileged.update_trusted()


@operation("PUT", "/update/trust", ADMIN, upload_bytes_max=CERTIFICATE_BYTES_MAX)
def trust(gateway: Gateway, upload: BinaryIO) -> UpdateAuthority:
    """Also install the updates of the CA with this certificate. The CA's owner can then replace the whole system."""
    try:
        certificate = certificate_files.normalized(upload.read(CERTIFICATE_BYTES_MAX))
    except pem.PemError:
        raise UsageError("the file is not a certificate: expected a CA's, such as a release's signing-ca.crt") from None
    return privileged.update_trust(certificate)


@operation("DELETE", "/update/trust", ADMIN)
def distrust(gateway: Gateway, fingerprint: str) -> dict[str, str]:
    """Stop installing the updates of the CA with this SHA-256 fingerprint."""
    privileged.update_distrust(fingerprint)
    return {"removed": fingerprint}


@operation("POST", "/update/lock", ADMIN)
def lock(gateway: Gateway) -> dict[str, bool]:
    """Lock the list of trusted CAs. Only the setup file or root on the gateway can lift the lock."""
    privileged.update_lock()
    return {"publishers_locked": True}
