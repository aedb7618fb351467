import subprocess
from pathlib import Path
from unittest.mock import Mock
from uuid import UUID

import pytest

from gateway.appliance.provisioning import disk_growth
from gateway.appliance.provisioning.disk_growth import GrowthError, new_table

GPT = """label: gpt
label-id: 0F1C8B6E-2B1D-5B0A-9D0C-3C1F6B1D2A3E
device: /dev/vda
unit: sectors
first-lba: 34
last-lba: 1707998
sector-size: 512

/dev/vda1 : start=        2048, size=      524288, type=C12A7328-F81F-11D2-BA4B-00A0C93EC93B, uuid=11111111-2B1D-5B0A-9D0C-3C1F6B1D2A3E, name="boot"
/dev/vda2 : start=      526336, size=     1048576, type=0FC63DAF-8483-4772-8E79-3D69D8477DE4, uuid=22222222-2B1D-5B0A-9D0C-3C1F6B1D2A3E, name="root-a"
/dev/vda3 : start=     1574912, size=      131072, type=0FC63DAF-8483-4772-8E79-3D69D8477DE4, uuid=33333333-2B1D-5B0A-9D0C-3C1F6B1D2A3E, name="data"
"""  # noqa: E501
MBR = """label: dos
label-id: 0x5ac3f19e
device: /dev/mmcblk0
unit: sectors
sector-size: 512

/dev/mmcblk0p1 : start=        2048, size=      524288, type=c, bootable
/dev/mmcblk0p2 : start=      526336, size=      131072, type=83
"""
SHIPPED = "0f1c8b6e-2b1d-5b0a-9d0c-3c1f6b1d2a3e"
AS_SHIPPED = (1574912 + 131072 + 2048) * 512
NUMBERS = [UUID(int=number << 96) for number in range(0xA1, 0xB0)]


def test_first_boot_grows_the_last_partition_and_assigns_new_partition_ids() -> None:
    numbers = iter(NUMBERS)
    table = new_table(GPT, 32 << 30, SHIPPED, lambda: next(numbers))
    assert table is not None
    assert "label-id: 000000A1-0000-0000-0000-000000000000" in table
    assert "-lba" not in table  # the table may now use the whole disk
    rows = [line for line in table.splitlines() if line.startswith("/dev")]
    assert "start=2048, size=524288" in rows[0]
    assert "size=1048576" in rows[1]
    assert "start=1574912" in rows[2]
    assert "size" not in rows[2]
    assert 'name="data"' in rows[2]
    assert [row[row.index("uuid=") :][:13] for row in rows] == ["uuid=000000A2", "uuid=000000A3", "uuid=000000A4"]


def test_disk_no_larger_than_the_image_gets_new_partition_ids_and_is_not_grown() -> None:
    numbers = iter(NUMBERS)
    table = new_table(GPT, AS_SHIPPED, SHIPPED, lambda: next(numbers))
    assert table is not None
    assert "size=131072" in table


def test_later_boots_leave_the_partition_table_unchanged() -> None:
    assert new_table(GPT, AS_SHIPPED, "another", lambda: pytest.fail("no new id is needed")) is None


def test_disk_that_already_has_new_partition_ids_is_only_grown() -> None:
    table = new_table(GPT, 32 << 30, "another", lambda: pytest.fail("no new id is needed"))
    assert table is not None
    assert "uuid=33333333" in table
    assert "label-id: 0F1C8B6E" in table


def test_mbr_partition_table_is_grown() -> None:
    table = new_table(MBR, 32 << 30, "0x5ac3f19e", lambda: NUMBERS[0])
    assert table is not None
    assert "label-id: 0x000000a1" in table
    assert "/dev/mmcblk0p1 : start=2048, size=524288, type=c, bootable" in table
    assert "/dev/mmcblk0p2 : start=526336, type=83" in table


def test_disk_without_a_partition_table_is_refused() -> None:
    with pytest.raises(GrowthError, match="no partitions"):
        new_table("", 1 << 30, SHIPPED, lambda: NUMBERS[0])


@pytest.mark.needs("sfdisk")
def test_sfdisk_accepts_the_generated_table(tmp_path: Path) -> None:
    disk = tmp_path / "disk.img"
    for text, shipped in ((GPT, SHIPPED), (MBR, "0x5ac3f19e")):
        disk.write_bytes(b"")
        with open(disk, "r+b") as file:
            file.truncate(AS_SHIPPED)
        _sfdisk([str(disk)], text)
        with open(disk, "r+b") as file:
            file.truncate(4 << 30)
        numbers = iter(NUMBERS)
        dump = _sfdisk(["--dump", str(disk)])
        table = new_table(dump, 4 << 30, shipped, lambda numbers=numbers: next(numbers))  # type: ignore[misc]
        assert table is not None
        _sfdisk(["--no-reread", "--force", "--no-tell-kernel", str(disk)], table)
        after = _sfdisk(["--dump", str(disk)])
        start, size = (int(after.splitlines()[-1].split(key + "=")[1].split(",")[0]) for key in ("start", "size"))
        assert 0 <= (4 << 30) - (start + size) * 512 < 2 << 20
        assert new_table(after, 4 << 30, shipped, lambda: pytest.fail("once is enough")) is None


def _sfdisk(words: list[str], text: str = "") -> str:
    return subprocess.run(["/sbin/sfdisk", *words], input=text, capture_output=True, text=True, check=True).stdout


@pytest.mark.parametrize(
    ("disk_bytes", "blocks", "tools"),
    [(32 << 30, 10, ["sfdisk", "partx", "resize2fs"]), (AS_SHIPPED, 10, ["resize2fs"]), (AS_SHIPPED, 95, [])],
)
def test_growth_continues_where_a_power_cut_has_stopped_it(tmp_path, monkeypatch, disk_bytes, blocks, tools):
    commands = []
    monkeypatch.setattr(disk_growth, "_run", lambda command, text="": commands.append(command) or GPT)
    monkeypatch.setattr(disk_growth, "_bytes", {"card0": disk_bytes, "card0p3": 100 * 4096}.get)
    monkeypatch.setattr(disk_growth, "os", Mock(statvfs=lambda _: Mock(f_blocks=blocks, f_frsize=4096)))
    disk_growth.grow("card0", "card0p3", tmp_path, "another", Mock())
    assert [command[0] for command in commands[1:]] == tools
    assert (["partx", "--update", "--nr", "3", "card0"] in commands) == ("partx" in tools)
