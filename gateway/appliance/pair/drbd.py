"""The commands and the state of DRBD 8.4, which Debian's kernels have. The commands raise OSError."""

import contextlib
import re
from pathlib import Path
from typing import Final

import tenacity

from gateway.appliance.pair.link import MIRROR_PORT, Ends
from gateway.appliance.pair.rules import Disk, Link, Mirror
from gateway.appliance.systemd import run
from gateway.common.util.masking import MASK

DEVICE: Final = Path("/dev/drbd0")
_STATE: Final = Path("/proc/drbd")
_SETUP: Final = "/usr/lib/drbd/drbdsetup-84"
_RESOURCE: Final = "forebay"
_MINOR: Final = "0"
_DISK_OPTIONS: Final = (
    "--on-io-error=detach",
    "--al-extents=257",  # at most 1 GiB is copied again after the active box has crashed
    "--c-fill-target=2048",  # sectors in flight during a copy
    "--c-min-rate=4096",  # KiB/s of a copy while the gateway writes
)
_NET_OPTIONS: Final = (
    "--protocol=C",  # a write ends when both disks have it
    "--cram-hmac-alg=sha256",
    "--ping-int=1",
    "--ping-timeout=20",  # in tenths of a second, like the timeout
    "--socket-check-timeout=5",
    "--connect-int=3",
    "--timeout=50",
    "--ko-count=3",  # so many timeouts expel a standby whose disk hangs, before the broker's watchdog expires
)
_CONNECTED: Final = ("Connected", "StartingSync", "WFBitMap", "WFSyncUUID", "Sync", "PausedSync", "Verify")

# DRBD refuses a change of role during a handshake, and while udev has the device open.
_retried = tenacity.retry(stop=tenacity.stop_after_attempt(10), wait=tenacity.wait_fixed(0.5), reraise=True)


def read() -> Mirror:
    return parse(_STATE.read_text())


def parse(text: str) -> Mirror:
    found = re.search(r"cs:(\w+) ro:\w+/(\w+) ds:(\w+)/(\w+)", text)
    if found is None:
        return Mirror(Link.OFF, Disk.NONE)
    connection, peer_role, disk, peer_disk = found.groups()
    if connection.startswith(_CONNECTED):
        is_target = connection in ("StartingSyncT", "WFBitMapT", "WFSyncUUID")
        own = Disk.PARTIAL if is_target else _disk(disk)
        return Mirror(Link.CONNECTED, own, _disk(peer_disk), peer_role == "Primary")
    own = Disk.WHOLE if disk in ("Outdated", "Consistent") else _disk(disk)  # a copy was due, but has not begun
    return Mirror(Link.OFF if connection == "StandAlone" else Link.DIALING, own)


def _disk(state: str) -> Disk:
    if state == "UpToDate":
        return Disk.WHOLE
    return Disk.PARTIAL if state in ("Inconsistent", "Outdated", "Consistent") else Disk.NONE


def copied_percent() -> int:
    found = re.search(r"sync'ed: *(\d+)", _STATE.read_text())
    return int(found[1]) if found else 0


def load() -> None:
    run("modprobe", "drbd", "usermode_helper=/bin/true")  # the default helper needs the settings files of drbdadm


def erase(partition: Path) -> None:
    """Make the disk a blank one. DRBD must be down."""
    with partition.open("r+b") as device:
        device.write(bytes(1 << 20))  # the superblock
    reset_metadata(partition)


def reset_metadata(partition: Path) -> None:
    """Make the disk need a full copy. DRBD must be down."""
    run("drbdmeta", "--force", _MINOR, "v08", str(partition), "internal", "create-md")


def up(partition: Path) -> None:
    run(_SETUP, "new-resource", _RESOURCE)
    run(_SETUP, "new-minor", _RESOURCE, _MINOR, "0")
    run("drbdmeta", _MINOR, "v08", str(partition), "internal", "apply-al")
    run(_SETUP, "attach", _MINOR, str(partition), str(partition), "internal", *_DISK_OPTIONS)


def down() -> None:
    run(_SETUP, "down", _RESOURCE)


def connect(ends: Ends, discard: bool = False) -> None:
    """Without ``discard``, DRBD refuses the connection if both disks have changes of their own."""
    secret = ends.key_for("mirror").hex()[:48]
    options = [*_NET_OPTIONS, f"--shared-secret={secret}", f"--discard-my-data={'yes' if discard else 'no'}"]
    try:
        run(_SETUP, "connect", _RESOURCE, *_addresses(ends), *options)
    except OSError as error:
        raise OSError(str(error).replace(secret, MASK)) from None


def disconnect(ends: Ends) -> None:
    with contextlib.suppress(OSError):  # it also fails if there is no connection
        run(_SETUP, "disconnect", *_addresses(ends), "--force=yes")
    if read().link != Link.OFF:
        raise OSError("DRBD does not disconnect")


def _addresses(ends: Ends) -> tuple[str, str]:
    return f"ipv4:{ends.own}:{MIRROR_PORT}", f"ipv4:{ends.other}:{MIRROR_PORT}"


def declare_equal() -> None:
    """Spare two blank disks the first copy."""
    run(_SETUP, "new-current-uuid", _MINOR, "--clear-bitmap=yes")


@_retried
def promote(ends: Ends) -> None:
    """Make the device writable, if this box's disk is whole."""
    needs_force = read().link != Link.CONNECTED and "ds:UpToDate" not in _STATE.read_text()
    if needs_force:
        disconnect(ends)  # so that no copy begins between the check and the command
    _require_whole()
    run(_SETUP, "primary", _MINOR, f"--force={'yes' if needs_force else 'no'}")
    _require_whole()  # DRBD also promotes the target of a copy


def _require_whole() -> None:
    if read().disk != Disk.WHOLE:
        raise OSError("the disk is not a whole copy")


@_retried
def demote() -> None:
    if "ro:Primary" in _STATE.read_text():
        run(_SETUP, "secondary", _MINOR)
