"""The steps of ``forebay image build``, from packages to a flashable image."""

import os
import shutil
import subprocess
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final, final

from gateway import __version__
from gateway.appliance.flashing.block_map import write_bmap
from gateway.appliance.image.apt_sources import find
from gateway.appliance.image.boot_partition import fill
from gateway.appliance.image.build_tools import environment, require, run
from gateway.appliance.image.disk import assemble, disk_id, fits, ident, make_data, make_fat
from gateway.appliance.image.emulation import allow
from gateway.appliance.image.initrd import entries, newc
from gateway.appliance.image.manifest import SIGNATURE, SUFFIX, describe
from gateway.appliance.image.plan import MIB, SETTINGS_MIB, BuildError, ImagePlan
from gateway.appliance.image.root import bootstrap, finish, kernel_release, require_drivers, squash, trim_modules
from gateway.appliance.image.sbom import document, installed
from gateway.appliance.image.signing import Signing, sign
from gateway.common.util.files import lock_now

LABEL: Final = "FOREBAY"  # of the partition that people edit


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class BuildRequest:
    """The inputs of a build. ``tree``: the source tree, with ``images``; ``packages``: Forebay's .deb files."""

    plan: ImagePlan
    tree: Path
    packages: Sequence[Path]
    apt: Path
    signing: Signing
    out: Path
    epoch: int


def source_epoch(tree: Path) -> int:
    """Return SOURCE_DATE_EPOCH, or else the time of the last commit, in seconds. Raises BuildError."""
    given = os.environ.get("SOURCE_DATE_EPOCH", "")
    if not given:
        command = ["git", "-C", str(tree), "log", "-1", "--format=%ct"]
        try:
            given = subprocess.run(command, capture_output=True, text=True, check=True).stdout.strip()
        except OSError, subprocess.CalledProcessError:
            raise BuildError(f"{tree}: no git history: set SOURCE_DATE_EPOCH, in seconds") from None
    if not given.isdecimal():
        raise BuildError(f"SOURCE_DATE_EPOCH = {given}: expected a number of seconds")
    return int(given)


@contextmanager
def locked_work_folder(folder: Path) -> Iterator[None]:
    """Lock the work folder, which a second build would delete. Raises BuildError if it is in use."""
    folder.mkdir(parents=True, exist_ok=True)
    held = os.open(folder, os.O_RDONLY)
    try:
        try:
            lock_now(held)
        except BlockingIOError:
            raise BuildError(f"{folder}: another build is running in this directory") from None
        yield
    finally:
        os.close(held)


def build(order: BuildRequest, say: Callable[[str], None]) -> Path:
    """Build the image and return the path of the compressed file, beside the other outputs. Raises BuildError."""
    require()
    allow(order.plan.arch)
    with locked_work_folder(order.out):
        return _build(order, say)


def _build(order: BuildRequest, say: Callable[[str], None]) -> Path:
    plan, work = order.plan, order.out / "work"
    shutil.rmtree(work, ignore_errors=True)
    work.mkdir(parents=True)
    root = work / "root"
    say("packages")
    bootstrap(plan, find(order.apt, plan.components, backports=bool(plan.backports)), order.packages, root, order.epoch)
    say("root file system")
    parts = installed(root)
    require_drivers(plan, root)
    trim_modules(plan, root, order.epoch)
    initrd = make_initrd(order, root)
    boot = work / "boot"
    fill(plan, root, initrd, __version__, boot)
    finish(plan, root, order.tree / "images/overlay", order.signing.authority.read_bytes(), disk_id(plan, __version__))
    squash(root, work / "root.squashfs", order.epoch)
    _check_size(work / "root.squashfs", plan.slot_mib, "slot_mib")
    say("disk image")
    _make_parts(order, work, boot)
    disk = assemble(plan, __version__, work, order.epoch)
    say("compression, manifest and signature")
    image = _publish(order, work, disk, document(plan, __version__, parts))
    shutil.rmtree(work)
    return image


def make_initrd(order: BuildRequest, root: Path) -> bytes:
    """Build the compressed initrd."""
    init = (order.tree / "images/initramfs/init").read_bytes()
    archive = newc(entries(root, kernel_release(root), init, order.plan.modules_early))
    return run(["zstd", "-q", "-15", "-c"], environment(order.epoch), archive)


def _check_size(path: Path, mib: int, key: str) -> None:
    size = path.stat().st_size
    if not fits(size, mib):
        raise BuildError(f"{path.name}: {size / MIB:.0f} MiB: expected at most {key} = {mib}")


def _make_parts(order: BuildRequest, work: Path, boot: Path) -> None:
    """Build the file systems other than the root."""
    plan, fat = order.plan, order.tree / "images/fat"
    for name in ("forebay.toml", "README.txt"):
        settings = work / "settings" if plan.is_gpt else boot
        settings.mkdir(exist_ok=True)
        shutil.copyfile(fat / name, settings / name)
    label = "BOOT" if plan.is_gpt else LABEL
    make_fat(work / "boot.fat", plan.boot_mib, label, ident(plan, __version__, "boot-fat"), boot, order.epoch)
    if plan.is_gpt:
        serial = ident(plan, __version__, "settings-fat")
        make_fat(work / "settings.fat", SETTINGS_MIB, LABEL, serial, work / "settings", order.epoch)
    make_data(work / "data.ext4", plan.data_mib, ident(plan, __version__, "data-fs"), order.epoch)


def _publish(order: BuildRequest, work: Path, disk: Path, bill: str) -> Path:
    """Move the results to the output folder, replacing those of an earlier build one by one."""
    plan, out = order.plan, order.out
    base = f"forebay-{__version__}-{plan.board}"
    image = out / f"{base}.img.zst"
    spare = [(part.start * MIB, part.size * MIB) for part in plan.partitions() if part.name in ("root-a", "root-b")]
    write_bmap(disk, out / f"{base}.img.bmap", spare)
    run(["zstd", "-q", "-f", "-9", "-T2", disk, "-o", image], environment(order.epoch))
    xz = out / f"{base}.img.xz"  # for graphical flashing tools; the root is compressed already
    xz.write_bytes(run(["xz", "-0", "-T2", "--block-size=32MiB", "-c", disk], environment(order.epoch)))
    (out / f"{base}.cdx.json").write_text(bill)
    products = [image, xz, out / f"{base}.img.bmap", out / f"{base}.cdx.json"]
    shutil.rmtree(out / "slot", ignore_errors=True)
    os.replace(work / "boot/a", out / "slot")
    os.replace(work / "root.squashfs", out / "slot/root.squashfs")
    manifest = out / (base + SUFFIX)
    manifest.write_text(describe(plan, __version__, order.epoch, disk, products))
    sign(order.signing, manifest, out / (base + SIGNATURE))
    return image
