import dataclasses
import os
import struct
import subprocess
from pathlib import Path

import pytest

from gateway.appliance import self_install
from gateway.appliance.self_install import Partition, Target
from gateway.common.errors import RefusedError
from gateway.common.installation.facts import Facts
from tests.support.appliance.lsblk import GIB, lsblk_says, part, row

PC = Facts("/dev/sdb", "a", "/dev/sdb1", "/dev/sdb2", "/dev/sdb3", "/dev/sdb4", "/dev/sdb5", "ok", "")
SSD = Target("sda", "SSD", 8 * GIB, 512, [])
MIB = 1 << 20


def disk(name, **more):
    return row(name, **{"tran": "sata", "fstype": None, "log-sec": 512, **more})


@pytest.fixture
def disks(monkeypatch, tmp_path):
    windows = part("sda1", "sda", fstype="ntfs", label="Windows", partlabel="Basic data partition", size=7 * GIB)
    rows = [disk("sda", model="Example SSD", serial="S1", children=[windows]), disk("sdb", tran="usb")]
    rows += [disk("sdc", tran="usb"), disk("sdd", size=0), disk("sde", ro=True), disk("sr0", type="rom")]
    rows += [disk("mmcblk0", model=None, serial=None), disk("mmcblk0boot0"), disk("drbd0")]
    lsblk_says(monkeypatch, tmp_path, *rows, disk("nvme0n1", model="Fast", serial=None, fstype="ext4", label="old"))


@pytest.mark.usefixtures("disks")
def test_internal_disks_are_shown_with_their_model_size_and_contents():
    assert "\n".join(target.shown() for target in self_install.targets(PC)).splitlines() == [
        "  sda: Example SSD, S1, 8.0 GiB",
        "      sda1: 7.0 GiB, ntfs, Windows, Basic data partition",
        "  mmcblk0: unknown model, 8.0 GiB",
        "      no partitions and no file system",
        "  nvme0n1: Fast, 8.0 GiB",
        "      nvme0n1: 8.0 GiB, ext4, old",
    ]


@pytest.mark.usefixtures("disks")
def test_nothing_is_offered_on_an_internal_disk_or_a_raspberry_pi():
    assert self_install.targets(dataclasses.replace(PC, disk="/dev/sda")) == []
    assert self_install.targets(dataclasses.replace(PC, settings=PC.boot)) == []


@pytest.mark.parametrize("typed", ["", "y", "yes", "ERASE", "sda", "erase sda", "ERASE sdb", " ERASE  sda "])
def test_only_the_whole_phrase_chooses_a_disk(typed):
    chosen = self_install.choose([SSD], lambda question: typed, lambda line: None)
    assert chosen == (SSD if typed == " ERASE  sda " else None)


@pytest.mark.parametrize(
    ("target", "data_bytes", "cause"), [(SSD, 7 * GIB, "needs 9.0 GiB"), (SSD._replace(sector_bytes=4096), 0, "4096")]
)
def test_an_unfit_disk_is_refused(target, data_bytes, cause):
    parts = [Partition(Path(), "data", "L", GIB // 512, 1)]
    self_install.require_fit(SSD, parts, 6 * GIB)
    with pytest.raises(RefusedError, match=cause):
        self_install.require_fit(target, parts, data_bytes)


@pytest.mark.parametrize(
    ("name", "cause"), [("run/forebay-trial", "an update"), ("data/appliance/pair/memory.json", "before its link")]
)
def test_a_gateway_that_cannot_be_copied_whole_is_refused(tmp_path, name, cause):
    self_install.require_movable(PC, tmp_path)
    with pytest.raises(RefusedError, match="damaged"):
        self_install.require_movable(dataclasses.replace(PC, data_state="read-only"), tmp_path)
    (tmp_path / "run/forebay-pair").mkdir(parents=True)
    (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
    (tmp_path / name).write_text('{"volume_id": "1"}')
    with pytest.raises(RefusedError, match=cause):
        self_install.require_movable(PC, tmp_path)


@pytest.mark.needs("sfdisk", "mke2fs", "debugfs")
@pytest.mark.parametrize("grows", [True, False])
def test_the_copy_has_the_system_and_the_files_and_boots_only_when_whole(tmp_path, grows):
    contents = {"boot": os.urandom(MIB), "root-a": struct.pack("<4s36xQ", b"hsqs", MIB) + os.urandom(MIB - 48)}
    parts = []
    for number, name in enumerate(("boot", "root-a", "root-b", "data")):
        (tmp_path / name).write_bytes(contents.get(name, b"").ljust(8 * MIB, b"\0"))
        parts.append(Partition(tmp_path / name, name, "L", (1 + 8 * number) * 2048, 8 * 2048))
    files, target = tmp_path / "files", tmp_path / "disk"
    files.mkdir()
    (files / "passwd").write_text("admin:hash")
    target.touch()
    os.truncate(target, 64 * MIB)
    was_bootable = []

    def say(_line):
        was_bootable.append(target.read_bytes()[MIB : 2 * MIB] == contents["boot"])

    self_install.copy_gateway(parts, files, target, grows, say)
    assert not any(was_bootable)
    copied = target.read_bytes()
    assert (copied[MIB : 2 * MIB], copied[9 * MIB : 10 * MIB]) == (contents["boot"], contents["root-a"])
    *system, data = self_install.partitions_of(target)
    assert [(one.name, one.start, one.size) for one in system] == [(one.name, one.start, one.size) for one in parts[:3]]
    assert data.size // 2048 == (38 if grows else 8)
    command = ["debugfs", "-R", "cat passwd", f"{target}?offset={data.start * 512}"]
    assert subprocess.run(command, capture_output=True, text=True).stdout == "admin:hash"
