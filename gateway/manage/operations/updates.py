"""Updates of a flashed gateway. The root service verifies and installs them."""

from typing import BinaryIO, Final

from gateway.common.auth.tokens import ADMIN, READ_ONLY
from gateway.common.installation import privileged
from gateway.common.status.appliance import NextBoot, UpdateCheck, UpdateStatus
from gateway.manage.gateway import Gateway
from gateway.manage.operation import operation

BUNDLE_BYTES_MAX: Final = 1 << 30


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
