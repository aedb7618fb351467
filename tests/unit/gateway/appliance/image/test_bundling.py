import json
import os
import subprocess
from pathlib import Path

import pytest

from gateway.appliance.image.bundling import make_bundle
from gateway.appliance.image.keys import create_signing
from gateway.appliance.image.plan import BuildError, read_plan
from gateway.appliance.updates.bundle import read_bundle
from gateway.appliance.updates.update_history import Version
from gateway.appliance.updates.update_sources import newest
from tests.support.appliance.build_output import built
from tests.support.appliance.signed_bundles import needs_rauc

IMAGES = Path(__file__).parents[5] / "images"
VERSION = Version("1.3.0", 4, 3)


def content(bundle: Path, keys: Path, folder: Path) -> Path:
    subprocess.run(["rauc", f"--keyring={keys}/ca.crt", "extract", bundle, folder], check=True, capture_output=True)
    return folder


@needs_rauc
def test_update_bundle_is_built_for_a_pc(tmp_path: Path) -> None:
    plan, keys = read_plan(IMAGES, "x86-64"), create_signing(tmp_path / "keys")
    made = make_bundle(plan, built(tmp_path / "built"), VERSION, keys, tmp_path / "out")
    assert made == tmp_path / "out/forebay-1.3.0-x86-64.raucb"
    assert sorted(path.name for path in made.parent.iterdir()) == [made.name, "forebay-x86-64.json"]
    found = read_bundle(made, (f"--keyring={keys.authority}",))
    assert (found.compatible, found.holds) == ("forebay-x86-64", VERSION)
    folder = content(made, keys.folder, tmp_path / "content")
    assert sorted(path.name for path in (folder / "boot").iterdir()) == ["entry.conf", "initrd.img", "vmlinuz"]
    entry = (folder / "boot/entry.conf").read_text()
    assert "linux /@/vmlinuz" in entry and "forebay.slot=@" in entry and "rauc.slot=@" in entry and "panic=" in entry
    assert (folder / "root.squashfs").read_bytes() == (tmp_path / "built/slot/root.squashfs").read_bytes()
    index = json.loads((tmp_path / "out/forebay-x86-64.json").read_text())
    assert (index["version"], index["bundle"], index["bytes"]) == ("1.3.0", made.name, made.stat().st_size)
    assert newest(f"file://{made}", "forebay-x86-64")[1] == f"file://{made}"


@needs_rauc
def test_update_bundle_is_built_for_a_raspberry_pi(tmp_path: Path) -> None:
    plan, keys = read_plan(IMAGES, "rpi"), create_signing(tmp_path / "keys")
    folder = built(tmp_path / "built", "bcm2711-rpi-4-b.dtb", "cmdline.txt")
    made = make_bundle(plan, folder, VERSION, keys, tmp_path / "out")
    boot = content(made, keys.folder, tmp_path / "content") / "boot"
    assert sorted(path.name for path in boot.iterdir()) == [
        "bcm2711-rpi-4-b.dtb",
        "cmdline.txt",
        "config.txt",
        "initrd.img",
        "vmlinuz",
    ]
    assert "os_prefix=@/" in (boot / "config.txt").read_text()
    assert "forebay.slot=@" in (boot / "cmdline.txt").read_text()


@needs_rauc
def test_nested_boot_files_are_packed_unchanged(tmp_path: Path) -> None:
    plan, keys, folder = read_plan(IMAGES, "rpi"), create_signing(tmp_path / "keys"), built(tmp_path / "built")
    files = {"vmlinuz": os.urandom(1_000_001), "overlays/a b.dtbo": os.urandom(1 << 17), "overlays/README": b""}
    (folder / "slot/overlays").mkdir()
    for name, data in files.items():
        (folder / "slot" / name).write_bytes(data)
    made = make_bundle(plan, folder, VERSION, keys, tmp_path / "Ann's images")
    boot = content(made, keys.folder, tmp_path / "content") / "boot"
    assert {name: (boot / name).read_bytes() for name in files} == files


def test_bundling_without_a_build_fails(tmp_path: Path) -> None:
    plan, keys = read_plan(IMAGES, "x86-64"), create_signing(tmp_path / "keys")
    with pytest.raises(BuildError, match=r"root\.squashfs: not found: run forebay image build"):
        make_bundle(plan, tmp_path, VERSION, keys, tmp_path)
