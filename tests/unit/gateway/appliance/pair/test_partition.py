import json
import subprocess
import uuid

import pytest

from gateway.appliance.pair import partition
from gateway.appliance.provisioning.disk_growth import new_table

MIB = 1 << 20


@pytest.mark.parametrize(
    ("disk_bytes", "size_mib"),
    [(3_721_048_576, 1499), (4 << 30, 1499), (8 * 10**9, 5047), (120 * 10**9, 111477), (128 << 30, 111477)],
)
def test_extent_is_a_format_that_never_changes(disk_bytes, size_mib):
    assert partition.extent(disk_bytes, 1024 * MIB) == (2048 * MIB, size_mib * MIB)


def test_small_disk_has_no_extent():
    assert partition.extent(3_721_048_575, 1024 * MIB) is None


@pytest.mark.needs("sfdisk")
@pytest.mark.parametrize("label", ["gpt", "dos"])
def test_data_partition_grows_once_and_ends_where_the_volume_starts(tmp_path, label):
    disk, disk_bytes = tmp_path / "disk", 4 * 10**9

    def sfdisk(*options, script=""):
        return subprocess.check_output(["sfdisk", *options, disk], input=script, text=True)

    def table():
        return new_table(sfdisk("--dump"), disk_bytes, "", uuid.uuid4, partition.DATA_BYTES)

    with disk.open("wb") as file:
        file.truncate(16 * MIB)
        sfdisk("--no-reread", "--no-tell-kernel", script=f"label: {label}\n,4M\n,4M\n")
        file.truncate(disk_bytes)
    sfdisk("--no-reread", "--no-tell-kernel", "--force", script=table())
    data = json.loads(sfdisk("--json"))["partitiontable"]["partitions"][-1]
    assert (data["start"] + data["size"]) * 512 == partition.extent(disk_bytes, 5 * MIB).start
    assert table() is None
