"""The built Raspberry Pi image: the files that the firmware reads, and the drivers that Linux needs to mount its root.

``make image TASK=test BOARD=rpi`` runs it, and so does ``BOARD=rpi5``.
"""

import functools
import os
import re
import subprocess
from pathlib import Path
from typing import NamedTuple

import pytest

from gateway.appliance.image.initrd import module_name
from tests.image import device_tree
from tests.image.conftest import Built
from tests.image.laptop import allow_ssh, boot, ssh
from tests.image.machine import MIB, Machine, unpack
from tests.image.pi import STAGES, Model, faults, mbr_faults, models

IMAGE = "rpi5" if os.environ.get("FOREBAY_IMAGE", "").rstrip("/").endswith("rpi5") else "rpi"
MODELS = models(IMAGE)
CARD = {"bcm2712": "brcm,bcm2712-sdhci", "bcm2837": "brcm,bcm2835-sdhost", "bcm2711": "brcm,bcm2711-emmc2"}
USB = {"bcm2712": "snps,dwc3", "bcm2837": "brcm,bcm2835-usb", "bcm2711": "brcm,bcm2711-pcie"}
# needed once there is a root: Ethernet, the power button and the random number generator
LATER = ("raspberrypi,rp1-gem", "brcm,bcm2711-genet-v5", "gpio-keys", "brcm,bcm2711-rng200")
ALWAYS = {"fixed-clock", "simple-bus", "arm,gic-400", "brcm,bcm2836-armctrl-ic", "brcm,bcm2836-l1-intc"}
# clocks that may feed the clock generator, and need not be there
OPTIONAL = {"brcm,bcm2711-dsi1", "brcm,bcm2835-dsi0", "brcm,bcm2835-dsi1"}


class Pi(NamedTuple):
    """A built Raspberry Pi image. ``boot`` has the boot partition's files, and ``early`` the initrd's modules."""

    boot: Path
    head: bytes
    early: set[str]
    aliases: str
    built_in: set[str]

    def drives(self, compatible: str) -> bool:
        """Return whether a driver in the kernel itself names this device. Those have no entry in modules.alias."""
        return compatible.encode() + b"\0" in _kernel(self.boot)


@functools.cache
def _kernel(boot: Path) -> bytes:
    return (boot / "a/vmlinuz").read_bytes()


@pytest.fixture(scope="module")
def pi(built: Built, tmp_path_factory: pytest.TempPathFactory) -> Pi:
    if built.manifest["board"] != IMAGE:
        pytest.skip("not the image for Raspberry Pis")
    folder = tmp_path_factory.mktemp("pi")
    boot, disk = folder / "boot", folder / "disk.img"
    boot.mkdir()
    unpack(built.image, disk)
    subprocess.run(["mcopy", "-s", "-n", "-Q", "-i", f"{disk}@@{MIB}", "::*", str(boot)], check=True)
    with disk.open("rb") as file:
        head = file.read(2 * MIB)
    disk.unlink()
    root = folder / "root"
    files = ["usr/lib/modules/*/modules.alias", "usr/lib/modules/*/modules.builtin"]
    squashed = built.folder / "slot/root.squashfs"
    subprocess.run(["unsquashfs", "-q", "-n", "-no-xattrs", "-d", root, squashed, *files], check=True)
    (modules,) = (root / "usr/lib/modules").iterdir()
    initrd = subprocess.run(["zstd", "-dc", boot / "a/initrd.img"], check=True, capture_output=True).stdout
    return Pi(
        boot,
        head,
        {module_name(path.decode()) for path in re.findall(rb"lib/modules/[\w./+-]+\.ko", initrd)},
        (modules / "modules.alias").read_text(),
        {module_name(line) for line in (modules / "modules.builtin").read_text().splitlines()},
    )


def test_partition_table_is_readable_by_each_model(pi: Pi) -> None:
    assert mbr_faults(pi.head) == []


@pytest.mark.parametrize("model", MODELS, ids=lambda model: str(model.tree))
def test_firmware_finds_its_boot_files(pi: Pi, model: Model) -> None:
    assert faults(pi.boot, model) == []


