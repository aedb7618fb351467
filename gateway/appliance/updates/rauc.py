"""Configure RAUC for the boot disk, and run an installation with progress reports."""

import re
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Final

from gateway.appliance.updates import authorities
from gateway.appliance.updates.bundle import BundleError
from gateway.common.errors import os_errors_as
from gateway.common.installation.slots import SLOTS, Appliance
from gateway.common.util.files import PUBLIC, locked, replace

MOUNTS: Final = "run/rauc"
BUNDLE: Final = f"{MOUNTS}/bundle"  # where a bundle is mounted while it is installed
CONF: Final = "etc/rauc/system.conf"
BACKEND: Final = "/usr/lib/forebay/rauc-backend"
KEYRING: Final = "etc/rauc/trusted.pem"  # written at each use, like the configuration
_PROGRESS: Final = re.compile(r"^\s*(\d+)%\s*(.*)$")


def system_conf(where: Appliance) -> str:
    """Return system.conf. Slots are named by device, because labels are the same on every flashed disk."""
    slots = "".join(
        f"\n[slot.root.{number}]\ndevice={where.devices[slot]}\ntype=raw\nbootname={slot}\n"
        for number, slot in enumerate(SLOTS)
    )
    # a machine without a clock may be set before the certificate's start
    return f"""[system]
compatible={where.compatible}
bootloader=custom
bundle-formats=verity
mountprefix={where.root / MOUNTS}
statusfile={where.state_dir / "rauc.status"}

[keyring]
path={where.root / KEYRING}
use-bundle-signing-time=true

[handlers]
bootloader-custom-backend={BACKEND}
{slots}"""


def write_conf(where: Appliance) -> Path:
    """Write the configuration and the keyring. Raises OSError.

    RAUC's service reads the configuration once at its start, and the keyring for each bundle.
    """
    path = where.root / CONF
    where.state_dir.mkdir(parents=True, exist_ok=True)
    with locked(path, PUBLIC):
        replace(where.root / KEYRING, authorities.trusted_pem(where).encode(), 0o644)
        replace(path, system_conf(where).encode(), 0o644)
    return path


def install(bundle: Path, conf: Path, progress: Callable[[int, str], None]) -> None:
    """Install a bundle into the inactive slot and make it boot next. Raises BundleError with RAUC's reason."""
    with os_errors_as(BundleError, "rauc cannot be run"):
        process = subprocess.Popen(
            ["rauc", f"--conf={conf}", "install", "--progress", bundle],
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
    last = ""
    assert process.stdout is not None
    with process.stdout as lines:
        for line in lines:
            found = _PROGRESS.match(line)
            if found is not None:
                progress(int(found[1]), found[2])
            last = re.sub(r"^.*LastError:\s*", "", line).strip() or last
    if process.wait():
        raise BundleError(f"{bundle}: {last or 'rauc failed'}")
