"""The file system on the mirror, which has the gateway's data and settings. The functions raise OSError."""

import subprocess
import tempfile
from pathlib import Path
from typing import Final

import tenacity

from gateway.appliance.pair.drbd import DEVICE
from gateway.appliance.provisioning import boot_steps
from gateway.appliance.systemd import run
from gateway.common.util.files import text_or_empty

MOUNT: Final = boot_steps.DATA / "volume"
DATA: Final = MOUNT / "data"
_FOLDERS: Final = {DATA: boot_steps.PLACES.data, MOUNT / "settings": boot_steps.PLACES.settings.parent}
_ERRORS: Final = Path("/sys/fs/ext4") / DEVICE.name / "errors_count"
_UNCORRECTED: Final = 4  # exit status of e2fsck


def create() -> str:
    """Create the file system from what this box's card has set up, unless there is one. Return its UUID."""
    if not _uuid():
        with tempfile.TemporaryDirectory() as content:
            for folder, local in _FOLDERS.items():
                run("cp", "-a", str(local), f"{content}/{folder.name}")
            run("mke2fs", "-q", "-t", "ext4", "-m", "0", "-i", "65536", "-E", "nodiscard", "-d", content, str(DEVICE))
    return _uuid()


def _uuid() -> str:
    probe = ["blkid", "--probe", "--match-types", "ext4", "--match-tag", "UUID", "--output", "value", str(DEVICE)]
    return subprocess.run(probe, capture_output=True, text=True, check=False).stdout.strip()


def mount() -> None:
    """Check and mount the file system. Damage is on both disks, so any repair is better than no gateway."""
    if subprocess.run(["e2fsck", "-p", DEVICE], check=False).returncode >= _UNCORRECTED:
        subprocess.run(["e2fsck", "-y", DEVICE], check=False)
    run("mount", "-t", "ext4", "-o", "noatime,nodev,nosuid,errors=remount-ro", str(DEVICE), str(MOUNT))


def bind() -> None:
    """Put its folders where the gateway expects them."""
    for folder, place in _FOLDERS.items():
        run("mount", "--bind", str(folder), str(place))


@tenacity.retry(stop=tenacity.stop_after_attempt(20), wait=tenacity.wait_fixed(0.5), reraise=True)
def unmount() -> None:
    if f"{DEVICE} " in Path("/proc/self/mounts").read_text():
        run("umount", "--all-targets", str(DEVICE))


def has_errors() -> bool:
    return int(text_or_empty(_ERRORS) or 0) > 0  # the file is missing while the volume is not mounted