def test_boot_partition_has_no_extra_files(pi: Pi) -> None:
    """The boot partition has no files for a slot that was not built, and none that the firmware would load instead of
    the intended ones.
    """
    found = {str(path.relative_to(pi.boot)) for path in pi.boot.rglob("*") if path.is_file()}
    read = {"config.txt", "usercfg.txt", *(name for model in MODELS for name in STAGES[model.chip])}
    others = {"bcm2712d0-rpi-5-b.dtb", "overlays/README", "overlays/bcm2712d0.dtbo"}
    others = others if IMAGE == "rpi5" else {"bcm2837-rpi-3-b.dtb"}
    slot = {"vmlinuz", "initrd.img", "cmdline.txt", *others, *(model.tree for model in MODELS)}
    assert found == read | {f"a/{name}" for name in slot} | {"forebay.toml", "README.txt"}


@pytest.mark.parametrize("model", MODELS, ids=lambda model: str(model.tree))
@pytest.mark.parametrize("devices", [CARD, USB], ids=["card", "usb"])
def test_initrd_has_all_drivers_for_the_disk(pi: Pi, model: Model, devices: dict[str, str]) -> None:
    """The initrd has no udev, so it must load every driver by name."""
    tree = device_tree.read((pi.boot / "a" / model.tree).read_bytes())
    used = [node for node in tree.all() if devices[model.chip] in node.compatible and node.is_used]
    assert used
    require_drivers(pi, tree, used, pi.early)


@pytest.mark.parametrize("model", [model for model in MODELS if model.chip != "bcm2837"], ids=lambda m: str(m.tree))
def test_root_file_system_has_the_network_and_power_button_drivers(pi: Pi, model: Model) -> None:
    tree = device_tree.read((pi.boot / "a" / model.tree).read_bytes())
    used = [node for node in tree.all() if set(LATER) & set(node.compatible) and node.is_used]
    assert any(node.name.startswith("ethernet") for node in used)
    modules = {line.split()[-1] for line in pi.aliases.splitlines()}
    require_drivers(pi, tree, used, modules)
    assert {"brcmfmac", "evdev", "loop", "8021q", "nf_tables"} <= modules | pi.built_in


def require_drivers(pi: Pi, tree: device_tree.Node, used: list[device_tree.Node], present: set[str]) -> None:
    for node in (need for device in used for need in device_tree.waits_for(tree, device)):
        names = set(node.compatible)
        if names & (ALWAYS | OPTIONAL):
            continue
        modules = device_tree.drivers(node.compatible, pi.aliases)
        assert modules & present if modules else any(map(pi.drives, names - {"simple-mfd"})), f"{node.name}: {modules}"


@pytest.mark.skipif(IMAGE != "rpi5", reason="only the Pi 5 has this overlay")
def test_overlay_converts_the_bcm2712_c0_device_tree_to_the_d0_revision(pi: Pi, tmp_path: Path) -> None:
    slot, merged = pi.boot / "a", tmp_path / "merged.dtb"
    command = ["fdtoverlay", "-i", slot / "bcm2712-rpi-5-b.dtb", "-o", merged, slot / "overlays/bcm2712d0.dtbo"]
    subprocess.run(command, check=True)

    def nodes(path: Path) -> list[object]:
        found = device_tree.read(path.read_bytes()).all()
        root, *others = found
        rest = [(node.name, node.values | {"gpio-line-names": b""}) for node in others]
        return [root.values | {"compatible": b"", "model": b""}, *rest]  # the D0 tree has a board name of its own

    assert nodes(merged) == nodes(slot / "bcm2712-d-rpi-5-b.dtb")


def test_initrd_can_reboot_the_board(pi: Pi) -> None:
    """The watchdog has no device tree node; its driver is built in."""
    assert "bcm2835_wdt" in pi.early
    assert pi.drives("brcm,bcm2712-pm" if IMAGE == "rpi5" else "brcm,bcm2835-pm")


@pytest.mark.usefixtures("pi")
def test_root_file_system_has_the_drbd_module(built: Built) -> None:
    files = subprocess.check_output(["unsquashfs", "-l", built.folder / "slot/root.squashfs"], text=True)
    assert {"drbd", "lru_cache"} <= set(re.findall(r"/(\w+)\.ko\b", files))


@pytest.mark.skipif(IMAGE != "rpi", reason="QEMU has no Raspberry Pi 5")
@pytest.mark.timeout(2400)
@pytest.mark.usefixtures("pi")
def test_booted_pi_loads_the_drbd_module(gateway: Machine) -> None:
    allow_ssh(gateway)
    gateway.grow(4 << 30)
    boot(gateway)
    assert "version: 8.4" in ssh(gateway, "modprobe drbd && cat /proc/drbd")
