"""Find and run build tools with a clean environment, and report their failures."""

import os
import shutil
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from gateway.appliance.image.plan import BuildError
from gateway.common.errors import os_errors_as

PATH: Final = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
PACKAGES: Final = {  # program -> Debian package
    "mmdebstrap": "mmdebstrap",
    "mksquashfs": "squashfs-tools",
    "genimage": "genimage",
    "mkfs.vfat": "dosfstools",
    "mcopy": "mtools",
    "mke2fs": "e2fsprogs",
    "zstd": "zstd",
    "xz": "xz-utils",
    "dtc": "device-tree-compiler",
    "depmod": "kmod",
    "openssl": "openssl",
}


def environment(epoch: int, more: Mapping[str, str] | None = None) -> dict[str, str]:
    """Return a minimal environment for reproducible output. ``epoch`` is the build time in seconds."""
    return {
        "PATH": PATH,
        "HOME": "/root",
        "LC_ALL": "C.UTF-8",
        "TZ": "UTC",
        "DEBIAN_FRONTEND": "noninteractive",
        "SOURCE_DATE_EPOCH": str(epoch),
        "E2FSPROGS_FAKE_TIME": str(epoch),
        "MTOOLS_SKIP_CHECK": "1",
        **(more or {}),
    }


def require(programs: Sequence[str] = tuple(PACKAGES)) -> None:
    """Raise BuildError, naming the packages to install, if a tool is missing."""
    missing = [name for name in programs if shutil.which(name, path=PATH) is None]
    if missing:
        packages = " ".join(sorted(PACKAGES[name] for name in missing))
        raise BuildError(f"{', '.join(missing)}: not found: run apt-get install {packages}")
    if os.geteuid() != 0:
        raise BuildError("building an image needs root: its files belong to root")


def run(command: Sequence[str | Path], env: Mapping[str, str], stdin: bytes = b"", cwd: Path | None = None) -> bytes:
    """Run a tool and return its output. Raises BuildError with the last line of its stderr."""
    with os_errors_as(BuildError, f"{command[0]}: cannot be started"):
        done = subprocess.run([str(word) for word in command], env=dict(env), input=stdin, capture_output=True, cwd=cwd)
    if done.returncode != 0:
        output = (done.stderr.strip() or done.stdout.strip()).decode(errors="replace").splitlines()
        raise BuildError(f"{command[0]} failed ({done.returncode}): {' / '.join(output[-4:]) or 'no output'}")
    return done.stdout
