"""The file of refused data has a limit."""

from gateway.connectors.republish import refused_file
from gateway.connectors.republish.refused_file import RefusedFile
from sparkplug.actions import Refused


def test_full_file_replaces_the_older_one(tmp_path, monkeypatch):
    monkeypatch.setattr(refused_file, "BYTES_MAX", 1000)
    file = RefusedFile(tmp_path / "state")
    for number in range(100):
        file.add(Refused(f"t/{number}", "why", b"x"))
        file.add(Refused("command", "it has no data"))
        file.save()
    assert sorted(path.name for path in tmp_path.iterdir()) == ["state.refused", "state.refused.1"]
    assert all(path.stat().st_size < 1100 for path in tmp_path.iterdir())
    assert "t/99" in (tmp_path / "state.refused").read_text().splitlines()[-1]
