"""The manifest returns whole or not at all."""

import pytest

from gateway.broker.history.index import Moment
from gateway.broker.history.manifest import FileEntry, Manifest, files_in, path_of, read_manifest
from gateway.broker.store.admin.history_files import MANIFEST


@pytest.mark.parametrize("flag", ["is_on", "is_running"])
def test_every_field_returns_unless_a_byte_has_changed(tmp_path, flag):
    written = Manifest("id", saved_at=1, end=2, unmoved=[(3, 4)], legacy_end=5, coverage="a", clock="b", **{flag: True})
    written.files = [FileEntry(6, 7, 8, [Moment(9, 10, 11)], True)]
    (tmp_path / MANIFEST).write_bytes(written.pack())
    assert read_manifest(tmp_path) == written
    (tmp_path / MANIFEST).write_bytes(written.pack().replace(b'"end":2', b'"end":3'))
    assert read_manifest(tmp_path) is None


def test_foreign_files_are_not_history(tmp_path):
    for name in ("7.fbh", "x" * 18 + ".fbh", "1" * 18 + ".bak", path_of(tmp_path, 5).name):
        (tmp_path / name).touch()
    assert files_in(tmp_path) == [5]
