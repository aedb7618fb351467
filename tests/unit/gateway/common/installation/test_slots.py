from pathlib import Path

import pytest

from gateway.common.installation.slots import (
    NoApplianceError,
    appliance,
    other,
    require_data,
    require_own_disk,
)
from tests.support.appliance.machine_root import machine_root


def test_slots_are_taken_from_the_boot_information_of_the_initramfs(tmp_path: Path) -> None:
    where = appliance(machine_root(tmp_path, "b"))
    assert (where.slot, where.disk, other(where.slot)) == ("b", Path("/dev/sdx"), "a")
    assert where.devices == {"a": tmp_path / "dev/sdx2", "b": tmp_path / "dev/sdx3"}
    assert (where.compatible, where.version, where.boot_id) == ("forebay-test", "1.3.0", "first")
    require_own_disk(where)
    require_data(where)


def test_machine_that_is_not_an_appliance_raises(tmp_path: Path) -> None:
    with pytest.raises(NoApplianceError, match="not an appliance"):
        appliance(tmp_path)
    machine_root(tmp_path)
    env = tmp_path / "run/forebay-boot.env"
    good = env.read_bytes()
    for bad, said in (
        (good.replace(b"SLOT=a", b"SLOT=c"), "does not name the running slot"),
        (good[:40], "ROOT_A.*: missing"),
        (b"\xff\xfe", "not an appliance"),
    ):
        env.write_bytes(bad)
        with pytest.raises(NoApplianceError, match=said):
            appliance(tmp_path)
    env.write_bytes(good)
    for text in ("{}", "[]", "no JSON", '{"compatible": 1, "version": 2}'):
        (tmp_path / "usr/lib/forebay/image.json").write_text(text)
        with pytest.raises(NoApplianceError, match="missing or invalid image description"):
            appliance(tmp_path)


def test_a_partition_of_another_disk_is_never_a_slot(tmp_path: Path) -> None:
    """A second flashed disk has the same labels."""
    root = machine_root(tmp_path)
    link = root / "sys/class/block/sdx3"
    link.unlink()
    with pytest.raises(NoApplianceError, match="sdx3: not a partition of the boot disk /dev/sdx"):
        require_own_disk(appliance(root))
    (root / "sys/devices/sdy/sdx3").mkdir(parents=True)
    (root / "sys/devices/sdy/sdx3/partition").write_text("3\n")
    link.symlink_to(root / "sys/devices/sdy/sdx3")
    with pytest.raises(NoApplianceError, match="sdx3: not a partition of the boot disk /dev/sdx"):
        require_own_disk(appliance(root))


def test_unwritable_data_partition_is_reported(tmp_path: Path) -> None:
    root = machine_root(tmp_path)
    env = root / "run/forebay-boot.env"
    text = env.read_text().replace("DATA_STATE=ok", "DATA_STATE=read-only")
    env.write_text(text.replace('DATA_REASON=""', 'DATA_REASON="e2fsck ended with 4"'))
    with pytest.raises(NoApplianceError, match="the data partition is read-only: e2fsck ended with 4"):
        require_data(appliance(root))
