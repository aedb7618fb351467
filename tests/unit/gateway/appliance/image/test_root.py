import dataclasses
import os
from pathlib import Path

import pytest

from gateway.appliance.image.plan import BuildError, read_plan
from gateway.appliance.image.root import UNITS, copy_tree, finish, kernel_release, require_drivers, trim_modules

TOP = Path(__file__).parents[5]


def test_enabled_units_exist(tmp_path: Path) -> None:
    assert all((TOP / "systemd" / name).is_file() for name in UNITS if name.startswith("forebay-"))
    finish(read_plan(TOP / "images", "rpi"), tmp_path, TOP / "images/overlay", b"", "0xabc")
    links = {link.name: link for link in (tmp_path / "usr/lib/systemd/system").glob("*.wants/*")}
    # a board without a radio must not wait for one
    assert links.pop("wpa_supplicant@wlan0.service").parent.name == "sys-subsystem-net-devices-wlan0.device.wants"
    assert {"forebay-firewall.service", "forebay-firewall.path", "forebay-time.service"} <= links.keys()
    assert (TOP / "systemd" / links.pop("forebay-console@tty1.service").readlink().name).is_file()
    assert all(link.is_file() for link in links.values())
    assert not [path for path in (TOP / "images").rglob("*") if path.is_symlink()]


def test_overlay_is_added_and_unreproducible_files_removed(tmp_path: Path) -> None:
    for name in ("etc/machine-id", "var/log/apt/history.log", "var/lib/dpkg/status", "usr/lib/x", "boot/vmlinuz-6"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text("x")
    plan = read_plan(TOP / "images", "x86-64")
    finish(plan, tmp_path, TOP / "images/overlay", b"certificate", "0xabc")
    assert (tmp_path / "etc/machine-id").read_bytes() == b""
    assert not (tmp_path / "var/log/apt").exists()
    assert not (tmp_path / "var/lib/dpkg").exists()
    assert not list((tmp_path / "boot").iterdir())
    assert (tmp_path / "usr/lib/x").exists()
    assert (tmp_path / "etc/rauc/keyring.pem").read_bytes() == b"certificate"
    assert '"disk_id": "0xabc"' in (tmp_path / "usr/lib/forebay/image.json").read_text()
    for name in ("data", "settings", "etc/forebay"):
        assert (tmp_path / name).is_dir()
    assert os.readlink(tmp_path / "etc/systemd/network") == "/data/appliance/network"


def test_links_replace_empty_folders_and_file_modes_are_normalized(tmp_path: Path) -> None:
    source, target = tmp_path / "source", tmp_path / "target"
    (source / "a").mkdir(parents=True)
    (source / "a/link").symlink_to("/elsewhere")
    (source / "a/run").write_text("x")
    (source / "a/run").chmod(0o700)
    (source / "a/read").write_text("x")
    (source / "a/read").chmod(0o600)
    (target / "a/link").mkdir(parents=True)
    copy_tree(source, target)
    assert os.readlink(target / "a/link") == "/elsewhere"
    assert (target / "a/run").stat().st_mode & 0o777 == 0o755
    assert (target / "a/read").stat().st_mode & 0o777 == 0o644


def test_root_file_system_must_contain_exactly_one_kernel(tmp_path: Path) -> None:
    (tmp_path / "lib/modules/6.1").mkdir(parents=True)
    assert kernel_release(tmp_path) == "6.1"
    (tmp_path / "lib/modules/6.2").mkdir()
    with pytest.raises(BuildError, match=r"expected one kernel, found 6\.1, 6\.2"):
        kernel_release(tmp_path)


def test_listed_drivers_are_kept_and_a_missing_one_fails_the_build(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    folder = tmp_path / "lib/modules/6.12"
    needs = {"kernel/scsi/vmw_pvscsi.ko": "kernel/scsi/base.ko", "kernel/scsi/base.ko": "", "kernel/scsi/tape.ko": ""}
    for path in needs:
        (folder / path).parent.mkdir(parents=True, exist_ok=True)
        (folder / path).touch()
    (folder / "modules.dep").write_text("".join(f"{path}: {other}\n" for path, other in needs.items()))
    (folder / "modules.builtin").write_text("kernel/fs/ext4/ext4.ko\n")
    plan = read_plan(TOP / "images", "x86-64")
    plan = dataclasses.replace(plan, modules_early=("vmw_pvscsi", "ext4"), modules_keep=("fs/ext4",))
    require_drivers(plan, tmp_path)
    with pytest.raises(BuildError, match="has no mptsas, drivers/hv"):
        require_drivers(dataclasses.replace(plan, modules_early=("mptsas",), modules_keep=("drivers/hv",)), tmp_path)
    monkeypatch.setattr("gateway.appliance.image.root.run", lambda *_: b"")
    trim_modules(plan, tmp_path, 0)
    assert {path.name for path in folder.rglob("*.ko")} == {"vmw_pvscsi.ko", "base.ko"}


def test_a_kernel_with_drbd_9_fails_the_build(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    folder = tmp_path / "lib/modules/7.9"
    folder.mkdir(parents=True)
    (folder / "modules.dep").write_text("kernel/drivers/block/drbd/drbd.ko.xz: kernel/lib/lru_cache.ko.xz\n")
    (folder / "modules.builtin").touch()
    plan = dataclasses.replace(read_plan(TOP / "images", "rpi5"), modules_early=(), modules_keep=())
    monkeypatch.setattr("gateway.appliance.image.root.run", lambda *_: b"8.4.11\n")
    require_drivers(plan, tmp_path)
    monkeypatch.setattr("gateway.appliance.image.root.run", lambda *_: b"9.3.0\n")
    with pytest.raises(BuildError, match=r"has DRBD 9\.3\.0, but a standby pair needs DRBD 8\.4"):
        require_drivers(plan, tmp_path)
