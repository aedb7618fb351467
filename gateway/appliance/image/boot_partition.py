"""Fill the boot partition: slot a's kernel and initrd, with systemd-boot or the Raspberry Pi firmware."""

import shutil
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from gateway.appliance.image.build_tools import environment, run
from gateway.appliance.image.plan import BuildError, ImagePlan

SLOT: Final = "a"  # the other one is empty until the first update
OWNER_SETTINGS: Final = "usercfg.txt"
FIRMWARE: Final = Path("usr/lib/raspi-firmware")
# of the firmware, by model: bootcode.bin only up to the Pi 3, start4 and fixup4 from the Pi 4
FIRMWARE_FILES: Final = ("bootcode.bin", "start.elf", "fixup.dat", "start4.elf", "fixup4.dat")
# versions of the Pi 5 firmware differ in the name that they load on a D0 chip
TREE_ALIASES: Final = {"bcm2712-d-rpi-5-b.dtb": ("bcm2712d0-rpi-5-b.dtb",)}


def loader_entry(plan: ImagePlan, version: str, slot: str) -> str:
    """Return the systemd-boot entry of one slot. The entry with the highest version boots."""
    lines = [f"title Forebay {version} ({slot})", "sort-key forebay", f"version {version}"]
    lines += [f"linux /{slot}/vmlinuz", f"initrd /{slot}/initrd.img", f"options {plan.command_line(slot)}"]
    return "".join(line + "\n" for line in lines)


def loader_settings() -> str:
    """Return the systemd-boot settings: no menu, and no editing of the kernel command line."""
    return "timeout 0\neditor no\nauto-entries no\n"


def pi_settings(slot: str) -> str:
    """Return the Pi firmware's ``config.txt``. Each slot's files are in their own folder."""
    lines = [f"# Updates replace this file. Put your own lines in {OWNER_SETTINGS}."]
    lines += [f"include {OWNER_SETTINGS}", "[all]"]  # first, so that it cannot override what selects the slot
    lines += ["arm_64bit=1", f"os_prefix={slot}/", "kernel=vmlinuz", "initramfs initrd.img followkernel"]
    lines += ["enable_uart=1", "disable_overscan=1", "upstream_kernel=1"]
    return "".join(line + "\n" for line in lines)


def fill(plan: ImagePlan, root: Path, initrd: bytes, version: str, out: Path) -> None:
    """Write the boot partition's files into the folder ``out``. Raises BuildError."""
    slot = out / SLOT
    slot.mkdir(parents=True)
    kernels = sorted((root / "boot").glob("vmlinuz-*")) or sorted(root.glob("usr/lib/modules/*/vmlinuz"))
    if len(kernels) != 1:
        raise BuildError(f"{root}/boot: expected one kernel, found {len(kernels)}")
    shutil.copyfile(kernels[0], slot / "vmlinuz")
    (slot / "initrd.img").write_bytes(initrd)
    if plan.is_gpt:
        source, target = plan.efi_loader
        (out / target).parent.mkdir(parents=True)
        shutil.copyfile(root / source, out / target)
        (out / "loader/entries").mkdir(parents=True)
        (out / "loader/loader.conf").write_text(loader_settings())
        (out / f"loader/entries/{SLOT}.conf").write_text(loader_entry(plan, version, SLOT))
        return
    _fill_pi(plan, root, out)


def _fill_pi(plan: ImagePlan, root: Path, out: Path) -> None:
    slot = out / SLOT
    if "raspi-firmware" in plan.packages:  # a Pi 5 has all its firmware in its EEPROM
        for path in _all(root / FIRMWARE, FIRMWARE_FILES, "raspi-firmware"):
            shutil.copyfile(path, out / path.name)
    folders = [*root.glob("usr/lib/modules/*/dtb/broadcom"), *root.glob("usr/lib/linux-image-*/broadcom")]
    for path in _all(next(iter(folders), root / "usr/lib"), plan.device_trees, "the kernel"):
        for name in (path.name, *TREE_ALIASES.get(path.name, ())):
            shutil.copyfile(path, slot / name)
    for source in sorted(plan.folder.glob("*.dts")):
        (slot / "overlays").mkdir(exist_ok=True)
        (slot / "overlays/README").write_text("The firmware reads this folder only if this file exists.\n")
        run(["dtc", "-q", "-O", "dtb", "-o", slot / "overlays" / f"{source.stem}.dtbo", source], environment(0))
    (out / "config.txt").write_text(pi_settings(SLOT))
    (out / OWNER_SETTINGS).write_text(
        "# Your own lines for config.txt. Updates keep this file.\n"
        "# Settings of the first boot stage, such as gpu_mem and total_mem, have no effect here.\n"
        "# Neither have dtoverlay and dtparam: the image has no overlays for add-on boards.\n"
    )
    (slot / "cmdline.txt").write_text(plan.command_line(SLOT) + "\n")


def _all(folder: Path, names: Sequence[str], package: str) -> list[Path]:
    missing = [name for name in names if not (folder / name).is_file()]
    if missing:
        raise BuildError(f"{folder}: no {', '.join(missing)}: expected it in the package of {package}")
    return [folder / name for name in names]
