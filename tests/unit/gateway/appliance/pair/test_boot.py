from unittest import mock

import pytest

from gateway.appliance.pair import boot, memory, partition
from gateway.appliance.provisioning.host import HOSTNAME


@pytest.fixture
def folder(tmp_path, monkeypatch):
    monkeypatch.setattr(boot, "PLACES", mock.Mock(own=tmp_path, fat=tmp_path))
    monkeypatch.setattr(boot, "_FOLDER", tmp_path / "pair")
    monkeypatch.setattr(boot.volume, "MOUNT", tmp_path / "volume")
    monkeypatch.setattr(partition, "free_extent", lambda facts: facts.extent)
    (tmp_path / "forebay.toml").write_text("[pair]")
    return tmp_path / "pair"


def test_full_disk_stays_a_single_gateway(folder):
    assert not boot._is_member(mock.Mock(extent=None))
    assert not folder.exists()


@pytest.mark.parametrize("is_writable", [True, False])
def test_only_a_box_that_is_certainly_new_is_to_be_erased(folder, is_writable):
    assert boot._is_member(mock.Mock(is_writable=is_writable))
    assert (folder / memory.BLANK).exists() == is_writable


@pytest.mark.parametrize("has_joined", [True, False])
def test_removing_the_section_counts_only_before_the_box_has_joined(folder, tmp_path, has_joined):
    boot._is_member(mock.Mock())
    (tmp_path / HOSTNAME).write_text("left")
    (tmp_path / "forebay.toml").write_text("")
    if has_joined:
        (folder / memory.BLANK).unlink()
    assert boot._is_member(mock.Mock()) == folder.exists() == has_joined
    assert not (folder / memory.BLANK).exists()
