import re
from pathlib import Path

import pytest

from gateway.appliance.image.plan import FIRST_MIB, BuildError, boards, read_plan
from gateway.common.system.boards import board, names

IMAGES = Path(__file__).parents[5] / "images"


@pytest.mark.parametrize("name", boards(IMAGES))
def test_partitions_follow_each_other_and_data_is_last(name: str) -> None:
    plan = read_plan(IMAGES, name)
    at = FIRST_MIB
    for part in plan.partitions():
        assert part.start == at
        at += part.size
    found = [part.name for part in plan.partitions()]
    assert found[:3] == ["boot", "root-a", "root-b"]  # the initrd counts on these numbers
    assert found[-1] == "data"
    assert plan.data_number == len(found)
    assert plan.is_gpt or len(found) <= 4  # that is all an MBR has


@pytest.mark.parametrize("name", boards(IMAGES))
def test_kernel_command_line_has_the_initrd_parameters(name: str) -> None:
    plan = read_plan(IMAGES, name)
    words = plan.command_line("b").split()
    assert "forebay.slot=b" in words
    assert f"forebay.data={plan.data_number}" in words
    assert [word for word in words if word.startswith("console=")] == ["console=tty0"]
    assert len(plan.command_line("b")) < 512 and "\n" not in plan.command_line("b")  # a Pi's firmware adds its own
    script = (IMAGES / "initramfs/init").read_text()
    for key in ("forebay.slot", "forebay.boot", "forebay.data"):
        assert f"$(option {key})" in script


@pytest.mark.parametrize("name", names())
def test_image_plans_meet_the_requirements_of_their_boards(name: str) -> None:
    wanted = board(name).image
    if wanted is None or wanted.name not in boards(IMAGES):
        return
    plan = read_plan(IMAGES, wanted.name)
    assert plan.kernel == wanted.kernel_package
    assert plan.arch == board(name).arch
    assert plan.slot_mib << 20 == wanted.slot_bytes
    assert plan.is_gpt == (wanted.partition_table == "gpt")
    assert {path.rpartition("/")[2] for path in wanted.dtb} <= set(plan.device_trees)


def test_raspberry_pi_and_x86_64_boards_have_an_image() -> None:
    found = {wanted.name for name in names() if (wanted := board(name).image) is not None}
    assert {"rpi", "x86-64"} <= found & set(boards(IMAGES))


@pytest.mark.parametrize(
    ("old", "new", "said"),
    [
        ('arch = "amd64"', 'arch = "sparc"', "arch = 'sparc': expected amd64 or arm64"),
        ("slot_mib = 512", "slot_mib = 0", "slot_mib = 0: expected a number of MiB"),
        ("slot_mib = 512", "slot_mb = 512", "slot_mb: unknown key"),
        ("packages = [", "packages = [1, ", "]: expected a list of strings"),
        ("[modules]", "[modules", "cannot be read"),
    ],
)
def test_error_for_an_invalid_image_plan_names_the_file_and_the_problem(
    tmp_path: Path, old: str, new: str, said: str
) -> None:
    text = (IMAGES / "x86-64/image.toml").read_text()
    assert old in text
    (tmp_path / "x").mkdir()
    (tmp_path / "x/image.toml").write_text(text.replace(old, new))
    with pytest.raises(BuildError) as error:
        read_plan(tmp_path, "x")
    assert said in str(error.value)
    assert str(tmp_path / "x/image.toml") in str(error.value)


@pytest.mark.parametrize("name", boards(IMAGES))
def test_a_kernel_from_backports_is_pinned(name: str) -> None:
    plan = read_plan(IMAGES, name)
    assert not plan.backports or re.fullmatch(r"linux-image-\d+\.\d+\.\d+\+deb13-arm64", plan.kernel)
