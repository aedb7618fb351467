import shutil
from pathlib import Path
from unittest.mock import MagicMock, Mock

import pytest

from gateway.appliance.image import build as building
from gateway.appliance.image.build import locked_work_folder, source_epoch
from gateway.appliance.image.plan import MIB, BuildError, read_plan

TOP = Path(__file__).parents[5]


def test_second_build_in_the_same_folder_is_refused(tmp_path: Path) -> None:
    for _ in range(2):
        with (
            locked_work_folder(tmp_path / "out"),
            pytest.raises(BuildError, match="another build"),
            locked_work_folder(tmp_path / "out"),
        ):
            pass


def test_build_time_comes_from_source_date_epoch_or_the_last_commit(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("SOURCE_DATE_EPOCH", "1790000000")
    assert source_epoch(tmp_path) == 1_790_000_000
    monkeypatch.setenv("SOURCE_DATE_EPOCH", "today")
    with pytest.raises(BuildError, match="SOURCE_DATE_EPOCH = today: expected a number"):
        source_epoch(tmp_path)
    monkeypatch.delenv("SOURCE_DATE_EPOCH")
    with pytest.raises(BuildError, match="no git history: set SOURCE_DATE_EPOCH"):
        source_epoch(tmp_path)
    if (TOP / ".git").exists() and shutil.which("git"):
        assert source_epoch(TOP) > 1_700_000_000


def test_published_image_skips_only_the_root_slots_and_has_every_file_signed(tmp_path, monkeypatch):
    tools, plan = MagicMock(), read_plan(Path(__file__).parents[5] / "images", "rpi")
    for name in ("write_bmap", "run", "describe", "sign", "os"):
        monkeypatch.setattr(building, name, getattr(tools, name))
    tools.run.return_value, tools.describe.return_value = b"", "manifest"
    building._publish(Mock(plan=plan, out=tmp_path), tmp_path, tmp_path / "disk", "{}")
    first, size = (1 + plan.boot_mib) * MIB, plan.slot_mib * MIB
    assert tools.write_bmap.call_args.args[2] == [(first, size), (first + size, size)]
    assert [path.suffix for path in tools.describe.call_args.args[4]] == [".zst", ".xz", ".bmap", ".json"]
    assert tools.sign.call_args.args[1].read_text() == "manifest"
